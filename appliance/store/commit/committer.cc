#include "store/commit/committer.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "base/log.h"
#include "store/commit/deferred_syncs.h"

namespace ph::commit {
namespace {

constexpr uint64_t kStoreCopies = 3;  // journal, log and table
// Without the time of a sync between them, groups would shrink to single events under load.
constexpr Duration kGroupSpacing = std::chrono::milliseconds(1);
constexpr Duration kLingerMax = std::chrono::milliseconds(10);
constexpr Duration kBatchSpacing = std::chrono::milliseconds(8);
constexpr size_t kSharersMax = 1000;  // of one sync; more would save nothing, and only use memory
constexpr size_t kRidersMax = 3;
constexpr size_t kCrowdedRequest = 128;  // events; their sync costs less than to report them twice
// A failed group loses what it has shown, and its senders repeat that. A disk that fails does so again.
constexpr Duration kHideAfterFailure = std::chrono::minutes(1);
// Values of Committer::add()
constexpr Instant kAtOnce = Instant::min();
constexpr Instant kSpaced = Instant::max();

}  // namespace

struct Committer::Group {
  std::vector<Participant*> participants;
  std::vector<Request> requests;
  port::WriteBatch entries;
  std::vector<Growth> growth;  // one a file system
  Result<> outcome;
  bool flushed = false;
  Result<> stored;
  bool awaited = false;
  bool synced = true;
  bool syncs_earlier = false;  // writes of the store, so it is synced even without entries
  bool has_sharers = false;    // earlier requests wait for a sync
  Instant since{};             // the first request that has waited for company, or else its begin

  bool stores() const { return !entries.empty() || syncs_earlier; }

  void write(port::KeyedStore& store, DeferredSyncs* deferred) {
    for (const Growth& g : growth)
      if (outcome) outcome = g.reserve->admit(g.bytes);
    for (Participant* p : participants)
      if (outcome) outcome = p->flush();
    if (!outcome) entries = {};
    if (outcome)
      for (Participant* p : participants) p->add_flushed(entries);
    if (outcome && !synced)
      for (Participant* p : participants) synced = !p->may_finish_unsynced(entries) || synced;
    // The sharers are answered before this group's failure, so that each user gets its results in order.
    if (has_sharers && (synced || !outcome)) synced = syncs_earlier = true;
    for (Request& r : requests)
      if (outcome || r.alone) entries.append(std::move(r.entries));
    if (deferred && !outcome) deferred->abandon();
    if (deferred) deferred->commit(entries, synced);
    flushed = true;
    store_entries(store);
  }

  void grow(DiskReserve* reserve, uint64_t bytes) {
    if (!reserve || bytes == 0) return;
    auto it = std::ranges::find(growth, reserve, &Growth::reserve);
    if (it == growth.end())
      growth.push_back({reserve, bytes});
    else
      it->bytes += bytes;
  }
  uint64_t entry_bytes() const {
    uint64_t sum = 0;
    auto add = [&sum](const port::WriteBatch& batch) {
      for (const auto& e : batch.entries()) sum += e.key.size() + (e.value ? e.value->size() : 0);
    };
    add(entries);
    for (const Request& r : requests) add(r.entries);
    return sum;
  }

