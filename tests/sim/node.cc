#include "sim/node.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <optional>

#include "node/alarm_rules.h"
#include "node/assembly.h"
#include "node/status.h"
#include "service/cluster/hub.h"
#include "service/link/link_states.h"
#include "service/replica/replication.h"
#include "support/plain_crypto.h"

namespace ph::sim {
namespace {

settings::Settings parsed(const std::string& text, const std::string& name) {
  auto outcome = settings::parse(text, name);
  PH_ASSERT(outcome.settings, outcome.to_string(name).c_str());
  return std::move(*outcome.settings);
}

/// Raises each timer that is shorter than its default.
void restore_timers(settings::Settings& all) {
  const auto restore = []<class Row, class... Members>(Row& row, Members... members) {
    ((row.*members = std::max(row.*members, Row().*members)), ...);
  };
  using settings::Agent, settings::Upstream;
  if (all.agent) restore(*all.agent, &Agent::rotate_age, &Agent::rescan_interval, &Agent::delete_grace);
  for (Upstream& upstream : all.upstreams) {
    restore(upstream, &Upstream::connect_timeout, &Upstream::request_timeout);
    if (upstream.failover.resume_timeout < limits::kResumeTimeout) upstream.failover.resume_timeout.reset();
  }
  if (!all.receiver) return;
  for (settings::Category& category : all.receiver->categories) restore(category, &settings::Category::chunk_interval);
}

class Crypto final : public test::PlainCrypto {
 public:
  explicit Crypto(uint64_t seed) : random_(seed) {}
  std::string random(size_t count) const override {
    std::string out(count, '\0');
    for (char& c : out) c = static_cast<char>(random_.next());
    return out;
  }

 private:
  mutable Random random_;
};

}  // namespace

/// The objects that exist while the process runs, in the order of construction.
struct Node::Running {
  ProcessPtr process = std::make_shared<Process>();
  std::unique_ptr<Loop> loop;
  std::unique_ptr<Disk> disk;
  std::unique_ptr<Network> network;
  std::unique_ptr<Crypto> crypto;
  std::vector<std::unique_ptr<Loop>> worker_loops;  // one for each thread of the broker
  std::vector<std::unique_ptr<Network>> worker_networks;
  std::unique_ptr<Jobs> jobs;
  std::optional<node::Ports> ports;
  std::unique_ptr<node::Assembly> assembly;
  std::optional<node::RouteWatch> routes;
  std::optional<node::AlarmRules> rules;
  std::optional<relay::LinkStates> states;
  std::shared_ptr<void> reloads_of_states;
  std::unique_ptr<port::Timer> states_timer;
  bool stopping = false;

  void start_states() {
    states.emplace(assembly->storage().id(), assembly->storage().gateways(), *loop, assembly->peers());
    reloads_of_states = events().watch([this](bool) { states->restart(); });
    states_timer = loop->make_timer();
    states_timer->start(1s, [this] { tick_states(); });
  }
  void tick_states() {
    if (stopping) return;
    states_timer->start(1s, [this] { tick_states(); });
    assembly->storage().gateways().sweep(loop->now());
    if (events().changing()) return;
    states->tick({.settings = events().settings(),
                  .links = events().targets().links(),
                  .server = link_input() ? &link_input()->server() : nullptr,
                  .broker = assembly->broker() ? &assembly->broker()->sink() : nullptr,
                  .retained = assembly->broker() ? &assembly->broker()->retained() : nullptr,
                  .wills = assembly->storage().remote_wills(),
                  .answer = std::bind_front(&relay::RetainedExchange::pass_back, events().targets().retained())});
  }
  node::EventPlane& events() const { return assembly->events(); }
  const relay::LinkInput* link_input() const {
    return events().receiver() ? events().receiver()->link_input() : nullptr;
  }
  const relay::Intake* intake() const { return link_input() ? &link_input()->intake() : nullptr; }
};

class Node::Watcher final : public port::Watcher {
 public:
  Watcher(Node& node, Loop& loop, port::WatchFn watch)
      : node_(node), loop_(loop), watch_(std::make_shared<port::WatchFn>(std::move(watch))) {
    node_.watcher_ = this;
  }
  ~Watcher() override {
    if (node_.watcher_ == this) node_.watcher_ = nullptr;
  }
  Result<> add(const std::string& directory) override {
    directories_.insert(directory);
    return {};
  }
  void remove(const std::string& directory) override { directories_.erase(directory); }
  void changed(const std::string& directory, const std::string& name) {
    if (!directories_.contains(directory)) return;
    World& world = loop_.world();
    // With short timers, some are lost without a word, and a rescan has to find the change. With the default timers,
    // all arrive as they do from inotify, and the agent must not need a rescan.
    if (!world.default_timers && world.random().chance(0.02)) return;
    Event event{directory, name, world.random().chance(0.02)};
    loop_.post([watch = std::weak_ptr(watch_), event] {
      if (auto w = watch.lock()) (*w)({event});
    });
  }

