#include "store/spool/stored_backlog.h"

#include <algorithm>

#include "store/spool/parked_logs.h"
#include "store/spool/segment_recovery.h"

namespace ph::spool {

Result<std::vector<StoredBacklog>> stored_backlogs(const SpoolPlace& place) {
  PH_ASSERT(place.store != nullptr, "the cursors are in the store");
  PH_ASSIGN(const SpoolReport log, list_spool(place));
  PH_ASSIGN(std::vector<LogReader> readers, readers_of(*place.store, place.name));
  if (readers.empty()) readers.emplace_back();  // no target has stored its first cursor yet
  std::vector<StoredBacklog> out;
  for (LogReader& reader : readers) {
    PH_ASSIGN(const auto route,
              place.store->get(store_prefix(main_log_of(place.name)) + "t/" + reader.target + "/route"));
    reader.route = route.value_or(std::string());  // a parked queue moves with its main log
    // Later records were never for a target that has left its route (orphans.h).
    PH_ASSIGN(const auto left, stored_number(*place.store, store_prefix(place.name) + "t/" + reader.target + "/left"));
    const uint64_t last = left.value_or(log.end ? log.end->end : 0);
    reader.settled = std::max(reader.settled, log.floor);
    if (reader.settled < last) out.push_back({std::move(reader), last});
  }
  return out;
}

}  // namespace ph::spool
