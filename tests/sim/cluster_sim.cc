#include "sim/cluster_sim.h"

#include <algorithm>
#include <cstdlib>

#include <fmt/core.h>

#include "base/drop_reasons.h"
#include "node/assembly.h"
#include "service/broker/link_messages.h"
#include "service/cluster/hub.h"
#include "service/cluster/records.h"
#include "service/mirror/takeover.h"
#include "service/replica/replica_stream.h"
#include "sim/node.h"
#include "store/table/table_store.h"

namespace ph::sim {
namespace {

/// Prefixes of the broker's records that remain without sessions.
constexpr ByteView kLastingRecords[] = {"m/v", "m/n", "m/r/", "m/z/v", "m/z/j", "m/z/n/", "m/z/r/"};

constexpr Duration kRefusalsInterval = 100ms;
constexpr uint64_t kDiskReserve = 1024;

Nodes bit(size_t node) {
  return Nodes{1} << node;
}

template <class Struct>
std::string nonzero(const Struct& counters) {
  std::string text;
  for (const auto& metric : Struct::kMetrics)
    if (const uint64_t value = counters.*metric.member) text += fmt::format(" {}={}", metric.key, value);
  return text;
}

}  // namespace

ClusterSim::ClusterSim(uint64_t seed, const ClusterShape& shape)
    : shape_(shape),
      world_(seed),
      fabric_(world_),
      downtimes_(shape.nodes),
      history_{shape.absent_session,
               shape.waits_for_peers,
               shape.exact_counts,
               shape.clock_offset_max,
               shape.spool_bytes_max < ClusterShape().spool_bytes_max,
               bit(shape.nodes) - 1},
      refused_(shape.nodes) {
  history_.disk_bytes = shape.disk_bytes;
  for (size_t a = 0; a < shape_.nodes; ++a) {
    add_node(a);
    for (size_t b = 0; b < shape_.nodes; ++b)
      fabric_.way(host(a), host(b)) = {world_.between(50us, shape_.latency_max), shape_.latency_max / 4};
  }
  etcd_.on_change = std::bind_front(&ClusterSim::on_shard_row, this);
  if (watches_refusals_) watch_refusals();
  if (shape_.events) add_edge();
  heal();
}

ClusterSim::~ClusterSim() = default;

std::string ClusterSim::config(size_t node) const {
  const std::string limit =
      shape_.mqueue_messages_max == 0 ? "" : fmt::format(", mqueue_messages_max = {}", shape_.mqueue_messages_max);
  const std::string text = fmt::format(R"(
    node = {{ name = '{}', site = 'cluster', data_dir = '/data' }}
    broker = {{ workers = {}, inflight_max = {}{} }}
    listener = [{{ bind = '0.0.0.0:1883', allow_anonymous = true }}]
    cluster = {{ ack_policy = '{}', absent_session = '{}' }})",
                                       host(node), shape_.workers, shape_.inflight_max, limit,
                                       shape_.waits_for_peers ? "peer" : "local", shape_.absent_session);
  return !shape_.events ? text : text + R"(
    receiver = { link = '0.0.0.0:3706', insecure_plain = true, dir = '/events' }
    route = [{ name = 'tapped', topics = ['m/tapped'], to = ['files'] },
             { name = 'events', to = [{ mqtt = 'm/event' }] }])";
}

void ClusterSim::add_node(size_t node) {
  fabric_.alias(dns_name(node), host(node));
  NodeOptions options{.name = host(node), .config = config(node), .disk_stall_chance = 0};
  options.adjust = [this, node](settings::Settings& settings) {
    settings.node.disk_reserve.value = kDiskReserve;
    for (size_t i = 0; i < shape_.nodes; ++i) settings.cluster.peers.push_back(host(i));  // without [tls]
    if (shape_.spool_bytes_max < ClusterShape().spool_bytes_max)
      settings.cluster.spool_max = Bytes{shape_.spool_bytes_max};
    if (shape_.replicas > 0) settings.cluster.seeds = settings.cluster.peers;
    settings.cluster.replicas = shape_.replicas;
    settings.cluster.replicas_required = shape_.replicas_required;
    if (node >= shape_.nodes - shape_.replicants) settings.cluster.role = settings::ClusterRole::replicant;
  };
  if (shape_.versions.contains(node)) options.version = shape_.versions.at(node);
  if (shape_.replicas > 0) options.on_open = std::bind_front(&ClusterSim::join, this, node);
  options.before_crash = [this, node] {
    read_counters(node);
    refused_[node] = 0;
  };
  options.on_crash = [this, node](Crash) {
    faulty_ = true;
    history_.faults.begin(Faults::kProcess, bit(node), world_.now());
    log_.emplace(world_.now(), "fault: " + host(node) + " is dead");
    world_.after(downtimes_[node], nullptr, [this, node] { start(node); });
  };
  nodes_.push_back(std::make_unique<Node>(world_, fabric_, std::move(options)));
  nodes_.back()->set_wall_offset(world_.between(-shape_.clock_offset_max, shape_.clock_offset_max));
  if (shape_.disk_bytes != UINT64_MAX) limit_disk(node);
}

