#include "host/revisions/stored_credentials.h"

#include <algorithm>

#include "base/data_level.h"
#include "base/log.h"
#include "core/settings/credentials.h"
#include "core/settings/parse.h"
#include "host/helper/durable_file.h"
#include "host/inventory/admin_keys.h"
#include "host/revisions/access_carrier.h"
#include "host/revisions/features.h"
#include "io/config_file.h"

namespace ph::host {
namespace {

bool can_start(const std::string& text) {
  // The remedy for an unsafe setting may be a key that the older release lacks.
  return std::ranges::none_of(settings::parse(text, "posthouse").diagnostics, [](const settings::Diagnostic& d) {
    return d.severity == settings::Severity::error && !d.unsafe;
  });
}

}  // namespace

void correct_fallback_revision(RevisionLog& log) {
  const std::string_view version = level_name(kPreviousLevel);
  const uint64_t confirmed = log.pending() ? log.pending()->previous : log.current();
  uint64_t selected = confirmed;
  for (const Revision& r : log.revisions())
    if (r.state == RevisionState::applied && !is_older(version, r.readable_from)) selected = r.number;
  const auto present = log.text(confirmed), stored = log.text(selected);
  if (selected == confirmed || !present || !stored) return;
  const auto starts = [&](const std::string& text) {
    return can_start(text) && unreadable_features(text, version, log.feature_table()).empty();
  };
  const std::string without_removed = settings::keep_removals(*stored, *present).text;
  std::string corrected = with_access_of(without_removed, *present, version, log.feature_table());
  const bool whole = starts(corrected);
  if (!whole) corrected = starts(without_removed) ? without_removed : *stored;
  const bool written = corrected == *stored || log.correct_text(selected, corrected);
  if (!whole || !written) log_warn("revision_lacks_access_rules", {{"revision", selected}, {"version", version}});
}

Result<> keep_revision(RevisionLog& log, uint64_t number) {
  log.set_pending({});
  log.set_state(number, RevisionState::applied);
  log.set_current(number);
  PH_TRY(log.save());
  correct_fallback_revision(log);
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
