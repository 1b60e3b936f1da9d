// The hub constructs these objects and passes messages and packets to them. Each uses only those before it:
//
//   Context, PeerQueue, TableSync, RetainedSync, Forwarder, Publisher, ForwardingRecords, SessionMoves, PeerIntake
#include "service/cluster/hub.h"

#include <mutex>

#include "base/log.h"
#include "service/cluster/peer_intake.h"

namespace ph::cluster {
namespace {

constexpr Duration kHubTick = 100ms;
constexpr Duration kStopTimeout = 1s;
constexpr Duration kStopCheck = 5ms;
constexpr Duration kReadyTimeout = 30s;  // for the tables of peers that are up at the start

TableStatus status_of(const NodeRows& rows) {
  return {rows.present, rows.online, rows.routes, rows.digest};
}

class HubImpl final : public Hub, public broker::HubPort, broker::WorkerMail::Owner, Transport::Handler {
 public:
  HubImpl(Options options, broker::Broker& broker, broker::Journal& journal, broker::WorkerPlace place)
      : context_(std::move(options), broker, journal, *place.loop, *this), ticker_(place.loop->make_timer()) {
    context_.transport = Transport::make(context_.options, context_.number(), *place.loop, *place.network, *this);
    for (uint32_t node = 0; node < context_.peers.size(); ++node) queues_.emplace_back(context_, node);
  }
  Result<> load() {
    PH_TRY(loaded_);
    update_status();
    return rows_.load();
  }

  // Hub
  void set_policy(Policy policy) override {
    context_.loop.post([this, policy] { context_.options.policy = policy; });
  }
  Status status() const override {
    const std::lock_guard lock(status_mutex_);
    return status_;
  }

 private:
  // broker::HubPort
  port::Loop& journal_loop() override { return context_.loop; }
  void on_durable(uint64_t turn) override {
    context_.durable.on_durable(turn);
    context_.mail.schedule_push();
  }
  void on_durable_ack(uint32_t, uint64_t) override {}  // the hub waits for no worker's disk
  broker::WorkerMail& mail() override { return context_.mail; }
  uint64_t restore_retained(const session::MessagePtr& message, uint64_t version) override {
    return retained_.restore(message, version);
  }
  Result<> recover() override;
  void redo(const session::MessagePtr& message, uint64_t publisher, bool routed) override;
  Result<> start() override;
  void set_options(const broker::BrokerOptions& options) override { context_.broker_options = options; }
  std::vector<std::string> filters(size_t max, bool& rest) override { return rows_.filters(max, rest); }
  void stop(port::Task done) override { drain(context_.loop.now() + kStopTimeout, std::move(done)); }

  // broker::WorkerMail::Owner
  void on_message(uint32_t from, broker::WorkerMessage& message) override;
  void before_push() override;

  // Transport::Handler
  void on_connected(uint32_t node, const PeerIdentity& identity) override;
  void on_disconnected(uint32_t node) override;
  void on_state(uint32_t node, PeerState state) override;
  void on_packet(uint32_t node, Channel channel, ByteView packet) override;

  void tick();
  void drain(Instant deadline, port::Task done);
  bool has_tables() const;
  void update_status();