 private:
  Node& node_;
  Loop& loop_;
  std::shared_ptr<port::WatchFn> watch_;
  std::set<std::string> directories_;
};

Node::Node(World& world, Fabric& fabric, NodeOptions options)
    : world_(world),
      fabric_(fabric),
      options_(std::move(options)),
      settings_(parsed(options_.config, options_.name)),
      files_(world.random().next()) {
  if (world_.default_timers) restore_timers(settings_);
  if (options_.adjust) options_.adjust(settings_);
  // Directories that the package and the operator create.
  files_.make_directories(settings_.node.data_dir).value();
  files_.make_durable(settings_.node.data_dir + "/.");
  if (settings_.agent) {
    files_.make_directories(settings_.agent->dir).value();
    files_.make_durable(settings_.agent->dir + "/.");
  }
  store_.before_write = [this] {
    if (store_calls_left_ && (*store_calls_left_)-- == 0) throw test::SimulatedCrash{};
  };
}

Node::~Node() {
  check_balances();
  *alive_ = false;
  if (running_) running_->process->alive = false;
  running_.reset();
}

void Node::start() {
  if (running_) return;
  ++starts;
  fabric_.power(name(), true);
  running_ = std::make_unique<Running>();
  Running& r = *running_;
  r.process->died = [this] { died(armed_); };
  r.loop = std::make_unique<Loop>(world_, r.process, world_.random().next(), wall_offset_);
  r.disk = std::make_unique<Disk>(*r.loop);
  r.disk->stall_chance = options_.disk_stall_chance;
  r.network = std::make_unique<Network>(fabric_, name(), *r.loop);
  r.crypto = std::make_unique<Crypto>(r.loop->random().next());
  Result<> opened;
  try {
    opened = open(r);
  } catch (const test::SimulatedCrash&) {
    return died(armed_);
  }
  if (opened) {
    r.routes.emplace(*r.assembly, *r.ports);
    r.rules.emplace(*r.assembly, *r.ports, *r.routes, r.loop->now());
    if (options_.link_states) r.start_states();
    return;
  }
  ++failed_starts;
  last_failure = opened.error().to_string();
  died(Crash::kill);
}

void Node::died(Crash kind) {
  crash(kind);
  const auto after = options_.restart_after ? options_.restart_after() : std::nullopt;
  if (!after) return;
  world_.after(*after, nullptr, [this, alive = alive_] {
    if (*alive) start();
  });
}

/// A difference stays for the rest of a process, so its end is the time to look. A crash can strike within an
/// operation, but the ledger has only the balances that were posted between two.
void Node::check_balances() const {
  if (!running_ || !running_->assembly) return;
  const DropTotals totals = assembly().storage().drops().totals();
  for (size_t i = 0; i < totals.balances.size(); ++i) {
    const MessageBalance& b = totals.balances[i];
    EXPECT_EQ(b.difference(), 0) << "the balance of " << holder_name(static_cast<MessageHolder>(i)) << " at " << name()
                                 << " has a difference: opening " << b.opening << ", in " << b.in << ", moved "
                                 << b.moved << ", out " << b.out << ", dropped " << b.dropped << ", held " << b.held;
  }
}

void Node::crash(Crash kind) {
  if (!running_) return;
  check_balances();
  if (options_.before_crash && running_->assembly) options_.before_crash();
  disarm();
  running_->process->alive = false;
  if (kind == Crash::power_cut) fabric_.power(name(), false);
  // A dead process writes nothing: its destructors must not change the disk.
  files_.fault = [](test::FileOp, const std::string&) { return Error{port::file_errors::failed, "dead", 0}; };
  store_.fail_writes = true;
  auto process = running_->process;
  running_.reset();
  fabric_.bury(process);
  fail_disk(disk_fault_);
  if (options_.on_crash) options_.on_crash(kind);
  if (kind == Crash::kill) return;
  files_.cut_power();
  store_.cut_power(world_.random());
  ++boot_;
}

void Node::fail_disk(DiskFault fault) {
  disk_fault_ = fault;
  const bool broken = fault == DiskFault::broken;
  store_.fail_writes = store_.fail_reads = broken;
  files_.unmounted = fault == DiskFault::gone;
  files_.reports_full = fault == DiskFault::full;
  files_.fault = nullptr;
  if (!broken && fault != DiskFault::unreadable) return;
  files_.fault = [broken](test::FileOp op, const std::string& path) -> std::optional<Error> {
    if (!broken && op != test::FileOp::read) return std::nullopt;
    return Error{port::file_errors::failed, path + ": Input/output error", 5};
  };
}

void Node::hang_disk(Duration how_long) {
  if (running_) running_->disk->hang_until(world_.now() + how_long);
}

void Node::arm(Crash kind, uint64_t in_calls) {
  if (!running_) return;
  armed_ = kind;
  if (world_.random().chance(0.3))
    store_calls_left_ = in_calls / 4;
  else
    files_.crash_at(in_calls + 1);
}

void Node::arm_store(Crash kind, uint64_t in_writes) {
  armed_ = kind;
  store_calls_left_ = in_writes;
}

void Node::disarm() {
  files_.no_crash();
  store_calls_left_.reset();
}

void Node::freeze(Duration how_long) {
  if (!running_) return;
  Instant& until = running_->process->frozen_until;
  until = std::max(until, world_.now() + how_long);  // events in the meantime are delayed until then
}

bool Node::frozen() const {
  return running_ && running_->process->frozen_until > world_.now();
}

void Node::give_up(const std::string& address) {
  if (!running_) return;
  for (auto& u : running_->events().targets().links()) u->give_up(address, [](uint64_t) {});
}

void Node::reload() {
  if (!running_) return;
  running_->loop->post([this, r = running_.get()] {
    if (r->stopping || !r->assembly) return;
    const auto fresh = std::make_shared<settings::Settings>(settings_);
    const Duration more = std::chrono::milliseconds(1 + world_.random().below(1000));
    if (fresh->agent) fresh->agent->rescan_interval += more;
    if (fresh->receiver) fresh->receiver->stream_ttl += more;
    for (settings::Upstream& u : fresh->upstreams) u.connect_timeout += more;
    if (world_.random().chance(0.5)) {
      settings::Route unused{.name = "unused", .categories = {"unused"}, .to = {settings_.routes[0].to[0]}};
      unused.category = unused.name;
      fresh->routes.insert(fresh->routes.begin(), std::move(unused));
    }
    const auto applied = r->assembly->apply(fresh, {.access = node::access_material(fresh->broker.access)});
    if (applied) r->events().when_settled([this](const Result<>& outcome) { reloads += outcome.has_value(); });
  });
}

void Node::reconfigure(const std::string& config, std::string queue_decisions) {
  queue_decisions_ = std::move(queue_decisions);
  settings_ = parsed(config, name());
  if (world_.default_timers) restore_timers(settings_);
  if (options_.adjust) options_.adjust(settings_);
  if (running_) running_->loop->post([this] { apply_settings(); });
}

void Node::apply_settings() {
  if (running_->stopping) return;
  if (running_->events().changing()) {
    world_.after(100ms, running_->process, [this] { apply_settings(); });
    return;
  }
  const auto record = [this](const Result<>& outcome) {
    if (outcome)
      ++reloads;
    else if (running_ && !running_->stopping)
      last_failure = outcome.error().to_string();
  };
  const auto applied =
      assembly().apply(std::make_shared<const settings::Settings>(settings_),
                       {.access = node::access_material(settings_.broker.access), .queue_decisions = queue_decisions_});
  applied ? running_->events().when_settled(record) : record(applied);
}

bool Node::between_commits() const {
  return running_ && !assembly().storage().committer().busy() && running_->disk->waiting() == 0;
}

void Node::stop() {
  if (!running_ || std::exchange(running_->stopping, true)) return;
  running_->assembly->stop([this, alive = alive_, process = running_->process](bool) {
    world_.after(0s, nullptr, [this, alive, process] {
      if (*alive && process->alive) died(Crash::kill);
    });
  });
}

void Node::set_wall_offset(Duration offset) {
  wall_offset_ = offset;
  if (!running_) return;
  running_->loop->set_wall_offset(offset);
  for (auto& loop : running_->worker_loops) loop->set_wall_offset(offset);
}

void Node::changed(const std::string& directory, const std::string& name) {
  if (watcher_) watcher_->changed(directory, name);
}

void Node::publish(std::string topic, std::string payload, std::function<void(Result<>)> done) {
  relay::TapGate* tap = running_ ? running_->events().tap() : nullptr;
  if (!tap || !tap->matches(topic)) return;
  port::Message message;
  message.topic = std::move(topic);
  message.payload = Slice(std::move(payload));
  message.qos = 1;
  tap->take(std::move(message), {}, std::move(done));
}

Result<> Node::open(Running& r) {
  const std::string& dir = settings_.node.data_dir;
  PH_TRY(files_.make_directories(dir));
  const auto make_watcher = [this, &r](port::WatchFn watch) -> Result<std::unique_ptr<port::Watcher>> {
    return std::make_unique<Watcher>(*this, *r.loop, std::move(watch));
  };
  const node::Machine machine{.boot_id = "boot-" + std::to_string(boot_),
                              .segment_bytes = options_.segment_bytes,
                              .clock_trusted = options_.clock_trusted,
                              .source_files_max = options_.source_files_max};
  node::BrokerPorts broker;
  broker.version = options_.version;
  if (node::needs_broker(settings_)) {
    const auto add_thread = [&] {
      r.worker_loops.push_back(std::make_unique<Loop>(world_, r.process, r.loop->random().next(), wall_offset_));
      r.worker_loops.back()->set_workers(r.worker_loops);
      r.worker_networks.push_back(std::make_unique<Network>(fabric_, name(), *r.worker_loops.back()));
      return broker::WorkerPlace{r.worker_loops.back().get(), r.worker_networks.back().get()};
    };
    for (uint32_t i = 0; i < std::max(1u, settings_.broker.workers); ++i) broker.workers.push_back(add_thread());
    if (!settings_.cluster.peers.empty()) broker.hub = add_thread();
    r.jobs = std::make_unique<Jobs>(*r.loop);
    broker.jobs = r.jobs.get();
  }
  r.ports.emplace(node::Ports{*r.loop, *r.network, *r.disk, files_, store_, *r.crypto, make_watcher, machine, broker});
  PH_ASSIGN(r.assembly, node::Assembly::open(std::make_shared<const settings::Settings>(settings_), *r.ports,
                                             {.access = node::access_material(settings_.broker.access),
                                              .queue_decisions = queue_decisions_}));
  id_ = r.assembly->storage().id();
  if (options_.on_open) options_.on_open(*r.assembly, *r.loop);
  if (r.assembly->broker()) PH_TRY(r.assembly->broker()->broker().start());
  return r.events().start();
}

// --- status and log

std::vector<Node::Row> Node::rows() const {
  std::vector<Row> out;
  for (port::EventSource* s : running_->events().sources()) out.push_back({s->route(), s->target(), s->counters()});
  return out;
}

uint64_t Node::maybe_duplicates() const {
  uint64_t sum = 0;
  if (running_)
    for (const Row& row : rows()) sum += row.counters.maybe_duplicate;
  return sum;
}

relay::IntakeCounters Node::intake() const {
  const relay::Intake* intake = running_ ? running_->intake() : nullptr;
  return intake ? intake->counters() : relay::IntakeCounters{};
}

std::map<std::string, relay::IntakeCounters> Node::direct() const {
  const relay::Intake* intake = running_ ? running_->intake() : nullptr;
  return intake ? intake->direct_counters() : std::map<std::string, relay::IntakeCounters>{};
}

agent::AgentStats Node::agent() const {
  const agent::Agent* agent = running_ ? running_->events().agent() : nullptr;
  return agent ? agent->stats() : agent::AgentStats{};
}

session::Counters Node::mqtt() const {
  const node::BrokerPlane* broker = running_ ? running_->assembly->broker() : nullptr;
  return broker ? broker->broker().stats() : session::Counters{};
}

cluster::Status Node::cluster() const {
  node::BrokerPlane* broker = running_ ? running_->assembly->broker() : nullptr;
  return broker && broker->hub() ? broker->hub()->status() : cluster::Status{};
}

replica::Status Node::replication() const {
  return running_ ? assembly().broker()->replication()->status() : replica::Status{};
}

node::Assembly& Node::assembly() const {
  return *running_->assembly;
}

void Node::lose_store() {
  fail_disk(DiskFault::none);
  disarm();
  port::WriteBatch all;
  store_.scan({}, [&](ByteView key, ByteView) { return all.remove(std::string(key)), true; }).value();
  store_.write(all, true).value();
}

port::WriteBatch Node::snapshot_store() {
  port::WriteBatch all;
  store_.scan({}, [&](ByteView key, ByteView value) { return all.put(std::string(key), std::string(value)), true; })
      .value();
  return all;
}

void Node::restore_store(const port::WriteBatch& snapshot) {
  lose_store();
  store_.write(snapshot, true).value();
}

std::vector<admin::Alarm> Node::alarms(const node::MachineFacts& facts) {
  running_->routes->sample();
  return running_->rules->check(facts).value_or(std::vector<admin::Alarm>());
}

admin::Status Node::status() const {
  return node::status_of(*running_->assembly, *running_->ports, *running_->routes);
}

bool Node::idle() const {
  return drained() && !running_->assembly->storage().committer().busy() && running_->disk->waiting() == 0;
}

bool Node::drained() const {
  if (running_->events().changing()) return false;
  for (const auto& u : running_->events().targets().links())
    if (u->status().unacked_events > 0) return false;
  for (const Row& row : rows())
    if (row.counters.queued > 0 || row.counters.unread_bytes > 0) return false;
  return true;
}

std::string Node::describe() const {
  std::string out = name() + (running_ ? "" : " (down)") + ": starts " + std::to_string(starts) + ", failed " +
                    std::to_string(failed_starts) + (last_failure.empty() ? "" : " (" + last_failure + ")");
  if (!running_) return out + "\n";
  for (const Row& row : rows()) {
    const auto& c = row.counters;
    out += "\n  " + row.route + " -> " + row.target + ": in " + std::to_string(c.in) + " delivered " +
           std::to_string(c.delivered) + " duplicate " + std::to_string(c.duplicate) + " maybe_duplicate " +
           std::to_string(c.maybe_duplicate) + " dropped " + std::to_string(c.dropped) + " dropped_bytes " +
           std::to_string(c.dropped_bytes) + " dead " + std::to_string(c.dead_lettered) + " queued " +
           std::to_string(c.queued) + " unread_bytes " + std::to_string(c.unread_bytes);
  }
  if (running_->assembly->storage().committer().busy()) out += "\n  a group is being committed";
  if (running_->disk->waiting() > 0) out += "\n  jobs for the disk: " + std::to_string(running_->disk->waiting());
  const chunk::FilesSink* files = running_->events().files();
  if (files && !files->stats().alarm.empty()) out += "\n  files: " + files->stats().alarm;
  if (running_->intake()) {
    const relay::LinkInput& input = *running_->link_input();
    const auto s = input.server().stats();
    out += "\n  links: " + std::to_string(s.connections) + " open, " + std::to_string(s.protocol_errors) +
           " protocol errors, " + std::to_string(input.intake().sessions().held_streams()) + " streams held";
    const auto g = input.staging().stats();
    out += "\n  staged: " + std::to_string(g.batches) + " batches, " + std::to_string(g.bytes) + " bytes, " +
           std::to_string(g.lost) + " lost";
  }
  const auto taken = intake();
  out += "\n  intake: events " + std::to_string(taken.events) + " duplicates " + std::to_string(taken.duplicates) +
         " rejected " + std::to_string(taken.rejected) + " looped " + std::to_string(taken.looped);
  for (const auto& u : running_->events().targets().links()) {
    const auto s = u->status();
    out += "\n  upstream " + s.name + ": unacked " + std::to_string(s.unacked_events);
    for (const auto& receiver : s.receivers)
      out += "\n    " + receiver.address + " state " + std::to_string(static_cast<int>(receiver.state)) +
             " in flight " + std::to_string(receiver.in_flight_batches) + " uncertain " +
             std::to_string(receiver.uncertain_batches) + " owned " + std::to_string(receiver.owned_batches) +
             " failures " + std::to_string(receiver.failures) + " (" + receiver.last_error + ")";
  }
  for (const auto& f : agent().staying) out += "\n  stays " + f.path + ": " + f.reason;
  return out + "\n";
}

}  // namespace ph::sim
