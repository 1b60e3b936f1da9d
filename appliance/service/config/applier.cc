#include "service/config/applier.h"

#include <algorithm>
#include <utility>

#include "base/backoff.h"
#include "base/log.h"

namespace ph::config {
namespace {

constexpr Duration kTick = 1s, kTickAtStart = 20ms;
constexpr Backoff kApplyBackoff{2s, 1min};
constexpr const char* kNotFailed = "no revision fails on this node";

}  // namespace

Applier::Applier(port::Loop& loop, table::TableStore& tables, Target& target, Position start)
    : loop_(loop),
      tables_(tables),
      target_(target),
      position_(std::move(start)),
      timer_(loop.make_timer()),
      watch_(tables.watch(kLogKey, [this](const table::Keys&) { read(); })) {
  read();
}

void Applier::when_caught_up(port::Task done) {
  caught_up_ = std::move(done);
  catch_up_until_ = loop_.exact_now() + kCatchUpMax;
}

void Applier::read() {
  auto log = read_log(tables_);
  readable_ = log.has_value();
  if (log)
    log_ = std::move(*log);
  else
    failure_ = Failure{0, log.error().detail};
  if (log_.has_pending() && log_.revisions.back().id != pending_id_) {
    // From here on the monotonic clock counts. A wall clock that is behind cannot extend the time beyond its length.
    const Revision& pending = log_.revisions.back();
    pending_id_ = pending.id;
    deadline_ = loop_.exact_now() + std::clamp(pending.deadline() - loop_.wall_now(), std::chrono::milliseconds(0),
                                               std::chrono::milliseconds(pending.confirm_ms));
  }
  retry();
}

void Applier::retry() {
  retry_at_ = {};
  timer_->start(Duration::zero(), [this] { tick(); });
}

bool Applier::valid(const Revision& revision) const {
  return revision.state == Revision::kApplied ||
         (revision.state == Revision::kPending && (revision.id != pending_id_ || loop_.exact_now() < deadline_));
}

Revision Applier::newest(uint64_t before) const {
  const auto found = std::find_if(log_.revisions.rbegin(), log_.revisions.rend(),
                                  [&](const Revision& r) { return r.number < before && valid(r); });
  return found == log_.revisions.rend() ? Revision{} : *found;
}

std::optional<Duration> Applier::time_left() const {
  if (!log_.has_pending() || !valid(log_.revisions.back())) return std::nullopt;
  return deadline_ - loop_.now();
}

bool Applier::replaced() const {
  return !position_.overlay.keys.empty() && !position_.overlay.applies_to(target_.file());
}

std::vector<StrandedQueue> Applier::stranded_by_revert() const {
  const Revision* const at = present();
  if (!at || at->state != Revision::kPending) return {};
  const auto back = step_to(newest(at->number));
  return back ? target_.stranded_by(*back) : std::vector<StrandedQueue>();
}

void Applier::tick() {
  timer_->start(caught_up_ ? kTickAtStart : kTick, [this] { tick(); });
  record_expiry();
  advance();
  if (!caught_up_) return;
  const bool complete = tables_.shared() && tables_.current() && (!behind() || failure_);
  if (!complete && loop_.now() < catch_up_until_) return;
  if (!complete)
    log_warn("configuration_not_current", {{"revision", position_.used}, {"effect", "the node uses its stored copy"}});
  std::exchange(caught_up_, nullptr)();
}

/// Makes an expiry final. Of this write and a confirmation, only the first one is committed.
void Applier::record_expiry() {
  if (!log_.has_pending() || time_left() || expiring_ || !tables_.current()) return;
  expiring_ = true;
  tables_.update(
      [this, id = pending_id_] { return change_state(tables_, id, Revision::kPending, Revision::kReverted); },
      [this](const Result<>&) { expiring_ = false; });  // after an error the next tick repeats it
}

/// Returns the revision at the node's position; null if the log lacks it.
const Revision* Applier::present() const {
  const auto found = std::ranges::find(log_.revisions, position_.id, &Revision::id);
  return found == log_.revisions.end() ? nullptr : &*found;
}

std::optional<Revision> Applier::next() const {
  const Revision last = newest();
  const Revision* at = present();
  if (position_.id == last.id) return std::nullopt;
  if (!at && position_.id != 0 && !tables_.current()) return std::nullopt;  // the copy may be older than the position
  if (!at || jumps_) return last;
  if (!valid(*at)) return newest(at->number);
  for (const Revision& r : log_.revisions)
    if (r.number > at->number && valid(r)) return r;
  return std::nullopt;
}

Result<Target::Step> Applier::step_to(const Revision& revision) const {
  Target::Step step;
  PH_ASSIGN(step.overlay, read_overlay(tables_, revision.number));
  auto& [moves, drops] = step.queues;
  if (const Revision* at = present(); at && at->number > revision.number) {
    step.reverts = true;
    for (const std::string& move : at->queues.moves)
      moves.push_back(move.substr(move.find('=') + 1) + "=" + move.substr(0, move.find('=')));
  }
  for (const Revision& r : log_.revisions) {
    if (r.number <= position_.used || r.number > revision.number || !valid(r)) continue;
    moves.insert(moves.begin(), r.queues.moves.begin(), r.queues.moves.end());
    drops.insert(drops.begin(), r.queues.drops.begin(), r.queues.drops.end());
  }
  return step;
}

void Applier::advance() {
  if (busy_ || !readable_) return;
  const std::optional<Revision> revision = next();
  if (failure_ && (!revision || revision->id != failure_->id)) failure_.reset();
  if (!revision) jumps_ = false;
  if (!revision || (failure_ && loop_.now() < retry_at_)) return;
  const auto step = step_to(*revision);
  if (!step) return failed(*revision, step.error());
  busy_ = true;
  target_.apply(*step, [this, revision, step](const Result<>& outcome) {
    if (!outcome) return failed(*revision, outcome.error());
    if (step->reverts)
      log_warn("configuration_reverted", {{"revision", position_.used}, {"now", revision->number}});
    else
      log_info("configuration_applied", {{"revision", revision->number}, {"author", revision->author}});
    move_to({revision->id, revision->number, step->overlay});
  });
}

void Applier::failed(const Revision& revision, const Error& error) {
  if (!failure_) log_error("configuration_failed", {{"revision", revision.number}, {"error", error.to_string()}});
  attempts_ = failure_ ? attempts_ + 1 : 1;
  retry_at_ = loop_.now() + kApplyBackoff.delay(attempts_, loop_.random());
  failure_ = Failure{revision.id, "revision " + std::to_string(revision.number) + ": " + error.to_string()};
  busy_ = false;
}

void Applier::move_to(Position position) {
  position_ = std::move(position);
  failure_.reset();
  jumps_ = false;
  busy_ = true;
  target_.store(position_, [this] {
    busy_ = false;
    retry();
  });
}

Result<> Applier::skip() {
  if (!failure_ || !readable_) return fail(errors::not_failed, kNotFailed);
  if (busy_) return fail(errors::not_failed, "the node tries the revision again at this moment");
  log_warn("configuration_skipped", {{"error", failure_->text}});
  move_to({failure_->id, position_.used, position_.overlay});
  return {};
}

Result<> Applier::fast_forward() {
  if (!failure_ || !readable_) return fail(errors::not_failed, kNotFailed);
  log_warn("configuration_fast_forwarded", {{"revision", newest().number}, {"error", failure_->text}});
  failure_.reset();
  jumps_ = true;
  retry();
  return {};
}

}  // namespace ph::config
