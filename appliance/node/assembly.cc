#include "node/assembly.h"

#include <vector>

#include "node/cluster_options.h"
#include "node/flush.h"
#include "service/broker/hub_link.h"
#include "service/broker/node_indexes.h"
#include "service/cluster/hub.h"
#include "service/members/membership.h"
#include "service/replica/replication.h"

namespace ph::node {
namespace {

constexpr Duration kLastWills = 2s;
constexpr Duration kLastAnswers = 1s;
constexpr Duration kStopBound = 8s;  // for all steps; less than the 10 s that systemd and people wait
constexpr Duration kLookEvery = 5ms;

}  // namespace

Assembly::Assembly(SettingsPtr settings, const Ports& ports)
    : settings_(std::move(settings)), ports_(ports), timer_(ports.loop.make_timer()) {}

Result<std::unique_ptr<Assembly>> Assembly::open(SettingsPtr settings, const Ports& ports, Material material) {
  std::unique_ptr<Assembly> out(new Assembly(settings, ports));
  PH_ASSIGN(out->storage_, Storage::open(settings->node, ports));
  PH_ASSIGN(out->events_, EventPlane::open(settings, ports, *out->storage_, material.queue_decisions));
  out->access_ = Access::open(std::move(material.access), ports, out->storage_->tables());
  out->access_->prepare_inputs(*settings, material.event_tls.inputs)();
  if (needs_broker(*settings)) {
    PH_ASSIGN(out->broker_, out->open_broker(*settings, material.broker_tls));
    out->access_->attach(out->broker_->broker());
  }
  PH_TRY(out->events_->connect(out->broker_side(out->broker_.get()), std::move(material.event_tls)));
  // Now, because a start that fails to read the store can be tried again.
  if (out->broker_) PH_TRY(out->broker_->broker().recover());
  return out;
}

Result<> Assembly::apply(SettingsPtr fresh, Material material) {
  std::vector<Commit> commits;
  std::unique_ptr<BrokerPlane> first_broker;
  if (broker_) {
    PH_ASSIGN(commits.emplace_back(), broker_->prepare(*fresh, material.broker_tls));
  } else if (needs_broker(*fresh)) {
    PH_ASSIGN(first_broker, open_broker(*fresh, material.broker_tls));
    PH_TRY(first_broker->broker().start());
  }
  const BrokerPlane* const broker = first_broker ? first_broker.get() : broker_.get();
  Commit of_inputs = access_->prepare_inputs(*fresh, material.event_tls.inputs);
  PH_ASSIGN(commits.emplace_back(), events_->prepare(fresh, broker_side(broker), std::move(material.event_tls),
                                                     std::move(material.queue_decisions)));
  commits.push_back(std::move(of_inputs));
  commits.push_back(access_->prepare(std::move(material.access)));
  // From here on only the event plane can fail. It then returns to its previous settings.
  if (first_broker) {
    broker_ = std::move(first_broker);
    access_->attach(broker_->broker());
    ports_.broker.run_workers();
  }
  storage_->set_disk_reserve(fresh->node.disk_reserve);
  storage_->committer().set_sync_interval(fresh->node.sync_interval);
  for (Commit& commit : commits) commit();
  settings_ = std::move(fresh);
  events_->when_settled([this](const Result<>& outcome) {
    if (outcome) return;
    auto used = std::make_shared<settings::Settings>(*settings_);
    events_->put_sections(*used);
    settings_ = std::move(used);
  });
  return {};
}

Result<std::unique_ptr<BrokerPlane>> Assembly::open_broker(const settings::Settings& settings,
                                                           const BrokerTls& tls) const {
  return BrokerPlane::open(settings, ports_, *storage_, *access_, *events_, tls);
}

BrokerSide Assembly::broker_side(const BrokerPlane* broker) const {
  const auto collect = [this](size_t max, Interest::Got got) {
    if (!broker_) return got({}, false);
    broker_->broker().filters(max, std::move(got));
  };
  BrokerSide out{broker ? &broker->sink() : nullptr, collect};
  if (broker) out.retained = &broker->retained();
  out.cluster.copy_required = [this] { return settings_->cluster.replicas_required; };
  if (!broker || !broker->hub()) return out;
  out.cluster.peers = &broker->hub()->peers();
  out.cluster.has_left = [broker] { return broker->has_left(); };
  out.cluster.has_replicas = [broker] { return broker->replication() && broker->replication()->wants_replicas(); };
  out.cluster.quorum_since = [this] { return storage_->tables().quorum_since(); };
  return out;
}

void Assembly::use_data_level(DataLevel level) {
  storage_->set_data_level(level);
  if (broker_) broker_->broker().indexes().data_level = level;
}

port::Peers* Assembly::peers() const {
  return broker_ && broker_->hub() ? &broker_->hub()->peers() : nullptr;
}

port::Membership* Assembly::membership() const {
  return broker_ ? broker_->membership() : nullptr;
}

std::optional<admin::ClusterView> Assembly::cluster() const {
  if (!broker_ || !broker_->hub()) return std::nullopt;
  admin::ClusterView out = cluster_view(*settings_, broker_->hub()->status());
  out.ready = out.ready && !broker_->broker().listeners_held();
  replica::Status replication = broker_->replication()->status();
  out.replicas = std::move(replication.replicas);
  out.replica_trouble = std::move(replication.trouble);
  std::ranges::move(values_of(replication.counters), std::back_inserter(out.numbers));
  std::ranges::move(values_of(events_->copies().counters), std::back_inserter(out.numbers));
  if (membership()) out.membership = membership()->view();
  out.journal_failed = !replication.journal_fault.empty();
  out.in_minority = replication.counters.replicas_wanted > 0 && !storage_->tables().current();
  out.awaits_replicas = out.ready && !out.disk_full && !replication.start_obstacle.empty();
  if (out.awaits_replicas) out.obstacle = replication.start_obstacle;
  if (out.disk_full) out.obstacle = "the disk has no room for sessions, so they move to other nodes";
  if (out.journal_failed) out.obstacle = "the journal cannot be written: " + replication.journal_fault;
  out.ready = out.ready && !out.membership.outside && out.obstacle.empty();
  return out;
}

Assembly::~Assembly() {
  last_flush_.reset();
  if (events_) events_->disconnect();  // its targets refer to the broker
}

/// Wills come first, so that other sites see the devices go offline now. A will that its link does not take in time
/// waits in its route for the next start.
void Assembly::stop(std::move_only_function<void(bool clean)> done) {
  const Instant began = ports_.loop.now();
  if (!broker_ || broker_->broker().stats().will_bytes.get() == 0) return finish_events(began, std::move(done));
  const auto flushed = std::make_shared<bool>(false);
  broker_->broker().publish_wills([this, flushed] {
    if (*flushed) return;
    last_flush_ =
        std::make_unique<Flush>(Flush::Parts{ports_.loop, *events_, storage_->committer(), [] { return false; }},
                                admin::FlushRequest{kLastWills}, [flushed](const auto&) { *flushed = true; });
  });
  await([flushed] { return *flushed; }, began + kLastWills,
        [this, began, flushed, done = std::move(done)](bool) mutable {
          *flushed = true;
          last_flush_.reset();
          finish_events(began, std::move(done));
        });
}

void Assembly::finish_events(Instant began, std::move_only_function<void(bool)> done) {
  events_->finish();
  if (broker_ && broker_->replication()) broker_->replication()->announce_stop();
  // LSD's protocol has no way to ask which events arrived: an answer now means that they are not sent again after the
  // next start. Our links can ask, but only while the receiver is reachable.
  await([this] { return events_->drained(); }, ports_.loop.now() + kLastAnswers,
        [this, began, done = std::move(done)](bool) mutable { write_all(began, std::move(done)); });
}

void Assembly::write_all(Instant began, std::move_only_function<void(bool)> done) {
  if (broker_) broker_->broker().stop();
  storage_->clock_keeper().stop();
  // Shared, because a write that misses the deadline may still end later.
  const auto written = std::make_shared<bool>(false);
  events_->stop([written] { *written = true; });
  const auto idle = [this, written] {
    return *written && (!broker_ || broker_->broker().drained()) && !storage_->committer().busy();
  };
  const Instant deadline = began + kStopBound;
  await(idle, deadline, [this, deadline, done = std::move(done)](bool clean) mutable {
    storage_->deferred_syncs().checkpoint(true);
    // Jobs run in order: when this one is done, all others are.
    const auto last = std::make_shared<bool>(false);
    ports_.disk.run([] {}, [last] { *last = true; });
    members::Membership* const member = broker_ ? broker_->membership() : nullptr;
    if (member) member->stop();
    await([last, member] { return *last && (!member || member->stopped()); }, deadline,
          [clean, last, done = std::move(done)](bool) mutable { done(clean && *last); });
  });
}

void Assembly::await(std::function<bool()> ready, Instant deadline, std::move_only_function<void(bool ready)> then) {
  const bool is_ready = ready();
  if (is_ready || ports_.loop.now() >= deadline) return then(is_ready);
  timer_->start(kLookEvery, [this, ready = std::move(ready), deadline, then = std::move(then)]() mutable {
    await(std::move(ready), deadline, std::move(then));
  });
}

}  // namespace ph::node
