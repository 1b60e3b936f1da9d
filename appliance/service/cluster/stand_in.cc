#include "service/cluster/stand_in.h"

namespace ph::cluster {

/// A loop whose posted tasks are dropped after close(), so that its users can be destroyed while the thread continues.
/// It has the wall clock of the failed node, because the times in the journal are from that clock.
class StandIn::ScopedLoop final : public port::Loop, public std::enable_shared_from_this<ScopedLoop> {
 public:
  ScopedLoop(port::Loop& loop, Duration shift)
      : loop_(loop), shift_(std::chrono::duration_cast<WallTime::duration>(shift)) {}

  Instant now() const override { return loop_.now(); }
  Instant exact_now() const override { return loop_.exact_now(); }
  WallTime wall_now() const override { return loop_.wall_now() + shift_; }
  std::unique_ptr<port::Timer> make_timer() override { return loop_.make_timer(); }
  Random& random() override { return loop_.random(); }
  void post(port::Task task) override {
    loop_.post([self = shared_from_this(), posted = std::move(task)]() mutable {
      if (!self->closed_) posted();
    });
  }
  /// Returns a task for any thread that posts `task`.
  port::Task bind(port::Task task) {
    return [self = shared_from_this(), bound = std::move(task)]() mutable { self->post(std::move(bound)); };
  }
  void close() { closed_ = true; }

 private:
  port::Loop& loop_;
  const WallTime::duration shift_;
  bool closed_ = false;
};

namespace {

/// Keeps the limits of sessions. Their next node applies the access rules.
broker::BrokerOptions without_clients(broker::BrokerOptions options) {
  options.listeners.clear();
  options.security = {};
  options.overload = {};
  options.sys_interval = {};
  options.on_filters = nullptr;
  return options;
}

}  // namespace

Result<std::unique_ptr<StandIn>> StandIn::open(StandInSetup setup, const Context& own, broker::WorkerPlace place,
                                               port::Loop& event_loop, Hosts& hosts,
                                               const std::vector<ShardPlace>& places) {
  auto out = std::make_unique<StandIn>();
  ScopedLoop& loop = *(out->loop_ = std::make_shared<ScopedLoop>(*place.loop, setup.clock_shift));
  out->store_ = std::move(setup.store);
  PH_ASSIGN(out->journal_, broker::Journal::open(broker::Durability::fsync, loop, *out->store_, *setup.committer));
  out->journal_->elapsed = own.journal.elapsed;
  out->journal_->set_writer([&loop, &event_loop, write = std::move(setup.write)](broker::JournalWrite batch) {
    batch.written = loop.bind(std::move(batch.written));
    batch.done = loop.bind(std::move(batch.done));
    event_loop.post([write, posted = std::move(batch)]() mutable { write(std::move(posted)); });
  });
  out->broker_ = std::make_unique<broker::Broker>(without_clients(own.broker_options),
                                                  std::vector{broker::WorkerPlace{&loop, place.network}}, nullptr,
                                                  &loop, out->journal_.get(), true);
  out->broker_->cluster_state().stand_in = true;
  const ShardOptions options{.name = setup.shard,
                             .node_id = setup.node_id,
                             .replicated = true,
                             .managed = true,
                             .policy = own.options.policy,
                             .clock_shift = setup.clock_shift,
                             .note_gap = own.options.note_gap,
                             .failed_node = setup.shard.substr(0, setup.shard.find('#'))};
  Shard& shard = *(out->shard_ = std::make_unique<Shard>(options, *out->broker_, *out->journal_, loop, hosts));
  PH_TRY(shard.load(places));
  out->broker_->attach(shard);
  PH_TRY(out->broker_->start());
  shard.peers().set(places);
  shard.end().drain([&shard, &event_loop, drained = std::move(setup.drained)]() mutable {
    shard.context().links.disable();
    event_loop.post(std::move(drained));
  });
  return out;
}

void StandIn::add_drops(HubCounters& to) {
  const session::Counters sessions = broker_->stats();
  const auto add = [&](uint64_t HubCounters::* member, uint64_t total) {
    to.*member += total - std::exchange(added_.*member, total);
  };
  add(&HubCounters::dropped_session_ended, shard_->context().counters.dropped_session_ended);
  add(&HubCounters::fence_timeouts, shard_->context().counters.fence_timeouts);
  add(&HubCounters::stand_in_dropped_queue_full, sessions.dropped_queue_full);
  add(&HubCounters::stand_in_dropped_expired, sessions.dropped_expired);
  add(&HubCounters::stand_in_dropped_session_ended, sessions.dropped_session_ended);
}

StandIn::~StandIn() {
  loop_->close();
}

}  // namespace ph::cluster