  Context context_;
  const Result<> loaded_ = context_.load();  // the other objects take numbers
  PeerQueues queues_;
  TableSync rows_{context_};
  RetainedSync retained_{context_};
  Forwarder forwarder_{context_, queues_};
  Publisher publisher_{context_, forwarder_, retained_};
  ForwardingRecords records_{context_, rows_, queues_};
  SessionMoves moves_{context_, rows_, queues_, forwarder_, records_};
  PeerIntake intake_{context_, publisher_, forwarder_, moves_};
  std::unique_ptr<port::Timer> ticker_;
  Instant started_{};
  mutable std::mutex status_mutex_;
  Status status_;
};

// --- start and stop

Result<> HubImpl::recover() {
  rows_.recovered();
  records_.recover();
  PH_TRY(retained_.load());
  PH_TRY(moves_.recover());
  return forwarder_.recover();
}

void HubImpl::redo(const session::MessagePtr& message, uint64_t publisher, bool routed) {
  // With a new version, a stored value would replace those that other nodes have accepted since the crash.
  if (message->retain && !retained_.has(*message)) {
    const session::MessagePtr value = session::without_records(message);
    const uint64_t version = context_.stamp();
    if (retained_.set(value, version)) retained_.send_to_workers(value, version);
  }
  if (!routed) publisher_.on(0, broker::ClusterPublish{.message = message, .publisher = publisher});
  // The broker ends the message's record next, so the journal needs the changes of hub and workers now.
  context_.end_turn();
  context_.mail.exchange_now();
}

Result<> HubImpl::start() {
  PH_TRY(context_.transport->start());
  started_ = context_.loop.now();
  ticker_->start({}, [this] { tick(); });
  return {};
}

void HubImpl::drain(Instant deadline, port::Task done) {
  context_.mail.push();
  for (uint32_t node = 1; node < queues_.size() && context_.loop.now() < deadline; ++node)
    if (context_.peers[node].up() && !queues_[node].empty())
      return ticker_->start(kStopCheck,
                            [this, deadline, done = std::move(done)]() mutable { drain(deadline, std::move(done)); });
  ticker_->cancel();
  context_.transport->stop();
  done();
}

// --- turns

void HubImpl::on_message(uint32_t from, broker::WorkerMessage& message) {
  using namespace broker;
  context_.mail.schedule_push();
  std::visit(
      Overloaded{
          [&](ClusterPublish& m) {
            if (m.message->qos == 2) rows_.note_qos2(m.publisher);
            publisher_.on(from, m);
          },
          [&](Redistribute& m) { publisher_.on(m); },
          [&](DeliveryPtr& m) { forwarder_.dispatch(std::move(*m)); },
          [&](ClusterSync& m) { rows_.when_known([this, from, m] { context_.mail.send(from, HubReply{m.request}); }); },
          [&](FilterAnnounced& m) {
            const bool present = context_.table.set_worker(m.filter, from, m.present);
            rows_.write({filter_row_key(m.filter), {}, false, !present});
          },
          [&](SubscriptionReported& m) {
            if (m.options && m.options->qos == 2) rows_.note_qos2(m.uid);
            const bool durable = context_.table.find_session(kSelf, m.uid)->durable;
            rows_.write({session_row_key(m.uid, m.filter), m.options ? pack(*m.options) : "", durable, !m.options});
          },
          [&](SessionGone& m) { rows_.remove_session(m.uid); },
          [&](auto& m) { moves_.on(from, m); },
      },
      std::get<ToHub>(message));
}

void HubImpl::before_push() {
  intake_.pump();
  for (uint32_t node = 1; node < queues_.size(); ++node)
    context_.table.set_reachable(node, context_.peers[node].up() && context_.peers[node].table_current);
  for (const std::string& key : context_.table.take_changed()) moves_.advance(key);
  rows_.pump();
  for (PeerQueue& queue : queues_) queue.pump();
  publisher_.check_spools();
  context_.end_turn();
}

void HubImpl::tick() {
  ticker_->start(kHubTick, [this] { tick(); });
  if (!context_.shared.ready && (has_tables() || context_.loop.now() - started_ >= kReadyTimeout)) {
    context_.shared.ready = true;
    log_info("cluster_node_ready", {{"peers_up", std::ranges::count_if(context_.peers, &Peer::up)}});
  }
  for (uint32_t node = 1; node < queues_.size(); ++node) {
    queues_[node].tick();
    if (context_.peers[node].connected) records_.report(node, moves_.installed(node));
  }
  rows_.tick();
  retained_.tick();
  forwarder_.tick();
  records_.tick();
  moves_.tick();
  update_status();
  context_.mail.push();
}

bool HubImpl::has_tables() const {
  for (uint32_t node = 1; node < queues_.size(); ++node) {
    const Peer& peer = context_.peers[node];
    if (peer.state == PeerState::unknown || (peer.connected && !(peer.table_current && retained_.compared(node))))
      return false;
  }
  return true;
}

void HubImpl::update_status() {
  Status out{context_.shared.ready, status_of(context_.table.node(kSelf)), 0, retained_.digest(), context_.counters};
  out.counters.forwarding_records = records_.size();
  out.routes_digest = out.table.digest;
  for (uint32_t node = 1; node < queues_.size(); ++node) {
    Peer& peer = context_.peers[node];
    peer.counters.spool_records = peer.record.spool_records;
    peer.counters.spool_bytes = peer.record.spool_bytes;
    out.peers.push_back({context_.name(node), context_.options.peers[node - 1].metadata.to_string(),
                         context_.transport->status(node), peer.up() && peer.table_current && peer.retained_equal,
                         publisher_.spool_full(node), status_of(context_.table.node(node)), peer.counters});
    out.routes_digest += out.peers.back().table.digest;
  }
  const std::lock_guard lock(status_mutex_);
  std::swap(status_, out);
}

// --- peers

void HubImpl::on_connected(uint32_t node, const PeerIdentity& identity) {
  PeerRecord& record = context_.change_record(node);
  const bool replaced = record.node_id != identity.id.bytes();
  const bool restarted = replaced || record.incarnation != identity.incarnation;
  if (replaced ||
      (restarted && identity.incarnation <=
                        std::max(record.incarnation, record.received))) {  // its positions and versions begin again
    if (!record.node_id.empty()) log_warn("cluster_peer_replaced", {{"peer", context_.name(node)}});
    record.received = record.retained_upto = record.table_version = context_.table.node(node).version = 0;
  }
  record.node_id = identity.id.bytes();
  record.incarnation = identity.incarnation;
  context_.peers[node].connected = true;
  queues_[node].on_connected(restarted);
  rows_.on_connected(node, restarted);
  retained_.on_connected(node);
  records_.on_connected(node);
}

void HubImpl::on_disconnected(uint32_t node) {
  Peer& peer = context_.peers[node];
  peer.connected = peer.table_current = peer.retained_equal = false;
  peer.delayed.clear();
  intake_.on_disconnected(node);
  context_.mail.schedule_push();
}

void HubImpl::on_state(uint32_t node, PeerState state) {
  context_.peers[node].state = state;
  if (state == PeerState::down) queues_[node].drop_unsent();
  queues_[node].tick();
  context_.mail.schedule_push();
}

void HubImpl::on_packet(uint32_t node, Channel channel, ByteView packet) {
  context_.mail.schedule_push();
  if (channel == Channel::messages) return intake_.on_packet(node, packet);
  const auto decoded = peer::unpack<peer::Metadata>(packet);
  if (!decoded) return context_.transport->reset(node, "invalid packet");
  std::visit(broker::Overloaded{
                 [&](const peer::Ack& p) { queues_[node].on(p); },
                 [&](const peer::Progress& p) { records_.on(node, p); },
                 [&](const peer::Claim& p) { moves_.on(node, p); },
                 [&](const peer::FenceDone& p) { forwarder_.on(node, p); },
                 [&](const peer::RetainedQuery& p) { retained_.on(node, p); },
                 [&](const peer::RetainedAnswer& p) { retained_.on(node, p); },
                 [&](const auto& p) { rows_.on(node, p); },
             },
             *decoded);
}

}  // namespace

Result<std::unique_ptr<Hub>> Hub::open(Options options, broker::Broker& broker, broker::Journal& journal,
                                       broker::WorkerPlace place) {
  auto hub = std::make_unique<HubImpl>(std::move(options), broker, journal, place);
  PH_TRY(hub->load());
  broker.attach(*hub);
  return hub;
}

}  // namespace ph::cluster