/// Counts the store for the disk's space. The node measures that space often, so this also finds when it is scarce.
void ClusterSim::limit_disk(size_t node) {
  test::MemoryFiles& files = nodes_[node]->files();
  files.capacity = shape_.disk_bytes;
  files.other_bytes = [this, &store = nodes_[node]->store(), writes = UINT64_MAX, bytes = uint64_t{0}]() mutable {
    if (std::exchange(writes, store.writes) != store.writes) bytes = store.bytes();
    if (history_.reaches_budget(bytes)) history_.at_budget.push_back(world_.now());
    return bytes;
  };
}

void ClusterSim::start(size_t node) {
  if (nodes_[node]->up()) return;
  log_.emplace(world_.now(), host(node) + " starts");
  if (removed_ == node) set_member(node, true);
  history_.faults.end(Faults::kProcess, bit(node), world_.now());
  nodes_[node]->start();
}

/// Records replicas, failovers and stand-ins when etcd commits them.
void ClusterSim::on_shard_row(const port::TableChange& change) {
  if (!change.key.starts_with(replica::keys::kShards)) return;
  Faults& faults = history_.faults;
  const Instant now = world_.now();
  faults.end(Faults::kStandIn, kAllNodes, now, change.key);
  if (!change.value) return (void)log_.emplace(now, "row " + change.key + " ends");
  const replica::ShardRow row = peer::unpack<replica::ShardRow>(*change.value).value();
  Nodes replicas = 0;
  std::string names;
  for (const std::string& name : row.in_sync) {
    replicas |= node_of(name);
    names += " " + name;
  }
  log_.emplace(now, fmt::format("row {}: {} on {}, replicas{}", change.key, row.name(), row.host, names));
  if (change.key.starts_with(replica::keys::kTakenShard)) {
    if (!row.host.empty()) faults.begin(Faults::kStandIn, node_of(row.host), now, change.key);
    return;
  }
  const Nodes node = node_of(row.node);
  if (!row.vacant()) {
    faults.set_replicas(node, replicas, now);
    return faults.end(Faults::kFailover, node, now);
  }
  if (!faulty_) failed_.push_back("failover: of " + row.node + " without a fault");
  faults.begin(Faults::kFailover, node, now);
}

void ClusterSim::announce_members(size_t node, node::Assembly& assembly) const {
  std::vector<cluster::PeerOptions> members;
  for (size_t i = 0; i < shape_.nodes; ++i)
    if (i != node && i != removed_)
      members.push_back({host(i), {dns_name(i), 4370}, i < shape_.nodes - shape_.replicants});
  assembly.broker()->hub()->set_members(std::move(members));
}

void ClusterSim::set_member(size_t node, bool member) {
  removed_ = member ? std::nullopt : std::optional(node);
  for (size_t i = 0; i < shape_.nodes; ++i)
    if (nodes_[i]->up()) announce_members(i, nodes_[i]->assembly());
}

void ClusterSim::join(size_t node, node::Assembly& assembly, Loop& loop) {
  announce_members(node, assembly);
  assembly.storage().tables().attach(etcd_.engine(loop, [this, node] { return has_quorum(node); }),
                                     table::Attach::upload);
}

bool ClusterSim::has_quorum(size_t node) {
  const size_t cores = shape_.nodes - shape_.replicants;
  size_t reached = 0;
  for (size_t i = 0; i < cores; ++i)
    reached += nodes_[i]->up() && !nodes_[i]->frozen() && !fabric_.way(host(node), host(i)).cut &&
               !fabric_.way(host(i), host(node)).cut;
  return 2 * reached > cores;
}

