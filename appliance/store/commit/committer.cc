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

  void report() {
    for (Participant* p : participants) {
      --p->groups_;
      p->finished(outcome);
    }
    for (Request& r : requests) r.done(r.alone ? Result<>() : outcome);
  }
};

Committer::Committer(port::Loop& loop, port::DiskQueue& disk, port::KeyedStore& store, DiskReserve* store_reserve,
                     DeferredSyncs* deferred)
    : loop_(loop),
      disk_(disk),
      store_(store),
      store_reserve_(store_reserve),
      deferred_(deferred),
      linger_(loop.make_timer()),
      retry_(loop.make_timer()) {
  next_sync_.timer = loop.make_timer();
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
  for (Participant* p : needs) touch(*p);
  add({std::move(needs), std::move(entries), std::move(done), false, sync});
}

void Committer::request_alone(port::WriteBatch entries, std::move_only_function<void()> done, Sync sync) {
  add({{}, std::move(entries), [done = std::move(done)](const Result<>&) mutable { done(); }, true, sync});
}

void Committer::add(Request request) {
  urgent_ = urgent_ || request.sync == Sync::awaited;
  requests_.push_back(std::move(request));
  schedule();
}

bool Committer::defers() const {
  return deferred_ && deferred_->enabled();
}

void Committer::after_next_sync(port::Task done) {
  next_sync_.tasks.push_back(std::move(done));
  sync_by(next_sync_.previous + kUnsyncedMax);
}

void Committer::sync_by(Instant deadline) {
  next_sync_.owed = true;
  if (!next_sync_.timer->pending())
    next_sync_.timer->start(std::max<Duration>(deadline - loop_.now(), Duration::zero()), [this] { hurry(); });
}

void Committer::hurry() {
  if (!next_sync_.owed) return;
  next_sync_.due = urgent_ = true;
  schedule();
}

void Committer::schedule() {
  if (busy_ || scheduled_ || (linger_->pending() && !urgent_)) return;
  scheduled_ = true;
  // Posted, not run at once: the rest of this turn joins the group.
  loop_.post([this, alive = alive_] {
    if (!*alive) return;
    scheduled_ = false;
    if (busy_) return;
    if (urgent_ || !defers() || loop_.now() >= linger_until_) return launch();
    linger_->start(linger_until_ - loop_.now(), [this] { launch(); });
  });
}

std::shared_ptr<Committer::Group> Committer::gather() {
  auto group = std::make_shared<Group>();
  group->requests.swap(requests_);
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
    if (r.alone && r.entries.empty()) continue;
    (r.sync == Sync::later && defers() ? may_wait : needed) = true;
    group.awaited = group.awaited || r.sync == Sync::awaited;
  }
  group.synced = needed || !may_wait;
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
  if (!group.stores()) return;
  if (group.synced)
    next_sync_.previous = now;
  else
    sync_by(launched_at_ + kUnsyncedMax);
}

void Committer::launch() {
  linger_->cancel();
  urgent_ = false;
  if (dirty_.empty() && requests_.empty() && !next_sync_.due) return;
  busy_ = true;
  launched_at_ = loop_.now();
  ++groups_;
  auto group = gather();
  choose_sync(*group);
  // Merged batches of sessions are often empty. An empty request() still waits for the earlier jobs of the disk thread.
  const auto needs_disk = [](const Request& r) { return !r.alone || !r.entries.empty(); };
  if (group->participants.empty() && !group->syncs_earlier && std::ranges::none_of(group->requests, needs_disk))
    return complete(std::move(group));
  disk_.run([group, &store = store_, deferred = deferred_] { group->write(store, deferred); },
            [this, alive = alive_, group] {
              if (*alive) complete(group);
            });
}

void Committer::complete(std::shared_ptr<Group> group) {
  if (group->flushed && !group->stored) {
    ++store_failures_;
    trouble_ = group->stored.error();
    log_error("store_write_failed", {{"error", group->stored.error().to_string()}});
    retry_->start(kStoreRetry, [this, group] {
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
  trouble_.reset();
  std::shared_ptr<Group> behind;
  if (!group->outcome) {
    trouble_ = group->outcome.error();
    log_error("group_commit_failed", {{"error", group->outcome.error().to_string()}});
    behind = gather();
    behind->outcome = group->outcome;
    // Independent requests do not fail with the group; they are part of the next one.
    std::vector<Request> failing;
    for (Request& r : behind->requests) (r.alone ? requests_ : failing).push_back(std::move(r));
    behind->requests = std::move(failing);
  }
  group->report();
  if (behind) behind->report();
  if (!dirty_.empty() || !requests_.empty() || next_sync_.due) schedule();
}

}  // namespace ph::commit
