#include "node/spare_handover.h"

#include <algorithm>
#include <string>
#include <vector>

#include "base/log.h"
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

Result<> hand_over_log(const settings::Settings& settings, port::Files& files, port::KeyedStore& store,
                       const std::string& log) {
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
  for (const std::string& target : lost) {
    const auto next = std::ranges::find_if(settings.routes, [&](const auto& r) { return has_target(r, target); });
    if (next == settings.routes.end()) {
      unwanted.push_back(target);
      continue;
    }
    PH_TRY(move_copies(store, log, target, target, next->name));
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
  for (const port::DirectoryEntry& e : *entries)
    if (spool::main_log_of(e.name) == e.name)
      if (const auto handed = hand_over_log(settings, files, store, e.name); !handed)  // it becomes an orphan
        log_warn("spare_copies_not_moved", {{"spool", e.name}, {"error", handed.error().to_string()}});
  return {};
}

}  // namespace ph::node