/// A replicant may lose its disk unless it keeps messages without a replica. A core may if the cluster has had all
/// replicas since it was healed.
bool ClusterSim::may_lose_disk(size_t node) const {
  if (shape_.replicas == 0 || shape_.events || disk_lost_ == healings_) return false;
  if (nodes_[node]->store().get(session::keys::of(cluster::keys::kKeptLocally, 0)).value_or("")) return false;
  return node >= shape_.nodes - shape_.replicants || !faulty_;
}

bool ClusterSim::drain(size_t node) {
  const auto drained = std::make_shared<bool>(false);
  const Instant began = world_.now();
  faulty_ = true;
  nodes_[node]->assembly().broker()->hub()->leave([drained] { *drained = true; });
  world_.run_until([&] { return *drained; }, 10s);
  nodes_[node]->assembly().broker()->hub()->stay();
  history_.faults.add(Faults::kProcess, bit(node), {began, world_.now()});
  return *drained;
}

replica::Status ClusterSim::replication(size_t node) const {
  return nodes_[node]->replication();
}

void ClusterSim::add_edge() {
  std::string upstreams, names;
  for (size_t i = 0; i < shape_.nodes; ++i) {
    upstreams += fmt::format("{{ name = '{0}', addresses = ['{0}:3706'], insecure_plain = true }},", host(i));
    names += "'" + host(i) + "',";
  }
  NodeOptions options{.name = "edge", .disk_stall_chance = 0};
  options.config = fmt::format(R"(
    node = {{ name = 'edge', site = 'edge', data_dir = '/data' }}
    listener = [{{ bind = '0.0.0.0:1883', allow_anonymous = true }}]
    upstream = [{}]
    route = [{{ name = 'events', topics = ['event'], to = [{}] }}])",
                               upstreams, names);
  options.adjust = [](settings::Settings& settings) { settings.node.disk_reserve.value = 0; };
  edge_ = std::make_unique<Node>(world_, fabric_, std::move(options));
  edge_->start();
  for (size_t i = 0; i < shape_.nodes; ++i) history_.events.visits.push_back({.host = host(i), .sent_connect = true});
}

cluster::Status ClusterSim::status(size_t node) const {
  return nodes_[node]->cluster();
}

// --- clients

MqttClient& ClusterSim::add_client(ClientOptions options, std::optional<size_t> node) {
  clients_.push_back(std::make_unique<MqttClient>(world_, fabric_, std::move(options), [this, node] {
    return host(node ? *node : world_.random().below(shape_.nodes));
  }));
  history_.clients.push_back(&clients_.back()->history());
  clients_.back()->start();
  return *clients_.back();
}

void ClusterSim::publish(MqttClient& client, Publication message) {
  message.token = client.name() + "." + std::to_string(client.history().published.size());
  client.publish(std::move(message));
}

void ClusterSim::publish_event() {
  auto& events = history_.events.published;
  const size_t index = events.size();
  events.push_back({.topic = "m/event",
                    .token = "event." + std::to_string(index),
                    .sent = 1,
                    .last_visit = shape_.nodes - 1,
                    .first_sent = world_.now()});
  log_.emplace(world_.now(), "edge sends " + events.back().token);
  edge_->publish("event", events.back().token + "|", [this, index](const Result<>& stored) {
    if (stored) history_.events.published[index].acknowledged = world_.now();
  });
}

// --- faults

