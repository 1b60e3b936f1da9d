#include "host/revisions/stored_credentials.h"

#include <ranges>

#include "base/data_level.h"
#include "base/log.h"
#include "core/settings/credentials.h"
#include "core/settings/tree.h"
#include "host/helper/durable_file.h"
#include "host/inventory/admin_keys.h"
#include "host/revisions/features.h"
#include "io/config_file.h"

namespace ph::host {
namespace {

/// Release 0.1.0 cannot disable a user, so such a user gets a digest of zeros, which no password has.
std::string with_locked_users(const std::string& text) {
  settings::Value tree = settings::read_tree(text);
  settings::Entry* const broker = tree.find("broker");
  settings::Entry* const users = broker ? broker->value.find("user") : nullptr;
  if (!users) return text;
  settings::Value locked{.kind = settings::Value::Kind::string};
  locked.text = "$7$100000$" + std::string(22, 'A') + "==$" + std::string(86, 'A') + "==";
  for (settings::Value& user : users->value.items) {
    const auto disables = [](const settings::Entry& entry) { return entry.key == "disabled" && entry.value.boolean; };
    if (user.find("password_hash") && std::erase_if(user.entries, disables) > 0)
      user.find("password_hash")->value = locked;
  }
  return settings::write_tree(std::move(tree));
}

void correct_fallback_revisions(RevisionLog& log) {
  const auto present = log.text(log.current());
  if (!present) return;
  const Revision& current = *log.find(log.current());
  std::string oldest = current.readable_from;
  for (const Revision& r : std::views::reverse(log.revisions())) {
    if (r.state != RevisionState::applied || !is_older(r.readable_from, oldest)) continue;
    oldest = r.readable_from;
    auto corrected = settings::keep_removals(log.text(r.number).value_or(""), *present);
    if (corrected.kept.empty()) continue;
    const auto too_new = [&] { return is_older(oldest, readable_from(corrected.text, current.version, features())); };
    if (too_new()) corrected.text = with_locked_users(corrected.text);
    if (too_new() || !log.replace_text(r.number, corrected.text))
      log_warn("revision_kept_credentials", {{"revision", r.number}, {"version", oldest}});
  }
}

}  // namespace

Result<> keep_revision(RevisionLog& log, uint64_t number) {
  log.set_pending({});
  log.set_state(number, RevisionState::applied);
  log.set_current(number);
  PH_TRY(log.save());
  correct_fallback_revisions(log);
  return {};
}

Result<> erase_admin_key(RevisionLog& log, const std::string& file, const std::string& fingerprint) {
  const auto without_key = [&](const std::string& text) {
    return settings::without_admin_keys(text,
                                        [&](std::string_view key) { return key_fingerprint(key) == fingerprint; });
  };
  for (const Revision& r : log.revisions()) {
    const std::string text = log.text(r.number).value_or("");
    if (const std::string next = without_key(text); next != text) PH_TRY(log.replace_text(r.number, next));
  }
  const std::string text = io::read_config_text(file).value_or("");
  const std::string next = without_key(text);
  return next == text ? Result<>() : replace_file(file, next, rights_of(file));
}

}  // namespace ph::host