  void store_entries(port::KeyedStore& store) { stored = stores() ? store.write(entries, synced) : Result<>(); }
};

Committer::Committer(port::Loop& loop, port::DiskQueue& disk, port::KeyedStore& store, DiskReserve* store_reserve,
                     DeferredSyncs* deferred)
    : loop_(loop),
      disk_(disk),
      store_(store),
      store_reserve_(store_reserve),
      deferred_(deferred),
      linger_(loop.make_timer()) {
  failures_.retry = loop.make_timer();
  next_sync_.timer = loop.make_timer();
  sharers_.timer = loop.make_timer();
}

Committer::~Committer() {
  *alive_ = false;
}

void Committer::touch(Participant& participant) {
  if (std::find(dirty_.begin(), dirty_.end(), &participant) == dirty_.end()) {
    dirty_.push_back(&participant);
    if (participant.groups_++ == 0) participant.deferred_ = deferred_;  // otherwise the disk thread may read it
  }
  schedule();
}

void Committer::forget(Participant& participant) {
  participant.groups_ -= std::erase(dirty_, &participant);
}

void Committer::request(std::vector<Participant*> needs, port::WriteBatch entries,
                        std::move_only_function<void(const Result<>&)> done, Sync sync) {
  for (Participant* p : needs) p->hide_pending();
  add({std::move(needs), std::move(entries), std::move(done), false, sync}, sync == Sync::awaited ? kAtOnce : kSpaced);
}

/// Returns true if no reader waits for the write.
bool Committer::show(const std::vector<Participant*>& needs, bool permitted) {
  const bool shows = permitted && deferred_ && loop_.now() >= failures_.shows_from;
  bool all = shows;
  for (Participant* p : needs) {
    if (shows)
      all = p->show_pending() && all;
    else
      p->hide_pending();
  }
  return all;
}

void Committer::request_shown(std::vector<Participant*> needs, port::WriteBatch entries,
                              std::move_only_function<void(const Result<>&)> done) {
  const bool shown = show(needs, true);
  add({.needs = std::move(needs),
       .entries = std::move(entries),
       .done = std::move(done),
       .sync = Sync::later,
       .shown = shown},
      shown ? loop_.now() + kUnwrittenMax : kSpaced);
}

void Committer::request_shared(std::vector<Participant*> needs, port::WriteBatch entries,
                               std::move_only_function<void(const Result<>&)> done, Sharing sharing) {
  const Instant now = loop_.now();
  if (sharing.wait_max <= Duration::zero()) sharers_.hurried_until = now + kUnsyncedMax;
  const Duration wait = std::min(sharing.wait_max, shared_wait(sharing.events));
  if (wait <= Duration::zero()) return request(std::move(needs), std::move(entries), std::move(done));
  const bool shown = show(needs, sharing.shows);
  Instant start_by = kAtOnce;  // readers wait for the write
  if (sharing.batches && sharing.wait_max > kBatchSpacing)
    start_by = std::min(launched_at_ + kBatchSpacing, now + wait);
  if (shown) start_by = now + std::min(wait, kUnwrittenMax);
  add({.needs = std::move(needs),
       .entries = std::move(entries),
       .done = std::move(done),
       .shares_until = now + wait,
       .readable = std::move(sharing.readable),
       .events = sharing.events,
       .shown = shown},
      start_by);
  report_shown();
}

void Committer::request_alone(port::WriteBatch entries, std::move_only_function<void()> done, Sync sync) {
  // Under a steady load, a cursor joins the group of the next sync. Several of them mean a backlog, which they hold up.
  const Duration to_sync = std::min(budget_.opens_at() - loop_.now(), kUnwrittenMax);
  const bool rides = to_sync > Duration::zero() && next_.riders < kRidersMax;
  Instant start_by = sync == Sync::awaited ? kAtOnce : kSpaced;
  if (sync == Sync::later && rides) {
    start_by = loop_.now() + to_sync;
    ++next_.riders;
  }
  const bool needs_disk = !entries.empty() || sharers_.alone > 0;
  add({.entries = std::move(entries),
       .done = [done = std::move(done)](const Result<>&) mutable { done(); },
       .alone = true,
       .sync = sync,
       .needs_disk = needs_disk},
      start_by);
}

void Committer::request_alone_shared(port::WriteBatch entries, port::Task done) {
  const Duration wait = shared_wait(1);
  if (wait <= Duration::zero() || (entries.empty() && sharers_.alone == 0))
    return request_alone(std::move(entries), std::move(done));
  ++sharers_.alone;
  add({.entries = std::move(entries),
       .done =
           [this, then = std::move(done)](const Result<>&) mutable {
             --sharers_.alone;
             then();
           },
       .alone = true,
       .shares_until = loop_.now() + wait},
      loop_.now() + std::min(wait, kUnwrittenMax));
}

/// Returns the time until the budget permits the next sync; zero or less: a request of so many events need not wait.
Duration Committer::shared_wait(size_t events) const {
  const bool crowded = events >= kCrowdedRequest || next_.events + sharers_.events >= kSharersMax;
  // A sync counts when it has ended. A request that arrives during it would find the budget open, and cause a second
  // one, so slow flash would get twice the syncs. Hence the running sync counts here already.
  SyncBudget budget = budget_;
  if (busy_ && !next_sync_.skipped) budget.count_sync(launched_at_);
  return deferred_ && !crowded ? budget.opens_at() - loop_.now() : Duration::zero();
}

/// `start_by`: the latest begin of its group, kAtOnce, or kSpaced for the least distance from the previous one.
void Committer::add(Request request, Instant start_by) {
  for (Participant* p : request.needs) touch(*p);
  if (start_by == kSpaced ? !std::exchange(next_.spaced, true) : start_by < next_.start_by) linger_->cancel();
  next_.start_by = std::min(next_.start_by, start_by);
  if (request.shown && !next_.since) next_.since = loop_.now();
  next_.events += request.events;
  next_.has_sharers = next_.has_sharers || request.shares_until;
  requests_.push_back(std::move(request));
  schedule();
}

/// Runs Sharing::readable of the requests that are shown. None overtakes one that waits for its write, because the
/// broker passes the messages to its subscribers in this order.
void Committer::report_shown() {
  while (!busy_ && next_.reported < requests_.size()) {
    Request& next = requests_[next_.reported];
    if (!next.shown && !next.needs.empty()) return;
    ++next_.reported;
    if (port::Task readable = std::exchange(next.readable, nullptr)) readable();
  }
}

void Committer::after_next_sync(port::Task done) {
  next_sync_.tasks.push_back(std::move(done));
  sync_by(next_sync_.previous + kUnsyncedMax);
}

void Committer::after_sharers(port::Task task) {
  if ((sharers_.requests.empty() && !next_.has_sharers) || loop_.now() < sharers_.hurried_until) return task();
  sharers_.followers.push_back(std::move(task));
}

void Committer::sync_by(Instant deadline) {
  next_sync_.owed = true;
  if (!next_sync_.timer->pending())
    next_sync_.timer->start(std::max<Duration>(deadline - loop_.now(), Duration::zero()), [this] { hurry(); });
}

void Committer::hurry() {
  if (!next_sync_.owed && !next_.has_sharers) return;
  next_sync_.due = true;
  next_.start_by = kAtOnce;
  linger_->cancel();
  schedule();
}

void Committer::when_synced(port::Task done) {
  if (failures_.trouble || (!next_sync_.owed && !next_sync_.skipped)) return done();
  request({}, {}, [done = std::move(done)](const Result<>&) mutable { done(); });
}

void Committer::schedule() {
  if (busy_ || scheduled_ || linger_->pending()) return;
  scheduled_ = true;
  // Posted, not run at once: the rest of this turn joins the group.
  loop_.post([this, alive = alive_] {
    if (!*alive) return;
    scheduled_ = false;
    if (busy_) return;
    const bool spaced = next_.spaced || requests_.empty();
    const Instant start = std::min(next_.start_by, spaced ? linger_until_ : Instant::max());
    if (!deferred_ || loop_.now() >= start) return launch();
    linger_->start(start - loop_.now(), [this] { launch(); });
  });
}

std::shared_ptr<Committer::Group> Committer::gather() {
  auto group = std::make_shared<Group>();
  group->requests.swap(requests_);
  group->since = std::exchange(next_, {}).since.value_or(loop_.now());
  group->participants.swap(dirty_);
  for (Participant* p : group->participants) {
    p->begin(group->entries);
    const Growth g = p->growth();
    group->grow(g.reserve, g.bytes);
  }
  if (!group->growth.empty()) group->grow(store_reserve_, kStoreCopies * group->entry_bytes());
  return group;
}

/// Decides whether the requests need a sync. If so, the writes that wait for the next sync join the group.
void Committer::choose_sync(Group& group) {
  bool needed = next_sync_.due, may_wait = group.participants.empty();
  for (const Request& r : group.requests) {
    if (!r.needs_disk) continue;
    const bool shares = r.shares_until && launched_at_ < *r.shares_until;
    ((r.sync == Sync::later || shares) && deferred_ ? may_wait : needed) = true;
    group.awaited = group.awaited || (r.sync == Sync::awaited && !shares);
  }
  group.synced = needed || !may_wait;
  group.has_sharers = !sharers_.requests.empty();
  next_sync_.skipped = !group.synced;
  if (!group.synced) return;
  group.syncs_earlier = std::exchange(next_sync_.owed, false);
  next_sync_.due = false;
  next_sync_.timer->cancel();
  for (port::Task& task : std::exchange(next_sync_.tasks, {}))
    group.requests.push_back({{}, {}, [done = std::move(task)](const Result<>&) mutable { done(); }, true});
}

void Committer::note_written(const Group& group) {
  const Instant now = loop_.now();
  // A client that has waited often sends its next message at once. A group that begins before that costs it a sync.
  const Duration for_client = std::min<Duration>((now - launched_at_) / 4, kLingerMax);
  linger_until_ = std::max(launched_at_ + kGroupSpacing, group.awaited ? now + for_client : now);
  if (deferred_) deferred_->group_ended();
  next_sync_.skipped = false;
  if (!group.stores()) return;
  if (!group.synced) return sync_by(group.since + kUnsyncedMax);
  next_sync_.previous = now;
  budget_.count_sync(launched_at_);
}

void Committer::report(Group& group) {
  for (Participant* p : group.participants) {
    --p->groups_;
    p->finished(group.outcome);
  }
  if (group.synced && group.has_sharers) {
    PH_ASSERT(group.flushed && group.stores() && group.stored, "no acknowledgement precedes its sync");
    sharers_.timer->cancel();
    sharers_.events = 0;
    for (Request& r : std::exchange(sharers_.requests, {})) r.done({});
  }
  for (Request& r : group.requests) {
    if (r.shares_until && (group.outcome || r.alone) && !group.synced)
      hold(std::move(r));
    else
      r.done(r.alone ? Result<>() : group.outcome);
  }
  if (sharers_.requests.empty())
    for (port::Task& task : std::exchange(sharers_.followers, {})) task();
}

/// Lets a request that is written wait for the next sync.
void Committer::hold(Request request) {
  next_sync_.owed = true;
  if (sharers_.requests.empty() || *request.shares_until < sharers_.deadline) {
    sharers_.deadline = *request.shares_until;
    sharers_.timer->start(std::max(sharers_.deadline - loop_.now(), Duration::zero()), [this] { hurry(); });
  }
  port::Task readable = std::move(request.readable);
  request.entries = {};
  sharers_.events += request.events;
  sharers_.requests.push_back(std::move(request));
  if (readable) readable();
}

void Committer::launch() {
  linger_->cancel();
  if (dirty_.empty() && requests_.empty() && !next_sync_.due) return;
  busy_ = true;
  launched_at_ = loop_.now();
  ++groups_;
  auto group = gather();
  choose_sync(*group);
  // Merged batches of sessions are often empty. An empty request() still waits for the earlier jobs of the disk thread.
  if (group->participants.empty() && !group->syncs_earlier &&
      std::ranges::none_of(group->requests, &Request::needs_disk))
    return complete(std::move(group));
  disk_.run([group, &store = store_, deferred = deferred_] { group->write(store, deferred); },
            [this, alive = alive_, group] {
              if (*alive) complete(group);
            });
}

void Committer::complete(std::shared_ptr<Group> group) {
  if (group->flushed && !group->stored) {
    ++failures_.of_store;
    failures_.trouble = group->stored.error();
    log_error("store_write_failed", {{"error", group->stored.error().to_string()}});
    failures_.retry->start(kStoreRetry, [this, group] {
      disk_.run([group, &store = store_] { group->store_entries(store); },
                [this, alive = alive_, group] {
                  if (*alive) complete(group);
                });
    });
    return;
  }
  busy_ = false;
  durations_.add(loop_.now() - launched_at_);
  note_written(*group);
  failures_.trouble.reset();
  std::shared_ptr<Group> behind;
  if (!group->outcome) {
    failures_.trouble = group->outcome.error();
    log_error("group_commit_failed", {{"error", group->outcome.error().to_string()}});
    failures_.shows_from = loop_.now() + kHideAfterFailure;
    behind = gather();
    behind->outcome = group->outcome;
    // Independent requests do not fail with the group; they are part of the next one.
    std::vector<Request> failing;
    for (Request& r : behind->requests) r.alone ? add(std::move(r), kSpaced) : failing.push_back(std::move(r));
    behind->requests = std::move(failing);
  }
  report(*group);
  if (behind) report(*behind);
  report_shown();
  if (!dirty_.empty() || !requests_.empty() || next_sync_.due) schedule();
}

}  // namespace ph::commit