void ClusterSim::inject(NodeFault fault, size_t node, Duration length) {
  static constexpr const char* kNames[] = {"kill",      "power cut",    "armed kill",   "armed power cut", "stop",
                                           "freeze",    "hanging disk", "failing disk", "isolation",       "lost disk",
                                           "full disk", "removal",      "low disk"};
  if (fault == NodeFault::lost_disk && !may_lose_disk(node)) fault = NodeFault::power_cut;
  Node& target = *nodes_[node];
  const Instant end = world_.now() + length;
  log_.emplace(world_.now(),
               fmt::format("fault: {} of {} until {}", kNames[static_cast<int>(fault)], host(node), seconds_text(end)));
  faulty_ = true;
  Faults& faults = history_.faults;  // on_crash records the end of a process
  downtimes_[node] = length;
  switch (fault) {
    case NodeFault::kill:
      return target.crash(Crash::kill);
    case NodeFault::power_cut:
      return target.crash(Crash::power_cut);
    case NodeFault::lost_disk:
      if (node < shape_.nodes - shape_.replicants) disk_lost_ = healings_;
      target.crash(Crash::power_cut);
      return target.lose_store();
    case NodeFault::armed_kill:
      return target.arm_store(Crash::kill, world_.random().below(8));
    case NodeFault::armed_power_cut:
      return target.arm_store(Crash::power_cut, world_.random().below(8));
    case NodeFault::stop:
      faults.begin(Faults::kProcess, bit(node), world_.now());
      return target.stop();
    case NodeFault::freeze:
      pauses_end_ = std::max(pauses_end_, end);
      if (target.up()) faults.add(Faults::kFreeze, bit(node), {world_.now(), end});
      return target.freeze(length);
    case NodeFault::hanging_disk:
      pauses_end_ = std::max(pauses_end_, end);
      if (target.up()) faults.add(Faults::kDisk, bit(node), {world_.now(), end});
      return target.hang_disk(length);
    case NodeFault::failing_disk:
      target.store().fail_writes = true;
      faults.begin(Faults::kDisk, bit(node), world_.now());
      return until_healed(length, [this, node] {
        nodes_[node]->fail_disk(DiskFault::none);
        history_.faults.end(Faults::kDisk, bit(node), world_.now());
      });
    case NodeFault::full_disk:
      target.fail_disk(DiskFault::full);
      if (!std::exchange(watches_refusals_, true)) watch_refusals();
      faults.begin(Faults::kDisk, bit(node), world_.now());
      return until_healed(length, [this, node] {
        nodes_[node]->fail_disk(DiskFault::none);
        history_.faults.end(Faults::kDisk, bit(node), world_.now());
      });
    case NodeFault::low_disk:
      target.files().append("/data/ballast", std::string(4 * kDiskReserve, 'x'));  // a tiny disk has less reserve
      target.files().capacity = target.files().used() + 3 * kDiskReserve / 2;
      if (!std::exchange(watches_refusals_, true)) watch_refusals();
      faults.begin(Faults::kProcess, bit(node), world_.now());  // as for a drain, which also disconnects clients
      return until_healed(length, [this, node] { end_low_disk(node); });
    case NodeFault::removal:
      target.crash(Crash::power_cut);
      return set_member(node, false);
    case NodeFault::isolation:
      for (size_t other = 0; other < shape_.nodes; ++other)
        if (other != node) inject(WayFault::cut, node, other, length);
  }
}

void ClusterSim::inject(WayFault fault, size_t from, size_t to, Duration length) {
  static constexpr const char* kNames[] = {"cut", "one-way cut", "reset", "stalled connection"};
  const std::string a = host(from), b = host(to);
  const Instant end = world_.now() + length;
  log_.emplace(world_.now(), fmt::format("fault: {} from {} to {} until {}", kNames[static_cast<int>(fault)], a, b,
                                         seconds_text(end)));
  faulty_ = true;
  const Nodes both = bit(from) | bit(to);
  const auto cut = [&](const std::string& sender, const std::string& receiver) {
    fabric_.cut(sender, receiver);
    history_.faults.begin(Faults::kCut, both, world_.now(), sender);
    until_healed(length, [this, sender, receiver, both] {
      fabric_.heal(sender, receiver);
      history_.faults.end(Faults::kCut, both, world_.now(), sender);
    });
  };
  switch (fault) {
    case WayFault::cut:
      cut(b, a);
      [[fallthrough]];
    case WayFault::one_way_cut:
      return cut(a, b);
    case WayFault::reset:
      history_.faults.add(Faults::kConnection, both, {world_.now(), world_.now()});
      return fabric_.reset_one(a, b);
    case WayFault::stalled_connection:
      pauses_end_ = std::max(pauses_end_, end);
      history_.faults.add(Faults::kConnection, both, {world_.now(), end});
      return fabric_.stall_one(a, b, length);
  }
}

void ClusterSim::inject(const EtcdModel::Faults& faults, Duration length) {
  log_.emplace(world_.now(), "fault: etcd loses calls until " + seconds_text(world_.now() + length));
  etcd_.faults = faults;
  history_.faults.begin(Faults::kTables, history_.nodes, world_.now());
  until_healed(length, [this] {
    etcd_.faults = {};
    etcd_.commit({.changes = {{"sim/healed", ""}}});  // a node notices a silent watch only after a commit
    history_.faults.end(Faults::kTables, kAllNodes, world_.now());
  });
}

