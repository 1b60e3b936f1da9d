#include "node/spare_handover.h"

#include <algorithm>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "base/log.h"
#include "core/agent/records.h"
#include "node/audit_wiring.h"
#include "service/admin/dead_letter_service.h"
#include "service/link/pending_far_acks.h"
#include "store/spool/handover.h"
#include "store/spool/parked_logs.h"
#include "store/spool/segment_recovery.h"

namespace ph::node {
namespace {

enum class Remains : uint8_t { nothing, spare_copies, backlog };

bool has_target(const settings::Route& route, const std::string& target) {
  return std::ranges::any_of(route.to, [&](const settings::Target& t) { return t.name() == target; });
}

bool is_read(const settings::Settings& settings, const std::string& log, const spool::LogReader& reader) {
  return std::ranges::any_of(settings.routes, [&](const settings::Route& r) {
    return (r.name == reader.route || r.name == log || admin::retry_log_name(r.name, reader.target) == log) &&
           has_target(r, reader.target);
  });
}

/// Returns what a log and its parked queues keep for a target.
Result<Remains> remains_of(port::KeyedStore& store, const std::string& log, const std::string& target) {
  Remains out = Remains::nothing;
  PH_ASSIGN(const auto parked, spool::parked_logs(store, log));
  for (const auto& [name, entry] : parked) {
    PH_ASSIGN(const Remains of_queue, remains_of(store, name, target));
    out = std::max(out, of_queue);
  }
  PH_ASSIGN(const auto end, spool::stored_end(store, log));
  PH_ASSIGN(const auto readers, spool::readers_of(store, log));
  const auto reader = std::ranges::find(readers, target, &spool::LogReader::target);
  if (!end || reader == readers.end()) return out;
  if (reader->undelivered < reader->settled || reader->events < end->events) return Remains::backlog;
  if (reader->needed >= reader->settled) return out;
  const bool awaited =
      !reader->spares || relay::PendingFarAcks::first_awaited(store, log, reader->needed) != UINT64_MAX;
  return std::max(out, awaited ? Remains::backlog : Remains::spare_copies);
}

Result<> move_copies(port::KeyedStore& store, const std::string& log, const std::string& from, const std::string& to,
                     const std::string& route) {
  log_info("spare_copies_moved", {{"spool", log}, {"from", from}, {"to", to}});
  return spool::hand_over(store, log, from, to, route);
}

/// The logs and their targets, before any copies have moved.
struct EarlierQueues {
  std::set<std::string> logs;
  std::set<std::string> targets;
};

struct Heir {
  std::string route;
  std::string target;
};

bool had_source_files(port::KeyedStore& store, const std::string& route, const std::string& target) {
  bool found = false;  // the agent of a file share has a suffix behind the route
  const auto scanned = store.scan(agent::counter_key(route, ""), [&](ByteView key, ByteView) {
    found = key.ends_with("/" + target);
    return !found;
  });
  return !scanned || found;
}

/// Returns the reader for the copies of a route that is gone. An upstream that was in use beside theirs never gets
/// them: it may lead to a site that must not have these events.
std::optional<Heir> heir_of(const settings::Settings& settings, port::KeyedStore& store, const EarlierQueues& earlier,
                            const std::string& target, const std::set<std::string>& taken) {
  for (const settings::Route& r : settings.routes)
    if (has_target(r, target) && !earlier.logs.contains(r.name)) return Heir{r.name, target};
  for (const settings::Route& r : settings.routes)
    if (has_target(r, target)) return Heir{r.name, target};
  const auto is_new_link = [&](const std::string& name) {
    const auto used = [&](const settings::Route& r) { return had_source_files(store, r.name, name); };
    return is_link(settings, name) && !earlier.targets.contains(name) && !taken.contains(name) &&
           std::ranges::none_of(settings.routes, used);
  };
  for (const settings::Route& r : settings.routes)
    for (const settings::Target& t : r.to)
      if (!earlier.logs.contains(r.name) && is_new_link(t.name())) return Heir{r.name, t.name()};
  return std::nullopt;
}

Result<> hand_over_log(const settings::Settings& settings, port::Files& files, port::KeyedStore& store,
                       const EarlierQueues& earlier, const std::string& log) {
  const std::string directory = settings.node.data_dir + "/spool/" + log;
  const auto own = std::ranges::find(settings.routes, log, &settings::Route::name);
  PH_ASSIGN(const auto readers, spool::readers_of(store, log));
  std::vector<std::string> lost;
  bool has_reader = false;
  for (const spool::LogReader& reader : readers) {
    if (is_read(settings, log, reader)) {
      has_reader = true;
      continue;
    }
    PH_ASSIGN(const Remains remains, remains_of(store, log, reader.target));
    if (remains == Remains::backlog && own == settings.routes.end()) return {};  // the whole log is an orphan
    if (remains == Remains::spare_copies) lost.push_back(reader.target);
  }
  if (lost.empty()) return {};
  if (own != settings.routes.end()) {
    for (const settings::Target& t : own->to) {
      if (lost.empty() || std::ranges::count(readers, t.name(), &spool::LogReader::target) > 0) continue;
      PH_TRY(move_copies(store, log, lost.back(), t.name(), {}));
      lost.pop_back();
    }
    for (const std::string& target : lost) PH_TRY(spool::remove_parked(files, store, log, directory, target));
    return {};
  }
  std::vector<std::string> unwanted;
  std::set<std::string> taken;
  for (const std::string& target : lost) {
    const auto heir = heir_of(settings, store, earlier, target, taken);
    if (!heir) {
      log_info("spare_copies_given_up", {{"spool", log}, {"target", target}});
      unwanted.push_back(target);
      continue;
    }
    PH_TRY(move_copies(store, log, target, heir->target, heir->route));
    taken.insert(heir->target);
    has_reader = true;
  }
  if (!has_reader) {
    PH_TRY(relay::PendingFarAcks::forget(store, log));
    return spool::remove_log(files, store, log, directory);
  }
  for (const std::string& target : unwanted) {
    PH_TRY(spool::remove_parked(files, store, log, directory, target));
    PH_TRY(spool::forget_reader(store, log, target));
  }
  return {};
}

}  // namespace

Result<> hand_over_spare_copies(const settings::Settings& settings, port::Files& files, port::KeyedStore& store) {
  const auto entries = files.list(settings.node.data_dir + "/spool");
  if (!entries && entries.error().code == port::file_errors::not_found) return {};
  if (!entries) return std::unexpected(entries.error());
  EarlierQueues earlier;
  for (const port::DirectoryEntry& e : *entries) {
    if (spool::main_log_of(e.name) != e.name) continue;
    earlier.logs.insert(e.name);
    if (const auto readers = spool::readers_of(store, e.name))
      for (const spool::LogReader& reader : *readers) earlier.targets.insert(reader.target);
  }
  for (const std::string& log : earlier.logs)
    if (const auto handed = hand_over_log(settings, files, store, earlier, log); !handed)  // it becomes an orphan
      log_warn("spare_copies_not_moved", {{"spool", log}, {"error", handed.error().to_string()}});
  return {};
}

}  // namespace ph::node
