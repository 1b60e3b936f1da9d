// Start of the broker: loads the journal into the workers before they accept clients. Queued messages stay in the store
// (core/session/session.h), so memory and time depend on the number of sessions, subscriptions and retained messages.
//
// A damaged record costs only itself and is counted. A session whose own record is damaged is erased. If the disk fails
// to read a record, the record is not damaged: the start fails, and the next attempt reads it.
#include <algorithm>
#include <set>
#include <unordered_map>

#include "base/log.h"
#include "core/session/command_observer.h"
#include "core/session/records.h"
#include "service/broker/broker.h"
#include "service/broker/command_reporter.h"
#include "service/broker/event_publisher.h"
#include "service/broker/worker.h"

namespace ph::broker {

namespace keys = session::keys;

namespace {

struct Restored {
  Worker* worker = nullptr;
  Client* client = nullptr;
  bool was_attached = false;
  bool has_uptime = false;  // SessionRecord::uptime
  Duration downtime{};      // the part of its time offline that does not count for its expiry
};

/// Returns the uptime that the journal had reached at the end of the last run, as far as its sessions have recorded it
/// (docs/expiry.md). The caller reads these records again, and counts their damage then.
Result<Duration> last_uptime(port::KeyedStore& store, const session::Clock& clock) {
  Duration last{};
  auto scanned = store.scan(keys::kSession, [&](ByteView, ByteView value) {
    const auto record = session::decode_session(value, clock);
    if (record && record->uptime) last = std::max(last, record->uptime->written);
    return true;
  });
  if (!scanned && scanned.error().code != ErrorCode("store.damaged")) return std::unexpected(scanned.error());
  return last;
}

/// Moves the detach of a session forward by the time for which the broker was down since then. Returns that time.
Duration skip_downtime(session::SessionRecord& record, Duration uptime, Instant now) {
  if (!record.detached_at || record.expiry == 0) return {};
  // An older record cannot tell downtime from absence, so its expiry begins again. A millionth of its age remains,
  // which keeps the order in which offline sessions give way.
  const Duration by_wall_clock = now - *record.detached_at;
  const Duration offline =
      record.uptime ? record.uptime->offline + (uptime - record.uptime->written) : by_wall_clock / 1'000'000;
  record.detached_at = now - offline;
  return by_wall_clock - offline;
}

/// Returns the sessions that have a message whose routing was interrupted by a crash.
Result<Receivers> receivers_of(Journal& journal, uint64_t number) {
  Receivers out;
  const std::string prefix = keys::of(keys::kHas, number);
  PH_TRY(journal.store().scan(prefix, [&](ByteView key, ByteView) {
    const auto uid = keys::number_in(key, prefix);
    if (!uid) return true;
    const ByteView filter = key.substr(prefix.size() + 8);
    (filter.empty() ? out.direct : out.shared[std::string(filter)]).insert(*uid);
    return true;
  }));
  return out;
}

/// Returns the worker that gets the session of this key at start.
Worker& home_of(const std::string& key, const std::vector<std::unique_ptr<Worker>>& workers) {
  return *workers[workers.front()->context().mail.home_of(key)];
}

}  // namespace

/// A session that ended while its messages of shared subscriptions were passed to other members.
struct Broker::Ending {
  uint64_t uid = 0;
  session::SessionRecord record;
};

Result<> Broker::recover() {
  if (!journal_ || recovered_) return {};
  std::vector<Ending> ending;
  std::vector<CutShort> cut_short;
  PH_TRY(recover_sessions(ending, cut_short));
  PH_TRY(recover_retained());
  PH_TRY(recover_delayed(cut_short));
  PH_TRY(events_->recover(*journal_));
  for (auto& w : workers_) w->context().mail.exchange_now();
  PH_TRY(hub_ ? hub_->recover() : recover_without_cluster());
  for (const Ending& e : ending) home_of(e.record.key(), workers_).sessions().restore_ending(e.uid, e.record);
  for (auto& w : workers_) w->context().mail.exchange_now();
  PH_TRY(links_->recover(*journal_));
  PH_TRY(redo_cut_short(std::move(cut_short)));
  recovered_ = true;
  return {};
}

Result<> Broker::recover_sessions(std::vector<Ending>& ending, std::vector<CutShort>& cut_short) {
  const session::Clock clock = journal_->clock(*event_loop_);
  std::unordered_map<uint64_t, Restored> sessions;
  port::KeyedStore& store = journal_->store();
  PH_ASSIGN(const Duration uptime, last_uptime(store, clock));
  journal_->recovered().uptime_zero = clock.now - uptime;
  auto scan = [&](ByteView prefix, auto&& visit) -> Result<> {
    return journal_->pass_damage(prefix, store.scan(prefix, [&](ByteView key, ByteView value) {
      const auto uid = keys::number_in(key, prefix);
      if (!uid || !visit(*uid, key.substr(prefix.size() + 8), value)) journal_->count_damaged();
      return true;
    }));
  };
  PH_TRY(scan(keys::kErasing, [&](uint64_t uid, ByteView, ByteView) {
    journal_->erase(uid);
    return true;
  }));
  PH_TRY(scan(keys::kEnding, [&](uint64_t uid, ByteView, ByteView value) {
    auto record = session::decode_session(value, clock);
    if (record)
      ending.push_back({uid, std::move(*record)});
    else
      journal_->erase(uid);
    return record.has_value();
  }));
  PH_TRY(scan(keys::kSession, [&](uint64_t uid, ByteView, ByteView value) {
    auto record = session::decode_session(value, clock);
    const Duration downtime = record ? skip_downtime(*record, uptime, clock.now) : Duration();
    Worker* const home = record ? &home_of(record->key(), workers_) : nullptr;
    Client* const client = home ? home->claims().restore(uid, *record) : nullptr;
    if (client)
      sessions.emplace(uid, Restored{home, client, !record->detached_at, record->uptime.has_value(), downtime});
    else
      journal_->erase(uid);
    return client != nullptr;
  }));
  PH_TRY(scan(keys::kSubscription, [&](uint64_t uid, ByteView filter, ByteView value) {
    auto it = sessions.find(uid);
    if (it == sessions.end()) return true;  // of a session that is being erased
    const auto subscription = session::decode_subscription(value);
    if (!subscription || filter.empty()) return false;
    it->second.worker->subscriptions().restore(*it->second.client, std::string(filter), *subscription);
    return true;
  }));
  Result<> far_read;
  PH_TRY(scan(keys::kInbound, [&](uint64_t uid, ByteView id, ByteView value) {
    auto it = sessions.find(uid);
    if (it == sessions.end()) return true;
    const auto number = session::decode_number(value);
    if (id.size() != 2 || !number) return false;
    const auto packet_id =
        static_cast<uint16_t>(static_cast<unsigned char>(id[0]) << 8 | static_cast<unsigned char>(id[1]));
    Restored& s = it->second;
    const CutShort message{s.worker, s.client->session->key(), uid, packet_id, *number};
    auto far = store.get(keys::far(uid, packet_id));
    if (far_read) far_read = journal_->pass_damage(keys::kFar, far);
    if (far && *far) {
      s.client->session->taking(packet_id, 2);
      await_far_.push_back({message, std::move(**far)});
    } else {
      s.client->session->received(packet_id);
    }
    if (*number) cut_short.push_back(message);
    return true;
  }));
  PH_TRY(far_read);
  PH_TRY(scan(keys::kWill, [&](uint64_t uid, ByteView, ByteView value) {
    auto it = sessions.find(uid);
    if (it == sessions.end()) return true;
    auto will = session::decode_will(value, clock);
    if (!will) return false;
    it->second.worker->wills().restore(*it->second.client, std::move(*will), it->second.was_attached);
    // The delay of a will includes the downtime, because its subscribers should learn of the absence in time.
    *it->second.client->will.due -= std::max(it->second.downtime, Duration());
    return true;
  }));
  for (auto& [uid, s] : sessions) s.worker->sessions().restored(*s.client, s.was_attached, s.has_uptime);
  if (!sessions.empty()) log_info("sessions_recovered", {{"sessions", sessions.size()}});
  journal_->recovered().sessions = sessions.size();
  return {};
}

/// Messages for later, with whichever workers there are now. One that was on its way to sessions goes on from there.
Result<> Broker::recover_delayed(std::vector<CutShort>& cut_short) {
  const session::Clock clock = journal_->clock(*event_loop_);
  uint64_t count = 0;
  Result<> read;
  auto scanned = journal_->store().scan(keys::kDelayed, [&](ByteView key, ByteView value) {
    const auto number = keys::number_in(key, keys::kDelayed);
    if (!number) {
      journal_->count_damaged();
      return true;
    }
    const auto record = session::decode_delayed(value, clock);
    auto stored = journal_->store().get(keys::of(keys::kMessage, *number));
    const auto has = receivers_of(*journal_, *number);
    read = journal_->pass_damage(keys::kMessage, stored);
    if (read) read = journal_->pass_damage(keys::kHas, has);
    if (!read) return false;
    if (!stored || !has) return true;  // damaged: the records stay, so that the store can be repaired
    auto message = *stored ? session::decode_message(**stored, clock) : nullptr;
    Worker& worker = *workers_[*number % workers_.size()];
    if (!record || !message) {
      journal_->count_damaged();
      worker.delayed().restored_done(*number);
      return true;
    }
    message->number = *number;
    if (has->empty())
      worker.delayed().restore(message, *record);
    else
      cut_short.push_back({&worker, {}, 0, 0, *number, true});
    ++count;
    return true;
  });
  PH_TRY(read);
  PH_TRY(journal_->pass_damage(keys::kDelayed, scanned));
  if (count) log_info("delayed_recovered", {{"messages", count}});
  return {};
}

/// QoS 2 of routes with ack = "far": PUBREC waits on, as before the restart.
void Broker::await_far() {
  for (AwaitsFar& a : std::exchange(await_far_, {}))
    a.message.worker->publishing().await_far(
        a.message.publisher, {a.message.uid, a.message.packet_id, 2, true, 0, true}, std::move(a.waits_for));
}

/// Routes messages again whose routing was interrupted by a crash. Their records are deleted after the queues are on
/// disk.
Result<> Broker::redo_cut_short(std::vector<CutShort> cut_short) {
  const session::Clock clock = journal_->clock(*event_loop_);
  // As they were written down: a publisher's in its order.
  std::ranges::sort(cut_short, {}, &CutShort::number);
  std::set<uint64_t> unread;  // damaged in the store: their records stay, so that it can be repaired
  for (const CutShort& c : cut_short) {
    const auto has = receivers_of(*journal_, c.number);
    auto value = journal_->store().get(keys::of(keys::kMessage, c.number));
    PH_TRY(journal_->pass_damage(keys::kMessage, value));
    PH_TRY(journal_->pass_damage(keys::kHas, has));
    if (!value || !has) {
      unread.insert(c.number);
      continue;
    }
    auto message = *value ? session::decode_message(**value, clock) : nullptr;
    if (!message) {
      journal_->count_damaged();
      continue;
    }
    message->number = c.number;
    message->redo = true;
    if (hub_ && !node_local(message->topic))
      hub_->redo(message, c.uid, has->direct.contains(kHubUid));
    else
      for (auto& w : workers_) w->router().redo(message, w->context().find_client(c.publisher), *has);
  }
  for (auto& w : workers_) w->context().durable->flush(/*awaited=*/0);
  for (const CutShort& c : cut_short) {
    if (unread.contains(c.number)) continue;
    if (c.delayed)
      c.worker->delayed().restored_done(c.number);
    else
      c.worker->context().durable->routed(c.uid, c.packet_id, c.number);
  }
  if (!cut_short.empty()) log_info("messages_routed_again", {{"messages", cut_short.size()}});
  return {};
}

/// If the node was in a cluster, lets new retained messages replace the values and tombstones there when it returns.
Result<> Broker::recover_without_cluster() {
  const auto found = [&](ByteView, ByteView) {
    log_warn("cluster_state_unused",
             {{"effect", "messages for or from other nodes stay on disk until [cluster] is set"}});
    workers_.front()->retained().set_version_min(cluster::HybridClock::at(event_loop_->wall_now()));
    return false;
  };
  return journal_->pass_damage(keys::kCluster, journal_->store().scan(keys::kCluster, found));
}

Result<> Broker::recover_retained() {
  const session::Clock clock = journal_->clock(*event_loop_);
  uint64_t count = 0;
  RetainedHistory& history = indexes_->retained.history();
  auto scanned = journal_->store().scan(keys::kRetained, [&](ByteView, ByteView value) {
    auto record = session::decode_retained(value, clock);
    if (!record) {
      journal_->count_damaged();
      return true;
    }
    if (session::expired(record->message->view(), clock.now)) return true;
    if (WorkerContext& writer = workers_.front()->context(); is_of_former_name(*record->message, writer)) {
      if (!record->message->payload.empty()) {  // a deletion is no command that anyone misses
        writer.sessions.book.open(1);
        writer.sessions.commands->drops_foreign(*record->message, 1);
      }
      writer.durable->retained(record->message->topic, 0, nullptr);
      return true;
    }
    record->message->number = journal_->take_numbers(1);
    if (record->message->payload.empty()) {
      history.replace(record->message->topic, nullptr, record->message);
      return true;
    }
    if (hub_) record->version = hub_->restore_retained(record->message, record->version);
    workers_.front()->retained().restore(record->message, record->version);
    ++count;
    return true;
  });
  PH_TRY(journal_->pass_damage(keys::kRetained, scanned));
  scanned = journal_->store().scan(keys::kHorizon, [&](ByteView key, ByteView value) {
    const auto origin = keys::number_in(key, keys::kHorizon);
    const auto horizon = session::decode_horizon(value);
    origin&& horizon ? history.restore(*origin, *horizon) : journal_->count_damaged();
    return true;
  });
  PH_TRY(journal_->pass_damage(keys::kHorizon, scanned));
  if (count) log_info("retained_recovered", {{"messages", count}});
  journal_->recovered().retained = count;
  return {};
}

}  // namespace ph::broker
