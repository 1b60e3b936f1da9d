#include "service/broker/queue_eviction.h"

#include <algorithm>
#include <iterator>

#include "service/broker/node_indexes.h"
#include "service/broker/worker.h"

namespace ph::broker {
namespace {

using State = StoredQueue::State;

constexpr Duration kCheckEvery = 500ms;
constexpr Duration kPlanLifetime = 2s;
constexpr size_t kRoundSessionsMax = 256;
constexpr Duration kRoundTimeout = 10s;  // a shared group or a replica can delay the erasure of a session

std::vector<StoredQueue> stored_queues(const WorkerContext& context) {
  std::vector<StoredQueue> out;
  for (const auto& [key, client] : context.clients) {
    const session::Session& s = *client->session;
    if (s.uid() == 0 || s.held() == 0) continue;
    if (!s.durable() && (!client->connection || s.queued() == s.resident())) continue;
    // After a failover or a move, the cluster has kept the client away.
    const bool works = client->connection || s.spared(context.loop.now()) > Duration::zero();
    const State durable = works ? State::working : State::absent;
    const uint64_t in_flight = client->connection ? 0 : s.memory_bytes();
    out.push_back({.state = s.durable() ? durable : State::clean,
                   .since = s.detached_at(),
                   .bytes = s.queued_bytes() + in_flight + s.held() * session::kStoredEntryBytes,
                   .user = context.options.quota_name(s.owner(), s.client_id()),
                   .worker = context.index,
                   .key = key,
                   .uid = s.uid(),
                   .progress = client->backlog().progress()});
  }
  return out;
}

/// Ends the session. Returns false if it is no longer in the state for which it was chosen.
bool evict(Worker& worker, const StoredQueue& queue) {
  WorkerContext& context = worker.context();
  Client* client = context.find_client(queue.key);
  if (!client || client->session->uid() != queue.uid || context.stopping) return false;
  session::Session& session = *client->session;
  if (session.durable() && (!context.publishes_wills() || client->recording > 0)) return false;
  if (queue.state == State::stuck && client->backlog().progress() != queue.progress) return false;
  if (queue.state == State::absent && (client->connection || session.detached_at() != queue.since)) return false;
  if (!client->connection && session.ends_at() && !client->due) return false;  // it is about to leave the node
  const std::string messages = std::to_string(session.held());
  session.marks.evicted = true;
  if (client->connection)
    client->connection->visit.dismiss(Cause::evicted_for_disk, {{"messages", messages}, {"connected", "true"}});
  else
    report(context, *client, Cause::evicted_for_disk, {{"messages", messages}, {"connected", "false"}});
  client = context.find_client(queue.key);  // a session without expiry has ended with its connection
  if (client && client->session->durable()) worker.sessions().end(*client);
  return true;
}

}  // namespace

void QueueEviction::start() {
  started_at_ = loop_.now();
  journal_.usage.on_session_erased = [this](uint64_t uid) { settled(uid); };
  check_after(kCheckEvery);
}

void QueueEviction::check_after(Duration pause) {
  timer_->start(pause, [this] { check(); });
}

void QueueEviction::check() {
  evicting_.clear();
  if (disk_.excess() == 0) {
    order_.clear();
    progress_.clear();
    disk_.set_can_evict(true);
    return check_after(kCheckEvery);
  }
  if (order_.empty() || loop_.now() - planned_at_ >= kPlanLifetime) return survey();
  evict_round();
}

void QueueEviction::survey() {
  struct Answers {
    std::vector<StoredQueue> queues;
    size_t missing = 0;
  };
  const auto answers = std::make_shared<Answers>(Answers{.queues = {}, .missing = workers_.size()});
  for (Worker* worker : workers_)
    worker->context().loop.post([this, worker, answers] {
      loop_.post([this, answers, queues = stored_queues(worker->context())]() mutable {
        std::ranges::move(queues, std::back_inserter(answers->queues));
        if (--answers->missing == 0) plan(std::move(answers->queues));
      });
    });
}

/// A slow client may have filled the budget. If it counted as absent whenever it reconnects, or the broker restarts, it
/// would lose its whole queue in that moment. So it stays a working one until kStuckAfter.
void QueueEviction::judge_progress(std::vector<StoredQueue>& queues) {
  const Instant now = loop_.now();
  const bool began_full = now - started_at_ < kStuckAfter && journal_.usage.found() > disk_.budget();
  const std::map<uint64_t, Progress> before = std::exchange(progress_, {});
  for (StoredQueue& queue : queues) {
    const auto known = before.find(queue.uid);
    const bool has_just_left = known != before.end() || (began_full && started_at_ - queue.since < kStuckAfter);
    if (queue.state != State::working && !(queue.state == State::absent && has_just_left)) continue;
    queue.since = known != before.end() && known->second.count == queue.progress ? known->second.at : now;
    progress_[queue.uid] = {queue.progress, queue.since};
    queue.state = now - queue.since < kStuckAfter ? State::working : State::stuck;
  }
}

void QueueEviction::plan(std::vector<StoredQueue> queues) {
  planned_at_ = loop_.now();
  judge_progress(queues);
  if (!indexes_.has(ReleaseFeature::session_eviction))  // an upgrade deletes no stored data
    for (StoredQueue& queue : queues)
      if (queue.state != State::clean) queue.state = State::working;
  queues = eviction_order(std::move(queues), disk_.used(), [this](const StoredQueue& q) { return sharers(q); });
  order_.assign(std::make_move_iterator(queues.begin()), std::make_move_iterator(queues.end()));
  disk_.set_can_evict(!order_.empty());
  evict_round();
}

/// Takes the first message of the queue as typical.
uint64_t QueueEviction::sharers(const StoredQueue& queue) const {
  namespace keys = session::keys;
  uint64_t number = 0;
  const auto scanned = journal_.store().scan(keys::of(keys::kEntry, queue.uid), [&](ByteView, ByteView value) {
    if (const auto entry = session::decode_entry(value)) number = entry->number;
    return number == 0;
  });
  const auto count = journal_.store().get(keys::of(keys::kCount, number));
  return scanned && count && *count ? std::max<uint64_t>(session::decode_number(**count).value_or(1), 1) : 1;
}

/// A queue counts with its part of shared messages. Otherwise 1,000 sessions with the same messages would take 1,000
/// rounds, during which publishers may be paused.
void QueueEviction::evict_round() {
  for (uint64_t left = disk_.excess(); left > 0 && !order_.empty() && evicting_.size() < kRoundSessionsMax;
       order_.pop_front()) {
    left -= std::min(left, order_.front().bytes / sharers(order_.front()));
    evicting_.insert(order_.front().uid);
    Worker* const worker = workers_[order_.front().worker];
    worker->context().loop.post([this, worker, queue = std::move(order_.front())] {
      if (evict(*worker, queue)) return worker->context().durable->hurry();
      loop_.post([this, uid = queue.uid] {
        disk_.set_can_evict(!order_.empty());
        settled(uid);
      });
    });
  }
  check_after(evicting_.empty() ? kCheckEvery : kRoundTimeout);
}

void QueueEviction::settled(uint64_t uid) {
  if (evicting_.erase(uid) == 1 && evicting_.empty()) check_after(order_.empty() ? kCheckEvery : Duration());
}

}  // namespace ph::broker
