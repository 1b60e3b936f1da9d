#include "node/alarm_rules.h"

#include <algorithm>
#include <map>

#include "base/counted.h"
#include "base/printable.h"
#include "base/release_features.h"
#include "service/admin/access_api.h"
#include "service/admin/text_table.h"
#include "service/broker/client_log.h"
#include "service/tally/path_audit.h"
#include "store/chunk/retention.h"

namespace ph::node {
namespace {

constexpr Duration kDryFor = 10s;
constexpr Duration kStalledAfter = 1min;
constexpr Duration kPausedAfter = 10s;  // if the cause is known
constexpr Duration kShareHangsAfter = 5s;
constexpr Duration kClockPatience = 5min;
constexpr Duration kDeniedFor = 1h;  // after the last refusal

void add(std::vector<admin::Alarm>& to, std::string_view code, std::string about, std::string text,
         uint64_t count = 1) {
  to.push_back({std::string(code), std::move(about), std::move(text), {}, {}, count});
}

void add_share_alarms(std::vector<admin::Alarm>& to, port::Shares& shares) {
  for (const port::SlowShare& share : shares.slow()) {
    if (share.waiting >= kShareHangsAfter)
      add(to, "file_share_hangs", share.mount_point, "the file share does not answer; its events wait, others go on");
    else
      add(to, "file_share_slow", share.mount_point, "the file share answers slowly; its events are late");
  }
}

void add_unreadable(std::vector<admin::Alarm>& to, const spool::SegmentLog& log, const std::string& about) {
  const spool::SpoolStats stats = log.stats();
  if (stats.unreadable == 0) return;
  add(to, "spool_unreadable", about,
      counted(stats.unreadable, "segment") +
          " cannot be read; the events wait until the disk answers: " + stats.read_error);
}

std::string about_orphan(const spool::Orphan& o) {
  return "spool " + o.route + (o.target.empty() ? "" : " for " + o.target);
}

std::string text_of(const spool::Orphan& o) {
  if (!o.fault.empty()) return "no configured route reads it, and it cannot be told what waits there: " + o.fault;
  std::string much = counted(o.bytes, "byte");
  if (o.records > 0) much = counted(o.records, "record") + ", " + much;
  return "acknowledged events wait there (" + much + ")" +
         (o.target.empty() ? ", and no configured route reads them" : " for a target that the route no longer has");
}

/// The cause of a refusal often ends before anyone looks, so its alarm is an incident.
void add_refusals(std::vector<admin::Alarm>& to, const session::Counters& broker, const relay::TapCounters& tap) {
  const auto refused = [&](const char* about, uint64_t count, const char* because) {
    if (count > 0) add(to, "mqtt_publish_refused", about, std::string("refused, because ") + because, count);
  };
  refused("routes", tap.refused - tap.shed, "a spool was full, its disk failed, or they were too large for a route");
  refused("sessions", broker.limit_disk_full.get(), "the disk, or the spool for another node, was full");
  refused("memory", broker.limit_memory.get(), "the broker was short of memory");
  refused("delayed", broker.limit_delayed.get(), "too many delayed messages were waiting");
}

/// MQTT 3 has no negative acknowledgement, so only the operator can learn that a device publishes in vain.
void add_denials(std::vector<admin::Alarm>& to, const broker::ClientLog::Dropped& dropped, Instant now) {
  if (dropped.count == 0 || now - dropped.at > kDeniedFor) return;
  add(to, "mqtt_publish_denied", "mqtt",
      "access rules have dropped " + counted(dropped.count, "message") + " of MQTT 3 clients, lately of " +
          printable(dropped.client_id) + " at " + dropped.address + " to " + printable(dropped.topic));
}

/// A default limit refuses newcomers where the user's own limit would delete messages. It does not end by itself.
void add_default_limits(std::vector<admin::Alarm>& to, const session::Counters& broker,
                        const settings::BrokerLimits& set) {
  const uint64_t sessions =
      broker.limit_sessions.get() + broker.limit_sessions_per_user.get() + broker.limit_sessions_per_address.get();
  if (sessions > 0 && set.sessions_max == limits::kMqttSessionsMax)
    add(to, "mqtt_connect_refused", "sessions", "refused, because a limit of sessions was reached", sessions);
  const uint64_t retained = broker.dropped_retained_full.get() + broker.limit_retained_per_user.get();
  if (retained > 0 && set.retained_max == limits::kRetainedMessagesMax)
    add(to, "mqtt_publish_refused", "retained",
        "refused by the full store of retained messages; raise broker.retained_max, or run posthouse retained remove",
        retained);
}

/// Without a valid certificate no peer and no MQTT client with TLS can connect.
void add_expiring(std::vector<admin::Alarm>& to, const MachineFacts::Expiring& one, WallTime now) {
  const std::string when = std::string(one.at <= now ? "expired" : "expires") + " at " + admin::rfc3339(one.at);
  if (one.revocation_list)
    add(to, one.at <= now ? "revocation_list_expired" : "revocation_list_expires", one.file,
        when +
            ", and from then on no certificate of its authority can connect; install a new list and reload the node");
  else
    add(to, "certificate_expires", one.file, when + "; issue a new certificate and reload the node");
}

/// A wrong clock shows as invalid certificates, so their alarms name it, and its own alarm then has no delay. The
/// errors of TLS reach the alarms of upstreams only as text.
void add_clock_alarm(std::vector<admin::Alarm>& to, WallTime now, bool overdue) {
  const std::string shows = "the clock is not synchronized and shows " + admin::rfc3339(now).substr(0, 10);
  for (admin::Alarm& alarm : to) {
    if (!alarm.text.contains("certificate") ||
        !(alarm.text.contains("expired") || alarm.text.contains("not valid yet")))
      continue;
    alarm.text += "; check the date first: " + shows;
    overdue = true;
  }
  if (overdue)
    add(to, "clock_unsynchronized", "clock",
        shows + "; check the network and the time servers, or run `posthouse system set-time`");
}

/// Returns the reason why the lag of a consumer endangers its events, or its senders; empty if it does not.
std::string danger_of(const chunk::Lag& lag, const settings::Files& files, std::string_view category, WallTime now,
                      uint64_t free_bytes) {
  if (files.consumer_lag_max && lag.bytes > files.consumer_lag_max->value / 2)
    return "retention keeps at most " + admin::human_bytes(files.consumer_lag_max->value);
  if (lag.bytes > free_bytes / 2) return "only " + admin::human_bytes(free_bytes) + " of the disk are free";
  if (files.consumer_lag_max) return {};
  const settings::Category& own = settings::options_of(files, category);
  const auto exceeds = [&lag](const std::optional<Bytes>& limit) { return limit && lag.bytes > limit->value; };
  const std::optional<Duration> age = own.retain_age ? own.retain_age : files.retain_age;
  if (exceeds(own.retain_size) || exceeds(files.retain_size))
    return "those beyond retain_size stay only until the disk is nearly full";
  if (age && lag.since && now - *lag.since > *age)
    return "those beyond retain_age stay only until the disk is nearly full";
  return {};
}

void add_consumer_alarms(std::vector<admin::Alarm>& to, const chunk::Consumers& consumers, const settings::Files& files,
                         WallTime now, port::Files& disk) {
  if (consumers.all().empty()) return;
  const auto space = disk.space(files.dir);
  for (const auto& [category, named] : consumers.all())
    for (const auto& [name, consumer] : named) {
      const std::string danger = danger_of(consumer.lag, files, category, now, space ? space->available : UINT64_MAX);
      if (!danger.empty())
        add(to, "consumer_lagging", ("consumer " + name).append(" of ").append(category),
            admin::human_bytes(consumer.lag.bytes) + " are not confirmed; " + danger);
    }
}

/// Adds the consumer with the oldest unconfirmed chunk to the alarms of that disk. Small chunks can use up its inodes
/// long before their bytes raise `consumer_lagging`.
void name_slowest_consumer(std::vector<admin::Alarm>& alarms, const std::string& disk,
                           const chunk::Consumers& consumers) {
  WallTime oldest = WallTime::max();
  std::string hint;
  for (const auto& [category, named] : consumers.all())
    for (const auto& [name, consumer] : named)
      if (consumer.lag.since && *consumer.lag.since < oldest) {
        oldest = *consumer.lag.since;
        hint = ("; retention spares the unconfirmed chunks of consumer " + name)
                   .append(" of ")
                   .append(category)
                   .append(": run it, or remove it with `posthouse events forget`");
      }
  for (admin::Alarm& alarm : alarms)
    if ((alarm.code == "disk_full" || alarm.code == "disk_filling") && alarm.about == disk) alarm.text += hint;
}

/// Adds to the alarms of that disk that finalizing the upgrade would make room.
void name_waiting_deletions(std::vector<admin::Alarm>& alarms, const std::string& disk, const chunk::FilesSink& sink) {
  for (admin::Alarm& alarm : alarms)
    if ((alarm.code == "disk_full" || alarm.code == "disk_filling") && alarm.about == disk &&
        !sink.reserve_preview().categories.empty())
      alarm.text +=
          "; retention makes room once the upgrade is finalized: `posthouse upgrade finalize --dry-run` shows what it "
          "deletes";
}

}  // namespace

std::optional<std::vector<admin::Alarm>> AlarmRules::check(const MachineFacts& facts) {
  if (assembly_.events().changing() && !assembly_.events().waits_for_disk()) return std::nullopt;
  return conditions(facts);
}

std::vector<admin::Alarm> AlarmRules::conditions(const MachineFacts& facts) {
  std::vector<admin::Alarm> to;
  add_store_alarms(facts, to);
  add_disk_forecasts(to);
  if (shares_) add_share_alarms(to, *shares_);
  add_spool_alarms(to);
  if (const auto& receiver = assembly_.settings()->receiver; receiver && !receiver->dir.empty()) {
    const chunk::Consumers& consumers = assembly_.storage().consumers();
    add_consumer_alarms(to, consumers, *receiver, loop_.wall_now(), files_);
    const chunk::FilesSink* const sink = assembly_.events().files();
    const bool upgraded =
        sink && !level_has(assembly_.storage().data_level(), ReleaseFeature::retention_of_unconfirmed);
    if (const commit::DiskReserve* const reserve = assembly_.events().targets().files_reserve()) {
      name_slowest_consumer(to, reserve->directory(), consumers);
      if (upgraded) name_waiting_deletions(to, reserve->directory(), *sink);
    }
  }
  add_protocol_alarms(to);
  add_route_alarms(to);
  add_broker_alarms(facts, to);
  add_command_alarm(to);
  if (const auto view = assembly_.cluster()) cluster_alarms_.add(*view, loop_.now(), loop_.wall_now(), to);
  add_descriptor_alarm(facts, to);
  if (const table::TableStore& store = assembly_.storage().tables();
      store.shared() && !store.current() && loop_.now() - started_ > table::kCurrentFor)
    add(to, "no_quorum", "cluster",
        "users, rules and the configuration cannot be changed and may be out of date; a majority of the cores must run "
        "and be reachable (" +
            store.trouble() + ")");
  add_machine_alarms(facts, to);
  for (const MachineFacts::Expiring& one : facts.expiring) add_expiring(to, one, loop_.wall_now());
  if (const auto trouble = assembly_.access().key_set_trouble(); !trouble.empty())
    add(to, "jwks_unreachable", "broker.jwt", trouble + "; tokens are checked with the last keys that were read");
  if (facts.appliance && !facts.appliance->clock_synchronized)
    add_clock_alarm(to, loop_.wall_now(), !facts.appliance->clock_set && loop_.now() - started_ > kClockPatience);
  return to;
}

void AlarmRules::add_machine_alarms(const MachineFacts& facts, std::vector<admin::Alarm>& to) const {
  const settings::Settings& used = *assembly_.settings();
  // The appliance encrypts the data partition only when it makes it.
  const bool encrypts = used.system && used.system->encrypt != settings::DiskEncryption::none;
  if (encrypts && facts.appliance && !facts.appliance->data_encrypted)
    add(to, "data_not_encrypted", used.node.data_dir,
        "system.encrypt is set, but the data partition was made without encryption. `posthouse reset all` deletes all "
        "data and makes a new one; it needs a TPM 2.0 and an image that was built with --secure-boot");
  to.insert(to.end(), facts.of_configuration.begin(), facts.of_configuration.end());
  if (!facts.reload_error.empty())
    add(to, "configuration_not_applied", "configuration",
        facts.reload_error + "; the settings that were not applied keep their previous values");
  if (!facts.appliance) return;
  for (const auto& [name, text] : facts.appliance->uplink_faults) add(to, "uplink_down", "interface " + name, text);
  if (!facts.appliance->failed_update.empty())
    add(to, "update_failed", "version " + facts.appliance->failed_update,
        "this version failed its health check, and the previous one runs again; posthouse image list shows both");
}

void AlarmRules::add_store_alarms(const MachineFacts& facts, std::vector<admin::Alarm>& to) const {
  const auto no_space = [&facts](const Error& e) {
    return e.code == facts.store_full || e.code == port::file_errors::no_space;
  };
  // The commit, the received files and the reserve notice a full disk in turns. One subject makes that one alarm.
  const auto add_full = [&](const std::string& error) {
    const settings::Settings& used = *assembly_.settings();
    const bool of_chunks = used.receiver && !used.receiver->dir.empty() && error.contains(used.receiver->dir);
    const commit::DiskReserve* const reserve = of_chunks ? assembly_.events().targets().files_reserve() : nullptr;
    add(to, "disk_full", reserve ? reserve->directory() : used.node.data_dir, error);
  };
  for (const relay::Condition& f : facts.store_findings) add(to, f.code, f.about, f.text);
  const std::optional<Error>& store = facts.store_trouble;
  if (store) add(to, no_space(*store) ? "disk_full" : "store_write_failed", "store", store->to_string());
  const commit::Committer& committer = assembly_.storage().committer();
  // A group that waits for its store write reports the same fault once more.
  const bool told =
      std::ranges::any_of(assembly_.storage().reserves(), [](const auto& f) { return !f.second->room(); });
  // A refusal by a reserve has no error of the system. The reserve reports it, for as long as it lasts.
  const auto of_reserve = [&](const Error& e) { return no_space(e) && (told || e.os_error == 0); };
  if (const auto& trouble = committer.trouble(); trouble && !store && !of_reserve(*trouble))
    no_space(*trouble) ? add_full(trouble->to_string()) : add(to, "group_commit_failed", "files", trouble->to_string());
  if (uint64_t n = assembly_.access().store().unreadable())
    add(to, "access_records_unreadable", "store",
        "users, rules and bans that are unreadable and do not count: " + std::to_string(n));
  for (const auto& [device, reserve] : assembly_.storage().reserves())
    if (!reserve->room()) add(to, "disk_full", reserve->directory(), *reserve->shortage());
  if (assembly_.storage().dead_letters().waiting())
    add(to, "dead_letters_wait", assembly_.settings()->node.data_dir + "/dead-letters",
        "the disk has no room for more dead letters, and their sources wait; drop some (posthouse dead-letter) "
        "or free space: they leave twice node.disk_reserve to events");
  for (const auto& [route, letters] : assembly_.storage().dead_letters().letters())
    if (letters > 0)
      add(to, "dead_letters", "route " + route,
          "a target has refused events: " + counted(letters, "dead letter") +
              "; `posthouse dead-letter list` shows the reasons, and `retry` or `drop` ends this alarm");
  chunk::FilesSink* files = assembly_.events().files();
  if (!files) return;
  constexpr size_t kBlockedShown = 20;
  auto blocked = files->blocked_categories();
  for (size_t i = 0; i < std::min(blocked.size(), kBlockedShown); ++i)
    add(to, blocked[i].code, blocked[i].path,
        blocked[i].text +
            (i + 1 == kBlockedShown ? "; " + std::to_string(blocked.size() - i - 1) + " more are not listed" : ""));
  if (std::string why = files->stats().alarm; !why.empty() && !committer.trouble() && !told)
    why.contains(port::file_errors::no_space.name()) ? add_full(why)
                                                     : add(to, "files_not_written", "receiver.dir", why);
}

void AlarmRules::add_disk_forecasts(std::vector<admin::Alarm>& to) {
  const auto& receiver = assembly_.settings()->receiver;
  const chunk::FilesSink* const sink = assembly_.events().files();
  const bool limited = sink && receiver && receiver->retain_size;
  const commit::DiskReserve* const of_chunks = limited ? assembly_.events().targets().files_reserve() : nullptr;
  for (const auto& [device, reserve] : assembly_.storage().reserves()) {
    std::optional<port::DiskSpace> space = reserve->usable();
    if (!space) continue;
    if (reserve.get() == of_chunks) {  // growth that retention will end is no reason for an alarm
      const chunk::Usage removable = sink->removable();
      const uint64_t to_come = receiver->retain_size->value - std::min(receiver->retain_size->value, removable.bytes);
      if (to_come < space->available) space->available -= to_come;
      const bool frees_inodes = level_has(assembly_.storage().data_level(), ReleaseFeature::retention_for_inodes);
      // usable() leaves out one reserve, so the alarm comes one reserve before retention deletes for inodes.
      if (frees_inodes && removable.chunks > 0 &&
          space->inodes_available < chunk::kInodeReserves * commit::DiskReserve::inodes_of(*space) && reserve->room())
        add(to, "disk_filling", "receiver.dir",
            "inodes run short, so retention deletes the oldest chunks before receiver.retain_size is reached");
      if (frees_inodes) space->inodes_available += removable.chunks;
    }
    commit::DiskForecast &blocks = block_forecasts_[device], &inodes = inode_forecasts_[device];
    blocks.sample(loop_.now(), space->available);
    inodes.sample(loop_.now(), space->inodes_available);
    const Duration left =
        std::min(blocks.time_left().value_or(Duration::max()), inodes.time_left().value_or(Duration::max()));
    if (left == Duration::max() || !reserve->room()) continue;
    const auto hours = static_cast<uint64_t>(left / 1h) + 1;
    add(to, "disk_filling", reserve->directory(),
        std::string("at the present rate, the free ") + (left == blocks.time_left() ? "space is" : "inodes are") +
            " used up within " + (hours > 48 ? counted((hours + 23) / 24, "day") : counted(hours, "hour")));
  }
}

/// Accepting paused within the last kDryFor: new clients may have to wait, or are refused.
void AlarmRules::add_descriptor_alarm(const MachineFacts& facts, std::vector<admin::Alarm>& to) {
  const uint64_t pauses = facts.accept_pauses;
  if (pauses != accept_pauses_seen_) accept_paused_at_ = loop_.now();
  accept_pauses_seen_ = pauses;
  if (pauses == 0 || loop_.now() - accept_paused_at_ > kDryFor) return;
  add(to, "descriptors_exhausted", "listeners",
      "accepting pauses: this process may have " + std::to_string(facts.descriptor_limit) +
          " files and sockets open, some of which are kept for its own use; raise its limit (LimitNOFILE)");
}

void AlarmRules::add_command_alarm(std::vector<admin::Alarm>& to) {
  const uint64_t denied = assembly_.broker() ? assembly_.broker()->broker().stats().commands_denied.get() : 0;
  if (denied != commands_denied_seen_) command_denied_at_ = loop_.now();
  commands_denied_seen_ = denied;
  if (denied == 0 || loop_.now() - command_denied_at_ > kDeniedFor) return;
  add(to, "commands_denied", "mqtt",
      "gateways did not get " + counted(denied, "message") +
          " of other peers, which have no receiver.peer.send_commands for the topic; command_denied in the log names "
          "sender, gateway and topic");
}

void AlarmRules::add_broker_alarms(const MachineFacts& facts, std::vector<admin::Alarm>& to) const {
  const BrokerPlane* broker = assembly_.broker();
  if (!broker) return;
  const session::Counters counted_so_far = assembly_.broker()->broker().stats();
  add_refusals(to, counted_so_far, assembly_.events().tap()->counters());
  add_default_limits(to, counted_so_far, assembly_.settings()->broker);
  add_denials(to, assembly_.broker()->broker().client_log().dropped(), loop_.now());
  if (facts.rebalancer && facts.rebalancer->is_donor() && facts.rebalancer->order()->evacuation)
    add(to, "node_evacuating", "mqtt", "the node sends its clients to other nodes until posthouse rebalance stop");
  if (const auto imbalance = facts.rebalancer ? facts.rebalancer->imbalance() : std::nullopt)
    add(to, "cluster_imbalanced", "mqtt",
        "the node has " + counted(imbalance->connections, "connection") + ", and the mean is " +
            std::to_string(imbalance->mean) + "; run posthouse rebalance start, or set cluster.rebalance = \"auto\"");
  if (const auto& limit = broker->overload(); limit.resident_max != 0 && limit.resident_bytes() > limit.short_above())
    add(to, "memory_short", "mqtt",
        "the process uses more than 3/4 of " + std::to_string(limit.resident_max >> 20) +
            " MiB, so clients and messages are refused; raise broker.overload_protection.memory_max, or remove "
            "sessions or retained messages");
  if (assembly_.broker()->broker().budgets().disk().free() == 0)
    add(to, "disk_full", "mqtt",
        "messages that sessions would store are refused until more than twice node.disk_reserve is free; posthouse "
        "clients remove deletes sessions with their messages");
}

void AlarmRules::add_spool_alarms(std::vector<admin::Alarm>& to) const {
  const RouteQueues& queues = assembly_.events().queues();
  const auto add_faults = [&](const spool::SegmentLog& log) {
    const std::string about = "spool " + log.name();
    add_unreadable(to, log, about);
    if (uint64_t n = log.stats().unrepaired)
      add(to, "records_quarantined", about,
          "found " + counted(n, "damaged record") + "; posthouse spool repair sets them aside and ends this alarm");
  };
  for (const RouteQueue& queue : queues.routes()) {
    if (!queue.log) continue;
    add_faults(*queue.log);
    if (queue.full()) add(to, "spool_full", "spool " + queue.log->name(), "intake of this route is stopped");
  }
  for (const spool::ParkingSource* source : queues.sources())
    for (const auto& parked : source->queues().all())
      if (parked.log) add_faults(*parked.log);
  for (const auto* logs : {&queues.retries(), &queues.received()})
    for (const RetryQueue& q : *logs) add_unreadable(to, *q.log, "spool " + q.log->name());
  for (const RouteQueue& moved : queues.moved()) add_unreadable(to, *moved.log, "spool " + moved.log->name());
  const Receiver* receiver = assembly_.events().receiver();
  if (receiver && receiver->link_input()) add_unreadable(to, receiver->link_input()->staging().log(), "staged batches");
  const mirror::Status copies = assembly_.events().copies();
  for (const auto& [about, text] : copies.missing)
    add(to, "spool_copy_missing", about, "its events are only on this node's disk: " + text);
  for (const auto& [about, text] : copies.stranded)
    add(to, "spool_copy_stranded", about,
        "this node has the events of the failed node, but cannot deliver them: " + text);
  for (const spool::Orphan& o : queues.orphans()) add(to, "spool_orphaned", about_orphan(o), text_of(o));
  agent::Agent* agent = assembly_.events().agent();
  if (agent)
    for (agent::AgentAlarm& a : agent->alarms()) add(to, a.code, std::move(a.about), std::move(a.text), a.count);
  std::map<std::string, uint64_t> bounds;
  for (const settings::Route& r : assembly_.events().settings().routes)
    if (r.spool.size_max) bounds[r.name] = r.spool.size_max->value;
  if (!agent || bounds.empty()) return;
  for (const port::EventSource* s : agent->sources()) {
    auto bound = bounds.find(s->route());
    if (bound == bounds.end()) continue;
    const port::TargetCounters c = s->counters();
    if (c.queued_bytes + c.unread_bytes >= bound->second)
      add(to, "spool_full", "files of " + s->route() + " for " + s->target(),
          std::to_string(c.queued_bytes + c.unread_bytes) +
              " bytes wait in their files, which stay; other targets go on");
  }
}

void AlarmRules::add_protocol_alarms(std::vector<admin::Alarm>& to) const {
  relay::Conditions conditions;
  if (const Receiver* receiver = assembly_.events().receiver())
    for (const auto& input : receiver->inputs()) input->add_conditions(conditions);
  const Targets& targets = assembly_.events().targets();
  for (const relay::UpstreamOutput* upstream : targets.upstreams()) {
    const relay::UpstreamStatus s = upstream->status();
    if (s.unreachable())
      add(to, "upstream_unreachable", "upstream " + s.name,
          "no receiver reachable (" + reasons_of(s) + ")" + targets.failure_note(s.name));
    const size_t first = conditions.size();
    upstream->add_conditions(s, conditions);
    for (relay::Condition& c : std::span(conditions).subspan(first))
      if (c.code == std::string_view("receiver_unreachable"))
        c.text += targets.failure_note(s.name, std::string_view(c.about).substr(c.about.rfind(' ') + 1));
  }
  if (tally::PathAudit* const audit = assembly_.events().audit()) audit->auditor().add_conditions(conditions);
  for (relay::Condition& c : conditions) add(to, c.code, std::move(c.about), std::move(c.text), c.count);
  if (const auto kept = assembly_.events().seen().short_memory())
    add(to, "seen_forgotten_early", "event identities",
        std::to_string(assembly_.events().seen().ended_early()) +
            " times there were more events than can be told apart for seven days; one "
            "that comes by a second way more than " +
            std::to_string(*kept / 1h) + " hours after the first is delivered twice");
}

void AlarmRules::add_route_alarms(std::vector<admin::Alarm>& to) const {
  const auto known = [&to](const std::string& target) {
    return std::ranges::any_of(
        to, [&](const admin::Alarm& a) { return a.code == "upstream_unreachable" && a.about == "upstream " + target; });
  };
  for (const auto& [route, target, lasting] : routes_.stalled(kPausedAfter)) {
    if (known(target)) continue;
    const std::string cause = cause_of_stall(assembly_.events(), target);
    if (cause.empty() && lasting < kStalledAfter) continue;
    add(to, "route_stalled", ("route " + route).append(" to ").append(target),
        "events wait, and none was delivered for " +
            (lasting < 1min ? std::to_string(lasting / 1s) + " s" : std::to_string(lasting / 1min) + " min") +
            (cause.empty() ? "" : ": " + cause));
  }
}

}  // namespace ph::node
