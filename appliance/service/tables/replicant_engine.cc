#include "service/tables/replicant_engine.h"

#include <algorithm>
#include <map>
#include <tuple>
#include <utility>

#include "base/guarded.h"
#include "base/log.h"

namespace ph::tables {
namespace {

// The switch from a frozen core takes at most kPollTimeoutMin + kLoadTimeout.
constexpr Duration kPollTimeoutMin = calls::kPollWait + 1s;
constexpr Duration kLoadTimeout = 1s;
constexpr Duration kPollTimeoutMax = 10s;  // for a large revision on a slow network
constexpr Duration kPollPause = 200ms;
constexpr Duration kSelectEvery = 30s;
constexpr Duration kEqualDelay = 10ms;  // smaller differences between round trips do not count

Result<calls::Answer> read_answer(const std::string& core, const Result<std::string>& bytes) {
  using namespace port::table_errors;
  if (!bytes) return fail(unavailable, "core " + core + ": " + std::string(bytes.error().code.name()));
  auto answer = peer::unpack<calls::Answer>(*bytes);
  if (!answer || (answer->more && answer->rows.empty()))
    return fail(unavailable, "core " + core + ": malformed answer");
  if (!answer->error.empty())
    return fail(answer->compacted ? compacted : unavailable, "core " + core + ": " + answer->error);
  return std::move(*answer);
}

/// Returns a callback that passes on the error, or the converted answer.
template <class Done, class Convert>
auto converted(Done done, Convert convert) {
  return [then = std::move(done), convert](Result<calls::Answer> answer) mutable {
    if (!answer) return then(std::unexpected(std::move(answer.error())));
    then(convert(*answer));
  };
}

}  // namespace

void ReplicantEngine::ask(const std::string& core, const calls::Request& request, Duration timeout,
                          Done<calls::Answer> done) {
  peers_.call(core, calls::kService, peer::pack(request), timeout,
              guarded(alive_, [core, then = std::move(done)](const Result<std::string>& bytes) mutable {
                then(read_answer(core, bytes));
              }));
}

void ReplicantEngine::call(const calls::Request& request, Duration timeout, Done<calls::Answer> done) {
  if (core_.empty()) {
    select({});
    return loop_.post(guarded(alive_, [then = std::move(done)]() mutable {
      then(fail(port::table_errors::unavailable, "no core with a quorum is reachable"));
    }));
  }
  ask(core_, request, timeout, [this, core = core_, then = std::move(done)](Result<calls::Answer> answer) mutable {
    if (!answer && answer.error().code == port::table_errors::unavailable && core == core_) select(core);
    then(std::move(answer));
  });
}

/// Selects by load, then the present core, then by delay. Chance decides the rest, so that replicants that start
/// together use different cores. If no core answers, the present one stays.
void ReplicantEngine::select(const std::string& except) {
  select_timer_->start(loop_.random().jitter(kSelectEvery), [this] { select({}); });
  if (loads_missing_ > 0) return;
  const auto ranked = std::make_shared<std::map<std::tuple<uint64_t, bool, int64_t, uint64_t>, std::string>>();
  for (const port::Peers::Node& node : peers_.nodes()) {
    if (!node.core || !node.up || node.name == except) continue;
    ++loads_missing_;
    ask(node.name, calls::Load{}, kLoadTimeout, [this, ranked, node](const Result<calls::Answer>& answer) {
      if (answer)
        (*ranked)[{answer->load, node.name != core_, node.round_trip / kEqualDelay, loop_.random().next()}] = node.name;
      if (--loads_missing_ == 0 && !ranked->empty()) use(ranked->begin()->second);
    });
  }
}

void ReplicantEngine::use(const std::string& core) {
  if (core == core_) return;
  log_info("table_core_selected", {{"core", core}, {"previous", core_}});
  core_ = core;
  if (deliver_) poll();
}

void ReplicantEngine::head(Duration timeout, Done<port::TableHead> done) {
  call(calls::Head{}, timeout, converted(std::move(done), [](const calls::Answer& answer) {
         return port::TableHead{answer.history, answer.revision, answer.changed};
       }));
}

void ReplicantEngine::commit(const port::TableTransaction& transaction, Duration timeout,
                             Done<port::TableOutcome> done) {
  calls::Commit request{.changes = calls::to_entries(transaction.changes)};
  for (const auto& [key, revision] : transaction.conditions) request.conditions.push_back({key, {}, revision});
  call(std::move(request), timeout, converted(std::move(done), [](const calls::Answer& answer) {
         return port::TableOutcome{answer.committed, answer.changed};
       }));
}

void ReplicantEngine::page(const std::string& from, uint64_t revision, Duration timeout, Done<port::TablePage> done) {
  call(calls::Page{from, revision}, timeout, converted(std::move(done), [](calls::Answer& answer) {
         port::TablePage out{.revision = answer.revision, .more = answer.more};
         for (calls::Entry& row : answer.rows)
           out.rows.emplace_back(std::move(row.key), port::TableRow{std::move(row.value), row.revision});
         return out;
       }));
}

void ReplicantEngine::watch(const std::string& history, uint64_t after, OnRevisions deliver) {
  position_ = {history, after};
  deliver_ = std::move(deliver);
  poll();
}

void ReplicantEngine::poll() {
  poll_timer_->cancel();
  poll_ = std::make_shared<bool>();
  poll_timeout_ = std::clamp(2 * poll_timeout_, kPollTimeoutMin, kPollTimeoutMax);
  call(position_, poll_timeout_,
       guarded(poll_, [this](Result<calls::Answer> answer) { on_polled(std::move(answer)); }));
}

void ReplicantEngine::on_polled(Result<calls::Answer> answer) {
  if (!answer && answer.error().code == port::table_errors::compacted)
    return std::exchange(deliver_, nullptr)(std::unexpected(std::move(answer.error())));
  if (!answer) return poll_timer_->start(kPollPause, [this] { poll(); });
  std::vector<port::TableRevision> revisions;
  for (const calls::Revision& revision : answer->revisions) {
    revisions.push_back({revision.number, calls::to_changes(revision.changes)});
    position_.after = revision.number;
  }
  poll_timeout_ = {};
  poll();
  deliver_(std::move(revisions));
}

}  // namespace ph::tables