std::function<void(Duration)> ClusterSim::snapshot(size_t node) {
  log_.emplace(world_.now(), "snapshot of " + host(node));
  return [this, node, records = nodes_[node]->snapshot_store()](Duration downtime) {
    log_.emplace(world_.now(), "fault: restored disk of " + host(node));
    inject(NodeFault::power_cut, node, downtime);
    nodes_[node]->restore_store(records);
  };
}

void ClusterSim::end_low_disk(size_t node) {
  if (std::exchange(nodes_[node]->files().capacity, shape_.disk_bytes) != shape_.disk_bytes)
    history_.faults.end(Faults::kProcess, bit(node), world_.now());
}

void ClusterSim::until_healed(Duration length, port::Task end) {
  world_.after(length, nullptr, [this, healings = healings_, end = std::move(end)]() mutable {
    if (healings == healings_) end();
  });
}

void ClusterSim::delay(size_t node) {
  const size_t other = world_.random().below(shape_.nodes);
  const Duration length = world_.between(5ms, 80ms);
  if (other == node)
    nodes_[node]->hang_disk(length);
  else
    fabric_.stall_one(host(node), host(other), length);
}

void ClusterSim::set_clock(size_t node, Duration offset) {
  log_.emplace(world_.now(), fmt::format("fault: the clock of {} is off by {} s", host(node), offset / 1s));
  nodes_[node]->set_wall_offset(offset);
}

void ClusterSim::heal() {
  if (!failed_.empty()) return;
  world_.run_for(std::max(pauses_end_ - world_.now(), Duration{}));
  ++healings_;
  log_.emplace(world_.now(), "faults end");
  fabric_.heal_all();
  etcd_.faults = {};
  std::ranges::fill(downtimes_, 10ms);
  history_.faults.end(Faults::kCut | Faults::kDisk | Faults::kTables, kAllNodes, world_.now());
  for (size_t node = 0; node < shape_.nodes; ++node) {
    nodes_[node]->disarm();
    end_low_disk(node);
    nodes_[node]->fail_disk(DiskFault::none);
    start(node);
  }
  const Duration limit = shape_.replicas > 0 ? 20s : 10s;  // a silent watch of the tables costs 5 s and more
  if (!world_.run_until([this] { return in_sync(); }, limit)) failed_.emplace_back("digests: not equal in time");
  await_rest();
  history_.faults.recovered(world_.now());
  faulty_ = false;
}

// --- checks

bool ClusterSim::in_sync() const {
  const cluster::Status first = status(0);
  return std::ranges::all_of(nodes_, [&](const auto& node) {
    const cluster::Status s = node->cluster();
    return s.ready && s.routes_digest == first.routes_digest && s.retained_digest == first.retained_digest &&
           std::ranges::all_of(s.peers, [](auto& p) { return p.link.state == cluster::PeerState::up && p.in_sync; });
  });
}

bool ClusterSim::at_rest() const {
  if (!ending_ && !std::ranges::all_of(clients_, &MqttClient::at_rest)) return false;
  if (shape_.replicas > 0 && replication(0).counters.replicas_wanted == 0) return false;
  return (!edge_ || edge_->idle()) && in_sync() && std::ranges::all_of(nodes_, [](const auto& node) {
           const cluster::Status s = node->cluster();
           const replica::Counters r = node->replication().counters;
           return s.owns_sessions && r.replicas_missing + r.stand_ins + r.replica_waiting == 0 && node->idle() &&
                  s.counters.held == 0 && s.counters.kept_bytes == 0 && s.counters.forwarding_records == 0 &&
                  std::ranges::all_of(s.peers,
                                      [](auto& p) { return p.counters.spool_records + p.counters.spool_bytes == 0; });
         });
}

/// Waits until the cluster has been at rest for longer than the age of a status. After a fault it also waits until TCP
/// has repeated the lost packets, and each client has sent a ping.
void ClusterSim::await_rest() {
  if (faulty_) world_.run_for(2500ms);
  int times = 0;
  if (!world_.run_until([&] { return (times = at_rest() ? times + 1 : 0) == 3; }, 60s))
    failed_.emplace_back(world_.spins() ? "spins" : "no rest: within 60 s");
  log_.emplace(world_.now(), "at rest");
}

