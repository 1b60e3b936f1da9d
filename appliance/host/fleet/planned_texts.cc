#include "host/fleet/planned_texts.h"

#include <unistd.h>

#include <algorithm>
#include <array>
#include <filesystem>
#include <optional>

#include "base/data_level.h"
#include "base/log.h"
#include "core/settings/fleet_template.h"
#include "host/fleet/old_digests.h"
#include "host/helper/durable_file.h"
#include "host/revisions/revert_timer.h"
#include "host/revisions/revision_log.h"
#include "host/update/update_file.h"
#include "io/cluster_keys_file.h"
#include "io/config_file.h"

namespace ph::host {
namespace {

constexpr const char* kCopyPrefix = "plan-";
constexpr std::string_view kLastWithoutCopies = "0.5.0";

std::string copy_path(const std::string& file, const std::string& digest) {
  return revisions_of(file) + "/" + kCopyPrefix + digest;
}

template <class State>
auto digests_in(State& state) {
  return std::array{&state.base, &state.narrowed, &state.previous.base};
}

struct NamedText {
  std::string text;
  std::string digest;  // by which the state names it from now on
};

/// Returns nullopt if the digest is not of this text. `version` has applied the text.
std::optional<NamedText> named_by(const PlannedConfig& config, const std::string& digest, const std::string& text,
                                  std::string_view version) {
  if (config.digest_of_keys(text) == digest) return NamedText{io::with_stored_keys(text), digest};
  const std::vector<std::string>& keep = config.settings.fleet.keep;
  if (!has_old_digest(text, keep, digest)) return std::nullopt;
  // The release to which the gateway can roll back needs its own digest, which may have keys that this one omits.
  if (!is_older(version, kLastWithoutCopies)) return NamedText{text, digest};
  return NamedText{text, update::sha256(settings::planned_keys(text, keep))};
}

/// Begins with the oldest revision, because `config rollback` repeats a text under a later version.
std::optional<NamedText> find_named_text(const PlannedConfig& config, const std::string& digest) {
  const RevisionLog log = RevisionLog::read(revisions_of(config.file));
  for (const Revision& each : log.revisions())
    if (const auto text = log.first_text(each.number))
      if (auto found = named_by(config, digest, *text, each.version)) return found;
  return named_by(config, digest, config.text, {});
}

}  // namespace

bool has_planned_keys(const PlannedConfig& config, const std::string& digest) {
  if (digest.empty()) return false;
  const std::vector<std::string>& keep = config.settings.fleet.keep;
  const std::string in_use = settings::planned_keys(io::with_stored_keys(config.text), keep);
  if (update::sha256(in_use) == digest) return true;
  const auto copy = io::read_config_text(copy_path(config.file, digest));
  return copy && settings::planned_keys(*copy, keep) == in_use;
}

Digests keep_planned_texts(const PlannedConfig& config, AgentState& state) {
  Digests out = Digests::unchanged;
  for (std::string* const digest : digests_in(state)) {
    if (digest->empty() || ::access(copy_path(config.file, *digest).c_str(), F_OK) == 0) continue;
    const auto found = find_named_text(config, *digest);
    if (!found) continue;
    const FileRights secret{0600, ::geteuid(), ::getegid()};
    if (const auto kept = replace_file(copy_path(config.file, found->digest), found->text, secret); !kept)
      log_warn("plan_not_stored", {{"error", kept.error().to_string()}});
    if (found->digest != *digest) out = Digests::renewed;
    *digest = found->digest;
  }
  return out;
}

void remove_unused_texts(const std::string& file, const AgentState& state) {
  std::error_code failed;  // the next change of the state tries again
  for (std::filesystem::directory_iterator it(revisions_of(file), failed), end; !failed && it != end;
       it.increment(failed)) {
    const std::string name = it->path().filename();
    const auto names_it = [&name](const std::string* digest) { return name == kCopyPrefix + *digest; };
    if (name.starts_with(kCopyPrefix) && std::ranges::none_of(digests_in(state), names_it))
      ::unlink(it->path().c_str());
  }
}

}  // namespace ph::host
