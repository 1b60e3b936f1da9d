#include "host/revisions/found_config.h"

#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <sstream>
#include <utility>

#include "base/bytes.h"
#include "base/join.h"
#include "base/log.h"
#include "core/settings/unsafe.h"
#include "host/helper/durable_file.h"
#include "host/helper/stopped_node.h"
#include "host/revisions/revert_timer.h"
#include "host/revisions/revision_log.h"
#include "io/data_level_marker.h"
#include "io/level_store.h"
#include "io/tls/crypto.h"

namespace ph::host {
namespace {

constexpr const char* kFoundConfigName = "/found-configuration";
constexpr size_t kFoundConfigMax = 4096;
constexpr size_t kUpgradeFilesMax = 2;

std::string digest_of_config(const std::string& text) {
  return to_hex(io::MbedCrypto().digest(port::Hash::sha256, settings::node_part(text)));
}

std::string found_record(const std::string& data_dir) {
  return read_file(data_dir + kFoundConfigName, kFoundConfigMax).value_or("");
}

struct FoundRecord {
  std::string manifest = "none";
  std::vector<std::string> digests{};
  std::string mark{};
};

FoundRecord read_found_record(const std::string& data_dir) {
  FoundRecord out;
  std::istringstream lines(found_record(data_dir));
  lines >> out.manifest;
  for (std::string line; lines >> line;) (line.contains('@') ? out.mark : out.digests.emplace_back()) = line;
  return out;
}

Result<> write_found_record(const std::string& data_dir, const FoundRecord& record) {
  std::string text = record.manifest + "\n" + join_texts(record.digests, "\n") + "\n";
  if (!record.mark.empty()) text += record.mark + "\n";
  return replace_file(data_dir + kFoundConfigName, text, {0600, ::geteuid(), ::getegid()});
}

/// The data of a later release counts too, because this one must leave it unchanged.
bool is_finalized(const std::string& data_dir) {
  return io::read_data_level(io::store_directory(data_dir)).value_or(kCurrentLevel) == kCurrentLevel;
}

/// Returns an empty string if there is no store.
std::string newest_manifest(const std::string& data_dir) {
  std::string out;
  std::error_code failed;
  for (std::filesystem::directory_iterator it(io::store_directory(data_dir), failed), end; !failed && it != end;
       it.increment(failed))
    if (std::string name = it->path().filename(); name.starts_with("MANIFEST-"))
      if (std::pair(name.size(), name) > std::pair(out.size(), out)) out = std::move(name);
  return out;
}

std::string mark_of(const std::string& manifest) {
  return manifest + "@" + std::string(level_name(kCurrentLevel));
}

}  // namespace

bool is_found_config(const std::string& data_dir, const std::string& text) {
  return found_record(data_dir).contains(digest_of_config(text));
}

bool may_return_to(const std::string& data_dir, const std::string& text) {
  return !is_finalized(data_dir) && is_found_config(data_dir, text);
}

Result<> add_found_config(const std::string& data_dir, const std::string& text) {
  const auto add = [&]() -> Result<std::string> {
    if (is_found_config(data_dir, text)) return "";
    // The manifest and the files of the upgrade stay, and the file of an earlier restore makes room.
    FoundRecord record = read_found_record(data_dir);
    record.digests.resize(std::min(record.digests.size(), kUpgradeFilesMax));
    record.digests.push_back(digest_of_config(text));
    PH_TRY(write_found_record(data_dir, record));
    return "";
  };
  PH_TRY(run_as_node(data_dir, kFoundConfigMax, add));
  return {};
}

FoundConfig::FoundConfig(std::string data_dir, const std::string& path, const std::string& text)
    : data_dir_(std::move(data_dir)) {
  FoundRecord record = read_found_record(data_dir_);
  digests_ = std::move(record.digests);
  saved_mark_ = std::move(record.mark);
  const std::string manifest = newest_manifest(data_dir_);
  if (manifest.empty() || mark_of(manifest) == saved_mark_ || is_finalized(data_dir_)) return;
  digests_ = {digest_of_config(text)};
  // If a change waits for its confirmation during the upgrade, the file before it may still return.
  const RevisionLog log = RevisionLog::read(revisions_of(path));
  if (!log.pending()) return;
  if (const auto previous = log.text(log.pending()->previous)) digests_.push_back(digest_of_config(*previous));
}

FoundConfig::~FoundConfig() {
  save();
}

bool FoundConfig::has(const std::string& text) const {
  return std::ranges::count(digests_, digest_of_config(text)) > 0;
}

void FoundConfig::save() {
  const std::string manifest = newest_manifest(data_dir_);
  if (digests_.empty() || manifest.empty() || mark_of(manifest) == saved_mark_) return;
  if (!io::read_data_level(io::store_directory(data_dir_))) return;  // the data of a later release stays unchanged
  if (const auto saved = write_found_record(data_dir_, {manifest, digests_, mark_of(manifest)}))
    saved_mark_ = mark_of(manifest);
  else
    log_warn("found_configuration_not_recorded", {{"error", saved.error().to_string()}});
}

}  // namespace ph::host