std::string ClusterSim::finish() {
  heal();
  if (failed_.empty()) read_retained();
  if (failed_.empty()) {
    check_history();
    check_sessions(clients_.size());
    check_taps();
    check_replicas();
  }
  if (failed_.empty()) {
    ending_ = true;
    for (auto& client : clients_) client->leave(Ending::session_ended, kNever - world_.now());
    await_rest();
    check_sessions(0);
    check_stores();
  }
  return failed_.empty() ? "" : describe();
}

void ClusterSim::read_retained() {
  const auto retains = [](const ClientHistory* c) { return std::ranges::any_of(c->published, &Publication::retain); };
  if (std::ranges::none_of(history_.clients, retains)) return;
  const size_t first = clients_.size();
  for (size_t i = 0; i < shape_.nodes; ++i)
    add_client({.name = "reader-" + host(i), .filter = "retained/#", .durable = false}, i);
  await_rest();
  for (size_t i = 0; i < shape_.nodes; ++i) {
    auto& tokens = history_.retained[host(i)];
    for (const Receipt& receipt : clients_[first + i]->history().received) tokens[receipt.topic] = receipt.token;
  }
}

/// Adds the counters of a process to the history. Call once for each process, at its end or at the end of the run.
void ClusterSim::read_counters(size_t node) {
  const cluster::Status s = status(node);
  fence_timeouts_ += s.counters.fence_timeouts;
  for (const cluster::PeerStatus& peer : s.peers)
    history_.dropped[{host(node), peer.name}] +=
        peer.counters.dropped_unreachable + peer.counters.dropped_queue_full + nodes_[node]->mqtt().dropped_overload;
  read_ledger(node);
  read_refusals(node);
}

void ClusterSim::read_ledger(size_t node) {
  if (!nodes_[node]->up()) return;
  for (const DropCount& drop : nodes_[node]->assembly().storage().drops().totals().drops) {
    if (drop.reason == DropReason::session_disk_full) history_.evicted.insert(drop.subject);
    if (kind_of(drop.reason).chosen_by == ChosenBy::nobody) history_.losses += drop.count;
  }
}

/// A client that loses its connection does not get the refusal of its message, so only the node has this fact.
void ClusterSim::read_refusals(size_t node) {
  const uint64_t refused = nodes_[node]->mqtt().limit_disk_full;
  if (std::exchange(refused_[node], refused) < refused)
    history_.refusals.push_back({bit(node), {world_.now() - kRefusalsInterval, world_.now()}});
}

void ClusterSim::watch_refusals() {
  for (size_t node = 0; node < shape_.nodes; ++node) read_refusals(node);
  world_.after(kRefusalsInterval, nullptr, [this] { watch_refusals(); });
}

void ClusterSim::check_history() {
  for (size_t node = 0; node < shape_.nodes; ++node) read_counters(node);
  if (history_.faults.empty() && fence_timeouts_ > 0) failed_.emplace_back("fence timeout: without a fault");
  const Nodes cores = bit(shape_.nodes - shape_.replicants) - 1;
  history_.faults.derive({.nodes = history_.nodes,
                          .cores = cores,
                          .required = shape_.replicas_required ? history_.nodes : history_.nodes & ~cores,
                          .replicas = static_cast<int>(shape_.replicas)});
  for (std::string& failure : history_.check(tally_)) failed_.push_back(std::move(failure));
}

void ClusterSim::check_sessions(size_t expected) {
  uint64_t sessions = 0, connections = 0, rows = 0;
  for (const auto& node : nodes_) {
    sessions += node->mqtt().sessions;
    connections += node->mqtt().clients;
    rows += node->cluster().table.sessions;
  }
  if (sessions != expected || connections != expected || rows != expected)
    failed_.push_back(fmt::format("owners: {} clients have {} sessions, {} connections and {} rows", expected, sessions,
                                  connections, rows));
}

/// Checks that only the node of its publisher has tapped a message.
void ClusterSim::check_taps() {
  if (!shape_.events) return;
  uint64_t tapped = 0, sent = 0, acknowledged = 0;
  for (const auto& node : nodes_) {
    for (const Node::Row& row : node->rows())
      if (row.route == "tapped") tapped += row.counters.in;
    // A route also counts the events that it has taken from its copy of another node's spool.
    tapped -= mirror::events_taken(node->store(), "tapped", "files").value();
  }
  for (const ClientHistory* client : history_.clients)
    for (const Publication& message : client->published) {
      if (message.topic != "m/tapped") continue;
      sent += message.sent;
      acknowledged += message.acknowledged != kNever;
    }
  if (tapped < acknowledged || tapped > sent)
    failed_.push_back(
        fmt::format("taps: {} events of {} sent and {} acknowledged messages", tapped, sent, acknowledged));
}

