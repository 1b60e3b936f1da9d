#include "host/revisions/stored_credentials.h"

#include <ranges>

#include "base/log.h"
#include "core/settings/credentials.h"
#include "host/helper/durable_file.h"
#include "host/inventory/admin_keys.h"
#include "host/revisions/features.h"
#include "io/config_file.h"

namespace ph::host {
namespace {

void correct_fallback_revisions(RevisionLog& log) {
  const auto present = log.text(log.current());
  if (!present) return;
  const Revision& current = *log.find(log.current());
  std::string oldest = current.readable_from;
  for (const Revision& r : std::views::reverse(log.revisions())) {
    if (r.state != RevisionState::applied || !is_older(r.readable_from, oldest)) continue;
    oldest = r.readable_from;
    const auto corrected = settings::keep_removals(log.text(r.number).value_or(""), *present);
    if (corrected.kept.empty()) continue;
    if (is_older(oldest, readable_from(corrected.text, current.version, features())) ||
        !log.replace_text(r.number, corrected.text))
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
