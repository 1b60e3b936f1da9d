#include "service/config/change_log.h"

#include <algorithm>

#include "base/stored_records.h"
#include "core/settings/difference.h"
#include "core/settings/scope.h"

namespace ph::config {

constinit const uint8_t kRecordVersion = stored::version("config_log");
constinit const char* const kLogKey = stored::prefix("config_log");

bool Overlay::applies_to(const std::string& file) const {
  if (keys.empty()) return false;
  // An earlier release may have stored a key that belongs to the node now, so this one selects the keys of both texts.
  return file_keys.empty() ||
         settings::differences(settings::cluster_keys(file_keys), settings::cluster_keys(file)).empty();
}

std::string Overlay::over(const std::string& file) const {
  return applies_to(file) ? settings::with_cluster_keys(file, keys) : file;
}

std::unexpected<Error> unreadable_record() {
  return stored::refuse("config_log", errors::unreadable,
                        "a record of the configuration is damaged, or a newer version wrote it");
}

std::string overlay_key(uint64_t revision) {
  return stored::prefix("config_overlay") + std::to_string(revision);
}

Result<ChangeLog> read_log(const table::TableStore& tables) {
  const table::Row* row = tables.find(kLogKey);
  return row ? decode<ChangeLog>(row->value) : ChangeLog{};
}

Result<Overlay> read_overlay(const table::TableStore& tables, uint64_t revision) {
  if (revision == 0) return Overlay{};
  const table::Row* row = tables.find(overlay_key(revision));
  if (!row) return fail(errors::not_found, "there is no revision " + std::to_string(revision));
  return decode<Overlay>(row->value);
}

table::Transaction write_log(const table::TableStore& tables, ChangeLog log) {
  table::Transaction out;
  if (auto& all = log.revisions; all.size() > kRevisionsMax) {
    // The revision that returns if the newest one is taken back must stay.
    const bool replaced =
        std::any_of(all.begin() + 1, all.end() - 1, [](const Revision& r) { return r.state == Revision::kApplied; });
    const auto oldest = all.begin() + (replaced ? 0 : 1);
    out.remove(overlay_key(oldest->number));
    all.erase(oldest);
  }
  ++log.writes;
  out.expect(kLogKey, tables.revision_of(kLogKey)).put(kLogKey, encode(log));
  return out;
}

Result<table::Transaction> change_state(const table::TableStore& tables, uint64_t id, ByteView from, ByteView to) {
  PH_ASSIGN(ChangeLog log, read_log(tables));
  const auto found = std::ranges::find(log.revisions, id, &Revision::id);
  if (found == log.revisions.end() || found->state != from)
    return fail(errors::nothing_pending, "the revision has another state now");
  found->state = to;
  return write_log(tables, std::move(log));
}

}  // namespace ph::config
