// Handover: gives the events that wait for one target of a log to another target, or drops it. For a change of the
// configuration that removes a target or a route with unsent events. At start, before the logs are used. Nothing is
// copied: the cursor of the new target continues where the old one stood, with its stream, so receivers recognise
// duplicates.
//
// Store entry s/<log>/t/<target>/route: name of the route of the target, if the log is that of another route. Such a
// log gets no new events; it is removed once the target has everything.
#pragma once

#include <string>
#include <vector>

#include "base/result.h"
#include "port/files.h"
#include "port/keyed_store.h"

namespace ph::spool {

/// A target with a cursor in a log.
struct LogReader {
  std::string target;
  std::string route;  // empty: the route of the log
  uint64_t settled = 0;
  /// The first record that the log must keep for it: `settled`, or an earlier one that is delivered late or awaits its
  /// far acknowledgement. A change of the configuration may discard a log only behind this position.
  uint64_t needed = 0;
  uint64_t undelivered = 0;  // the same without regard to far acknowledgements
  uint64_t events = 0;       // before `settled`
  bool spares = false;  // the records from `needed` to `undelivered` are spare copies, unless a sender waits for them
};

Result<std::vector<LogReader>> readers_of(port::KeyedStore& store, const std::string& log);

/// Gives the cursor of `from` to `to`, which belongs to `route`; empty: the route of the log. If `to` has a cursor in
/// the log already, that one stays, because `to` has received everything below it. Has no effect if `from` has no
/// cursor. Parked queues always go to `to`, because its cursor may have begun behind their events.
Result<> hand_over(port::KeyedStore& store, const std::string& log, const std::string& from, const std::string& to,
                   const std::string& route);

/// Removes the target and drops the events that wait for it.
Result<> forget_reader(port::KeyedStore& store, const std::string& log, const std::string& target);

/// Returns whether no target of the log waits for anything.
Result<bool> drained(port::KeyedStore& store, const std::string& log);

/// Removes the parked queues of a target; empty: of all targets. `directory`: that of the log.
Result<> remove_parked(port::Files& files, port::KeyedStore& store, const std::string& log,
                       const std::string& directory, const std::string& target);

/// Removes the log with all its segments and parked queues.
Result<> remove_log(port::Files& files, port::KeyedStore& store, const std::string& log, const std::string& directory);

}  // namespace ph::spool