/// Checks that each replica in sync has exactly the records of its shard.
void ClusterSim::check_replicas() {
  const auto records = [](Node& node, const std::string& prefix) {
    std::map<std::string, std::string> out;
    const auto add = [&](ByteView key, ByteView value) {
      if (replica::is_replicated(key.substr(prefix.size()))) out.emplace(key.substr(prefix.size()), value);
      return true;
    };
    node.store().scan(prefix, add).value();
    return out;
  };
  const auto has_copy = [&](Node& holder, Node& of) {
    auto journal = records(of, "");
    std::erase_if(journal, [](const auto& record) { return !record.first.starts_with("m/"); });
    return std::ranges::any_of(records(holder, std::string(replica::keys::kCopy)), [&](const auto& copy) {
      return records(holder, std::string(replica::keys::kCopied) + copy.first) == journal;
    });
  };
  for (const auto& node : nodes_)
    for (const auto& holder : nodes_)
      if (replica::contains(node->replication().replicas, holder->name()) &&
          !world_.run_until([&] { return has_copy(*holder, *node); }, 1s))
        failed_.push_back(fmt::format("replica: of {} on {} differs", node->name(), holder->name()));
}

void ClusterSim::check_stores() {
  std::map<std::string, size_t> leaked;
  const auto clean = [&] {
    leaked.clear();
    for (const auto& node : nodes_)
      node->store()
          .scan_from(
              "m/", "m/",
              [&](ByteView key, ByteView) {
                if (std::ranges::none_of(kLastingRecords, [&](ByteView prefix) { return key.starts_with(prefix); }))
                  ++leaked[node->name() + " " + std::string(key.substr(0, key.starts_with("m/z/") ? 6 : 4))];
                return true;
              })
          .value();
    return leaked.empty();
  };
  // A node keeps the messages of links for two minutes after its start.
  world_.run_until(clean, broker::LinkMessages::kClientsReturn + 30s);
  for (const auto& [records, count] : leaked)
    failed_.push_back(fmt::format("leaked: {} records of {}", count, records));
}

std::string ClusterSim::describe() const {
  std::string text;
  for (size_t i = 0; i < std::min<size_t>(failed_.size(), 8); ++i) text += failed_[i] + "\n";
  text += fmt::format(
      "{} nodes, {} workers, absent_session {}, ack_policy {}, clock offsets up to {} s\n"
      "{} replicas, required: {}, {} replicants, spools of {} bytes, disks of {} bytes\n",
      shape_.nodes, shape_.workers, shape_.absent_session, shape_.waits_for_peers ? "peer" : "local",
      shape_.clock_offset_max / 1s, shape_.replicas, shape_.replicas_required, shape_.replicants,
      shape_.spool_bytes_max, shape_.disk_bytes);
  for (const auto& node : nodes_) {
    const cluster::Status s = node->cluster();
    text += fmt::format("{}: ready={} routes={:x} retained={:x} sessions={}{} {}\n", node->name(), s.ready,
                        s.routes_digest, s.retained_digest, s.table.sessions, nonzero(s.counters), node->last_failure);
    const replica::Status r = node->replication();
    text += fmt::format("  shard {}: owned={}{} {}\n", r.shard, s.owns_sessions, nonzero(r.counters), r.trouble);
    for (const cluster::PeerStatus& p : s.peers)
      text += fmt::format("  {}: in_sync={}{} {}\n", p.name, p.in_sync, nonzero(p.counters), p.link.cause);
  }
  for (const std::string& subject : history_.evicted) text += "evicted: " + subject + "\n";
  for (const auto& client : clients_)
    if (!ending_ && !client->at_rest()) text += client->describe();
  if (edge_ && !edge_->idle()) text += edge_->describe();
  auto lines = log_;
  if (std::getenv("PH_SIM_SEED")) lines.merge(history_.timeline());
  for (const auto& [time, line] : lines) text += seconds_text(time) + " " + line + "\n";
  return text;
}

}  // namespace ph::sim
