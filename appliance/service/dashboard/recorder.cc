#include "service/dashboard/recorder.h"

#include "base/log.h"
#include "base/stored_records.h"
#include "core/fleet/summary.h"
#include "service/dashboard/json.h"

namespace ph::dashboard {
namespace {

constexpr const char* kHistoryPrefix = stored::prefix("dashboard_history");

}  // namespace

Recorder::Recorder(port::Loop& loop, port::KeyedStore& store, commit::Committer& committer,
                   const fleet::Registry& gateways)
    : loop_(loop), committer_(committer), gateways_(gateways) {
  const auto read = store.scan(kHistoryPrefix, [this](ByteView key, ByteView record) {
    if (history_.restore(record)) return true;
    stored::skipping("dashboard_history", key);
    log_warn("dashboard_history_unreadable", {{"key", key}});
    return true;
  });
  if (!read) log_warn("dashboard_history_unreadable", {{"error", read.error().to_string()}});
}

void Recorder::add_route(http::Router& router) {
  router.get("/api/v5/dashboard/history",
             [this](const ExchangePtr& exchange) { respond(exchange, history_.document(loop_.wall_now())); },
             {.summary = "Returns the events and the backlog of a node in each minute of the last 24 hours.",
              .response = History::document_fields()});
}

void Recorder::sample(const admin::Status& status, const std::set<std::string>& peers, uint64_t stranded_bytes) {
  const fleet::Now now{loop_.now(), loop_.wall_now()};
  latest_ = meter_.sample(status, peers, now.instant);
  latest_.waiting_bytes += stranded_bytes;
  fleet::Group others;
  for (const auto& [name, row] : gateways_.rows())
    if (!row.forgotten && name != status.node && !peers.contains(name)) others.add(row, now);
  latest_.gateways_waiting_bytes = others.totals.waiting_bytes;
  history_.add(latest_, now.wall);
}

void Recorder::save(bool last) {
  const bool due = latest_.events > 0 && !*writing_ && (!saved_ || loop_.now() - *saved_ >= kStoreEvery);
  if (last ? history_.blank() : !due) return;
  port::WriteBatch entries;
  for (auto& [slot, record] : history_.take_changed())
    entries.put(kHistoryPrefix + std::to_string(slot), std::move(record));
  saved_ = loop_.now();
  *writing_ = true;
  committer_.request_alone(
      std::move(entries), [writing = writing_] { *writing = false; },
      last ? commit::Sync::awaited : commit::Sync::later);
}

}  // namespace ph::dashboard
