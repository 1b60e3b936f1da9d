// Alarms of the node: collected from every part once a second, and for each status document.
#include <algorithm>
#include <set>

#include "base/counted.h"
#include "base/json_text.h"
#include "base/printable.h"
#include "daemon/daemon.h"
#include "io/clock.h"
#include "io/config_file.h"
#include "io/descriptor_limit.h"
#include "io/encryption.h"
#include "io/tls/tls.h"
#include "service/admin/access_api.h"
#include "service/admin/alarms_api.h"

namespace ph {
namespace {

constexpr Duration kAlarmInterval = 1s;
constexpr Duration kDryFor = 10s;
constexpr Duration kStalledAfter = 1min;
constexpr Duration kPausedAfter = 10s;  // if the cause is known
constexpr Duration kClockPatience = 5min;

bool no_space(const Error& e) {
  return e.code == io::store_errors::no_space || e.code == port::file_errors::no_space;
}

std::string_view code_or_full(const Error& e, std::string_view otherwise) {
  return no_space(e) ? "disk_full" : otherwise;
}

void add(std::vector<admin::Alarm>& to, std::string_view code, std::string about, std::string text) {
  to.push_back({std::string(code), std::move(about), std::move(text), {}});
}

void add_unreadable(std::vector<admin::Alarm>& to, const spool::SegmentLog& log, const std::string& about) {
  const spool::SpoolStats stats = log.stats();
  if (stats.unreadable == 0) return;
  add(to, "spool_unreadable", about,
      counted(stats.unreadable, "segment") +
          " cannot be read; the events wait until the disk answers: " + stats.read_error);
}

/// Returns why receivers accept no events: "dc1:3706: connection refused; paused: quota exceeded at dc2".
std::string reasons(const relay::UpstreamStatus& upstream) {
  std::vector<std::string> parts;
  for (size_t i = 0; i < upstream.receivers.size(); ++i) {
    const link::ReceiverStatus& r = upstream.receivers[i];
    const bool ready = r.state == link::ReceiverState::ready;
    if (ready && r.pause_reason.empty()) continue;
    std::string part = ready ? admin::pause_text(r.pause_reason, upstream.peers[i])
                             : r.address + ": " + (r.last_error.empty() ? "not connected" : r.last_error);
    // Several connections to an address have one cause.
    if (std::ranges::find(parts, part) == parts.end()) parts.push_back(std::move(part));
  }
  std::string out;
  for (const std::string& part : parts) out += (out.empty() ? "" : "; ") + part;
  return out;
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

/// Without a valid certificate no peer and no MQTT client with TLS can connect.
void add_tls_alarms(std::vector<admin::Alarm>& to, const TlsContexts& contexts, WallTime now) {
  std::set<std::string> files;
  const auto when = [&](WallTime at) {
    return std::string(at <= now ? "expired" : "expires") + " at " + admin::rfc3339(at);
  };
  for (const auto& [use, tls] : contexts) {
    if (use.by != TlsUse::By::links && use.by != TlsUse::By::listeners) continue;
    const auto expires = tls->expires();
    if (expires && *expires <= now + io::kExpiryNotice && files.insert(tls->options().certificate_file).second)
      add(to, "certificate_expires", tls->options().certificate_file,
          when(*expires) + "; issue a new certificate and reload the node");
    for (const io::ExpiringList& list : tls->expiring_lists(now))
      if (files.insert(list.file).second)
        add(to, list.at <= now ? "revocation_list_expired" : "revocation_list_expires", list.file,
            when(list.at) +
                ", and from then on no certificate of its authority can connect; install a new list and reload the "
                "node");
  }
}

/// The appliance encrypts the data partition only when it makes it.
void add_encryption_alarm(std::vector<admin::Alarm>& to, const settings::Settings& settings) {
  const bool required = settings.system && settings.system->encrypt != settings::DiskEncryption::none;
  if (!required || !io::is_appliance() || io::is_encrypted(settings.node.data_dir)) return;
  add(to, "data_not_encrypted", settings.node.data_dir,
      "system.encrypt is set, but the data partition was made without encryption. `posthouse reset all` deletes all "
      "data and makes a new one; it needs a TPM 2.0 and an image that was built with --secure-boot");
}

}  // namespace

void Daemon::update_alarms() {
  // The paths of events are incomplete for a moment, which is no reason to raise or clear an alarm.
  if (assembly_->events().changing() && !assembly_->events().waits_for_disk()) return;
  std::vector<admin::Alarm> wrong;
  add_store_alarms(wrong);
  add_spool_alarms(wrong);
  add_link_alarms(wrong);
  add_route_alarms(wrong);
  add_broker_alarms(wrong);
  if (const auto view = assembly_->cluster()) cluster_alarms_.add(*view, loop_.now(), loop_.wall_now(), wrong);
  add_descriptor_alarm(wrong);
  if (const table::TableStore& store = assembly_->storage().tables();
      store.shared() && !store.current() && loop_.now() - started_ > table::kCurrentFor)
    wrong.push_back({"no_quorum", "cluster",
                     "users, rules and the configuration cannot be changed and may be out of date; a majority of the "
                     "cores must run and be reachable (" +
                         store.trouble() + ")"});
  add_encryption_alarm(wrong, *settings_);
  add_machine_alarms(wrong);
  add_tls_alarms(wrong, tls_, loop_.wall_now());
  if (const auto trouble = assembly_->access().key_set_trouble(); !trouble.empty())
    add(wrong, "jwks_unreachable", "broker.jwt", trouble + "; tokens are checked with the last keys that were read");
  alarms_.update(std::move(wrong), loop_.wall_now());
}

/// Publishes a change below $SYS/, as EMQX does. The broker does not keep the message.
void Daemon::publish_alarm(const admin::Alarm& alarm) const {
  const node::BrokerPlane* const broker = assembly_->broker();
  if (!broker || stopping_ || settings_->broker.sys_interval == Duration::zero()) return;
  port::Message message;
  message.topic = admin::topic_of(alarm, settings_->node.name);
  message.payload = Slice(admin::to_json(alarm));
  broker->sink().publish(std::move(message), [](const Result<>&) {});
}

void Daemon::add_machine_alarms(std::vector<admin::Alarm>& to) const {
  if (add_config_alarms_) add_config_alarms_(to);
  if (!reloads_.error.empty())
    add(to, "configuration_not_applied", "configuration",
        reloads_.error + "; the settings that were not applied keep their previous values");
  if (!io::is_appliance()) return;  // other systems have their own administration
  if (loop_.now() - started_ > kClockPatience && !io::clock_synchronized())
    add(to, "clock_unsynchronized", "clock", "no time server was reached; check the network and the time servers");
  if (!failed_update_.empty())
    add(to, "update_failed", "version " + failed_update_,
        "this version failed its health check, and the previous one runs again; posthouse image list shows both");
}

void Daemon::watch_alarms() {
  if (const settings::Cluster& cluster = settings_->cluster; rebalancer_ && !stopping_)
    rebalancer_->watch({cluster.imbalance_after, cluster.imbalance_connections_min,
                        cluster.rebalance == settings::Rebalance::automatic});
  update_alarms();
  alarm_history_->save(loop_.now());
  if (node_api_) node_api_->sample();
  alarm_timer_->start(kAlarmInterval, [this] { watch_alarms(); });
}

void Daemon::add_store_alarms(std::vector<admin::Alarm>& to) const {
  for (const io::StoreFinding& f : store_->findings()) add(to, f.code, "store", f.detail);
  auto store = store_->trouble();
  if (store) add(to, code_or_full(*store, "store_write_failed"), "store", store->to_string());
  const commit::Committer& committer = assembly_->storage().committer();
  // A group that waits for its store write reports the same fault once more.
  const bool told =
      std::ranges::any_of(assembly_->storage().reserves(), [](const auto& f) { return !f.second->room(); });
  if (committer.trouble() && !store && !(told && no_space(*committer.trouble())))
    add(to, code_or_full(*committer.trouble(), "group_commit_failed"), "files", committer.trouble()->to_string());
  if (uint64_t n = assembly_->access().store().unreadable())
    add(to, "access_records_unreadable", "store",
        "users, rules and bans that are unreadable and do not count: " + std::to_string(n));
  for (const auto& [device, reserve] : assembly_->storage().reserves())
    if (!reserve->room()) add(to, "disk_full", reserve->directory(), *reserve->shortage());
  if (assembly_->storage().dead_letters().waiting())
    add(to, "dead_letters_wait", settings_->node.data_dir + "/dead-letters",
        "the disk has no room for more dead letters, and their sources wait; drop some (posthouse dead-letter) "
        "or "
        "free space: they leave twice node.disk_reserve to events");
  for (const auto& [route, letters] : assembly_->storage().dead_letters().recent_letters())
    add(to, "dead_letters", "route " + route,
        "a target has refused events: " + counted(letters, "dead letter") +
            "; `posthouse dead-letter list` shows the reasons, and `retry` or `drop` ends this alarm");
  if (const uint64_t letters = assembly_->storage().dead_letters().deleted())
    add(to, "dead_letters_deleted", settings_->node.data_dir + "/dead-letters",
        counted(letters, "dead letter") +
            " deleted since the start, because a route keeps 65 files of 16 MiB; posthouse spool "
            "dead-letter retries or drops the others");
  chunk::FilesSink* files = assembly_->events().files();
  if (!files) return;
  constexpr size_t kBlockedShown = 20;
  auto blocked = files->blocked_categories();
  for (size_t i = 0; i < std::min(blocked.size(), kBlockedShown); ++i)
    add(to, blocked[i].code, blocked[i].path,
        blocked[i].text +
            (i + 1 == kBlockedShown ? "; " + std::to_string(blocked.size() - i - 1) + " more are not listed" : ""));
  if (std::string why = files->stats().alarm; !why.empty() && !committer.trouble() && !told)
    add(to, why.find(port::file_errors::no_space.name()) == why.npos ? "files_not_written" : "disk_full",
        "receiver.dir", why);
}

/// Accepting paused within the last kDryFor: new clients may have to wait, or are refused.
void Daemon::add_descriptor_alarm(std::vector<admin::Alarm>& to) {
  uint64_t pauses = loop_.counters().accept_pauses.get();
  for (const auto& loop : worker_loops_) pauses += loop->counters().accept_pauses.get();
  if (pauses != accept_pauses_seen_) accept_paused_at_ = loop_.now();
  accept_pauses_seen_ = pauses;
  if (pauses == 0 || loop_.now() - accept_paused_at_ > kDryFor) return;
  add(to, "descriptors_exhausted", "listeners",
      "accepting pauses: this process may have " + std::to_string(io::descriptor_limit()) +
          " files and sockets open, some of which are kept for its own use; raise its limit (LimitNOFILE)");
}

void Daemon::add_broker_alarms(std::vector<admin::Alarm>& to) const {
  const node::BrokerPlane* broker = assembly_->broker();
  if (!broker) return;
  if (rebalancer_ && rebalancer_->is_donor() && rebalancer_->order()->evacuation)
    add(to, "node_evacuating", "mqtt", "the node sends its clients to other nodes until posthouse rebalance stop");
  if (const auto imbalance = rebalancer_ ? rebalancer_->imbalance() : std::nullopt)
    add(to, "cluster_imbalanced", "mqtt",
        "the node has " + counted(imbalance->connections, "connection") + ", and the mean is " +
            std::to_string(imbalance->mean) + "; run posthouse rebalance start, or set cluster.rebalance = \"auto\"");
  if (const uint64_t records = broker->journal().stats().damaged_records)
    add(to, "mqtt_records_damaged", "broker", counted(records, "record") + " of sessions could not be read");
  if (const auto& limit = broker->overload(); limit.resident_max != 0 && limit.resident_bytes() > limit.short_above())
    add(to, "memory_short", "mqtt",
        "the process uses more than 3/4 of " + std::to_string(limit.resident_max >> 20) +
            " MiB, so clients and messages are refused; raise broker.overload_protection.memory_max, or remove "
            "sessions or retained messages");
  if (assembly_->broker()->broker().budgets().disk().free() == 0)
    add(to, "disk_full", "mqtt",
        "messages that sessions would store are refused until more than twice node.disk_reserve is free; posthouse "
        "clients remove deletes sessions with their messages");
}

void Daemon::add_spool_alarms(std::vector<admin::Alarm>& to) const {
  const node::RouteQueues& queues = assembly_->events().queues();
  for (const node::RouteQueue& queue : queues.routes()) {
    if (!queue.log) continue;
    std::string about = "spool " + queue.log->name();
    add_unreadable(to, *queue.log, about);
    if (uint64_t n = queue.log->stats().unrepaired)
      add(to, "records_quarantined", about,
          "found " + counted(n, "damaged record") + "; posthouse spool repair sets them aside and ends this alarm");
    if (queue.full()) add(to, "spool_full", about, "intake of this route is stopped");
  }
  for (const auto* logs : {&queues.retries(), &queues.received()})
    for (const node::RetryQueue& q : *logs) add_unreadable(to, *q.log, "spool " + q.log->name());
  for (const node::RouteQueue& moved : queues.moved()) add_unreadable(to, *moved.log, "spool " + moved.log->name());
  const node::Receiver* receiver = assembly_->events().receiver();
  if (receiver && receiver->link_input()) add_unreadable(to, receiver->link_input()->staging().log(), "staged batches");
  const mirror::Status copies = assembly_->events().copies();
  for (const auto& [about, text] : copies.missing)
    add(to, "spool_copy_missing", about, "its events are only on this node's disk: " + text);
  for (const auto& [about, text] : copies.stranded)
    add(to, "spool_copy_stranded", about,
        "this node has the events of the failed node, but cannot deliver them: " + text);
  if (const uint64_t n = copies.counters.spool_copy_events_damaged)
    add(to, "spool_copy_damaged", "cluster",
        "a damaged copy has lost " + counted(n, "event") + " of a failed node. The next start ends this alarm");
  for (const spool::Orphan& o : queues.orphans()) add(to, "spool_orphaned", about_orphan(o), text_of(o));
  agent::Agent* agent = assembly_->events().agent();
  if (agent)
    for (agent::AgentAlarm& a : agent->alarms()) add(to, a.code, std::move(a.about), std::move(a.text));
  std::map<std::string, uint64_t> bounds;
  for (const settings::Route& r : assembly_->events().settings().routes)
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

void Daemon::add_link_alarms(std::vector<admin::Alarm>& to) const {
  relay::Conditions conditions;
  if (const node::Receiver* receiver = assembly_->events().receiver())
    for (const auto& input : receiver->inputs()) input->add_conditions(conditions);
  for (const relay::UpstreamOutput* upstream : assembly_->events().targets().upstreams()) {
    const relay::UpstreamStatus s = upstream->status();
    if (s.unreachable())
      add(to, "upstream_unreachable", "upstream " + s.name, "no receiver reachable (" + reasons(s) + ")");
    upstream->add_conditions(s, conditions);
  }
  for (relay::Condition& c : conditions) add(to, c.code, std::move(c.about), std::move(c.text));
  if (const auto kept = assembly_->events().seen().short_memory())
    add(to, "seen_forgotten_early", "event identities",
        std::to_string(assembly_->events().seen().ended_early()) +
            " times there were more events than can be told apart for seven days; one "
            "that comes by a second way more than " +
            std::to_string(*kept / 1h) + " hours after the first is delivered twice");
}

/// Returns why a target accepts no events, if the target knows it.
std::string Daemon::cause_of_stall(const std::string& target) const {
  for (const relay::UpstreamOutput* u : assembly_->events().targets().upstreams())
    if (const relay::UpstreamStatus s = u->status(); s.name == target) return reasons(s);
  chunk::FilesSink* files = assembly_->events().files();
  if (!files || target != "files") return {};
  if (std::string alarm = files->stats().alarm; !alarm.empty()) return alarm;
  const auto blocked = files->blocked_categories();
  return blocked.empty() ? std::string() : blocked.front().path + ": " + blocked.front().text;
}

void Daemon::add_route_alarms(std::vector<admin::Alarm>& to) const {
  const auto known = [&to](const std::string& target) {
    return std::ranges::any_of(
        to, [&](const admin::Alarm& a) { return a.code == "upstream_unreachable" && a.about == "upstream " + target; });
  };
  for (const auto& [row, watch] : watches_) {
    const Duration lasting = watch.stall.lasting();
    if (lasting < kPausedAfter || known(row.second)) continue;
    const std::string cause = cause_of_stall(row.second);
    if (cause.empty() && lasting < kStalledAfter) continue;
    add(to, "route_stalled", "route " + row.first + " to " + row.second,
        "events wait, and none was delivered for " +
            (lasting < 1min ? std::to_string(lasting / 1s) + " s" : std::to_string(lasting / 1min) + " min") +
            (cause.empty() ? "" : ": " + cause));
  }
}

}  // namespace ph
