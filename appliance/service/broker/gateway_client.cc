#include "service/broker/gateway_client.h"

#include <algorithm>
#include <utility>

#include "base/log.h"
#include "codec/mqtt/text.h"
#include "core/session/gateway_session.h"
#include "service/broker/command_reporter.h"
#include "service/broker/worker.h"

namespace ph::broker {
namespace {

constexpr Duration kGatewaySessionExpiry = std::chrono::days(30);  // the maximum of `command_expiry`
constexpr Duration kCommandAgeMax = std::chrono::years(100);
constexpr Duration kQos0Life = 10s;
constexpr Duration kOfferAgain = 200ms;
constexpr ByteView kCommandPath = "posthouse-via";  // user property: a node that has had the command
constexpr size_t kCommandCost = 256;                // of memory, besides its bytes
constexpr size_t kOfferedTopicsMax = 1024;          // further ones may arrive twice
constexpr Duration kFailoverPoll = 20ms;

// A subscription identifier has 28 bits: a random number, and a hash of the gateway's node id. The session stores it,
// and takes it to other members. In sessions of release 0.3.0 all bits are random, so the option No Local, which has no
// effect on a client that never publishes, shows that an identifier has the hash.
constexpr uint32_t kMachineHashes = 1U << 12;
constexpr uint32_t kRandomEpochs = (1U << 16) - 1;

uint32_t machine_hash(const link::ChannelOpen& open) {
  return static_cast<uint32_t>(mix_bits(fnv1a(open.node)) % kMachineHashes);
}

bool has_filter(const link::ChannelOpen& open, ByteView topic) {
  return std::ranges::any_of(open.filters, [&](const auto& f) { return mqtt::matches(f.filter, topic); });
}

/// Returns true if the gateway cannot have the ids of the commands that the session has sent so far.
bool is_replaced(const link::ChannelOpen& open, const session::Subscription& last) {
  return open.known.empty() || (last.no_local && last.id % kMachineHashes != machine_hash(open));
}

/// The present retained message of a topic is a state, which stays valid however long it has waited.
bool is_state(Worker& worker, const session::Message& message, bool retain) {
  if (!retain) return false;
  const session::MessagePtr present = worker.retained().of_topic(message.topic).find(message.topic);
  return (present ? present->payload.view() : ByteView()) == message.payload.view();
}

/// A new session, or one from a backup, uses sequences again. Each connection therefore subscribes with a random
/// identifier, which the entries of the queue keep.
uint64_t command_id(const session::Message& message, const session::Copy& copy, uint64_t sequence) {
  const uint64_t epoch = copy.subscription_ids.empty() ? 0 : copy.subscription_ids.front();
  return mix_bits(fnv1a(message.topic, mix_bits(sequence)) + (epoch << 32 | crc32c(message.payload.view()))) | 1;
}

bool has_own_expiry(const session::Message& message) {
  return message.expiry && message.lifetime != session::Lifetime::command_default;
}

}  // namespace

GatewayClient::GatewayClient(Worker& worker, CommandReporter& reporter, port::CommandRequest request, Slot slot,
                             std::function<void(port::CommandEvent)> emit)
    : worker_(worker),
      reporter_(reporter),
      request_(std::move(request)),
      slot_(std::move(slot)),
      emit_(std::move(emit)),
      peer_{.address = request_.address, .accepted = worker.context().loop.now(), .encrypted = true},
      offer_timer_(worker.context().loop.make_timer()) {
  *slot_ = this;
  if (!request_.other_broker) return;
  const Duration unserved = std::min<uint64_t>(request_.open.unserved_ms, kGatewaySessionExpiry / 1ms) * 1ms;
  failover_ = std::make_unique<Failover>(
      Failover{.stale_before = peer_.accepted - unserved, .timer = worker.context().loop.make_timer()});
}

void GatewayClient::connect(std::unique_ptr<GatewayClient> client, std::shared_ptr<const ListenerOptions> listener) {
  GatewayClient& self = *client;
  Connections& connections = self.worker_.connections();
  self.connection_ = &connections.add(std::make_unique<ClientConnection>(
      self.worker_, connections.next_id(), std::move(client), std::move(listener), self.peer_.accepted));
  const std::string id = std::string(session::kGatewayPrefix) + self.request_.open.name;
  mqtt::Connect packet{.clean_start = false, .client_id = id};
  packet.properties.session_expiry = static_cast<uint32_t>(kGatewaySessionExpiry / 1s);
  packet.properties.receive_maximum = uint16_t{link::kCommandsInFlightMax};
  mqtt::encode(packet, self.packets_);
  self.flush();
}

port::Task GatewayClient::task(void (GatewayClient::*member)()) const {
  return [slot = slot_, member] {
    if (*slot) ((*slot)->*member)();
  };
}

// --- packets

void GatewayClient::send_copy(ByteView bytes) {
  const auto framed = mqtt::next_frame(bytes, bytes.size());
  if (!*slot_ || !framed || !framed->frame) return;
  const auto packet = mqtt::decode(*framed->frame, mqtt::Version::v5);
  PH_ASSERT(packet.has_value(), "the broker writes valid packets");
  if (const auto* connack = std::get_if<mqtt::Connack>(&*packet)) {
    if (!is_error(connack->reason)) return accepted();
    fault_ = mqtt::name(connack->reason);
  } else if (const auto* end = std::get_if<mqtt::Disconnect>(&*packet)) {
    fault_ = mqtt::name(end->reason);
  } else if (const auto* release = std::get_if<mqtt::Ack>(&*packet)) {
    const auto complete = mqtt::short_ack(mqtt::PacketType::pubcomp, release->packet_id);
    write({complete.data(), complete.size()});
  }
}

void GatewayClient::write_ack(const Sent& sent) {
  if (sent.qos == 0) return;
  const auto ack = mqtt::short_ack(sent.qos == 1 ? mqtt::PacketType::puback : mqtt::PacketType::pubrec, sent.packet_id);
  write({ack.data(), ack.size()});
}

void GatewayClient::write(ByteView bytes) {
  packets_ += bytes;
  if (!packets_.empty() && !std::exchange(flush_posted_, true))
    worker_.context().loop.post(task(&GatewayClient::flush));
}

void GatewayClient::flush() {
  flush_posted_ = false;
  if (paused_ || packets_.empty()) return;
  const std::string packets = std::exchange(packets_, {});
  const size_t taken = connection_->on_data(*this, packets).bytes;
  packets_.insert(0, packets, taken);
}

void GatewayClient::pause_reading(bool paused) {
  paused_ = paused;
  if (!paused) write({});
}

void GatewayClient::close(Duration) {
  if (!std::exchange(*slot_, nullptr)) return;
  emit_(link::ChannelClose{"the broker has ended the connection: " + fault_});
  worker_.context().loop.post([this] {  // only on_close() ends the life of this object
    flush();
    connection_->on_close(*this, Error{port::net_errors::closed_here});
  });
}

/// `broker.keep_alive_max` applies to this client, too. The packets stay within the process.
void GatewayClient::keep_alive() {
  if (connection_->keep_alive() == 0) return;
  std::string ping;
  mqtt::encode(mqtt::Pingreq{}, mqtt::Version::v5, ping);
  write(ping);
  if (!ping_) ping_ = worker_.context().loop.make_timer();
  ping_->start(connection_->keep_alive() * 500ms, task(&GatewayClient::keep_alive));
}

// --- subscriptions

/// Runs before the session sends its first message.
void GatewayClient::accepted() {
  session::Session& session = *connection_->client->session;
  connection_->taker = this;
  resumed_ = !session.subscriptions().empty();
  replaced_ = resumed_ && is_replaced(request_.open, session.subscriptions().begin()->second);
  for (const link::CommandFilter& f : request_.open.filters)
    if (!session.subscriptions().contains(f.filter) || std::ranges::count(request_.open.known, fnv1a(f.filter)) == 0)
      fresh_.push_back(f.filter);
  if (!request_.open.retained.empty()) fresh_.clear();
  worker_.context().loop.post(task(&GatewayClient::subscribe));
  keep_alive();
}

void GatewayClient::subscribe() {
  std::vector<mqtt::Filter> filters;
  filters.reserve(request_.open.filters.size());
  for (const link::CommandFilter& f : request_.open.filters)
    filters.push_back({.filter = f.filter, .qos = f.qos, .no_local = true, .retain_as_published = true});
  port::Loop& loop = worker_.context().loop;
  const auto epoch =
      static_cast<uint32_t>(1 + loop.random().below(kRandomEpochs)) * kMachineHashes + machine_hash(request_.open);
  fault_ = worker_.subscriptions().replace(
      *connection_->client, filters, epoch,
      [&loop, then = task(&GatewayClient::subscribed)]() mutable { loop.post(std::move(then)); });
}

void GatewayClient::subscribed() {
  offered_at_ = worker_.context().loop.exact_now();
  worker_.subscriptions().offer_retained(connection_->id(), fresh_);
  link::ChannelState state{.served = true, .refused = !fault_.empty(), .trouble = fault_};
  for (const auto& [filter, options] : connection_->client->session->subscriptions())
    state.filters.push_back(fnv1a(filter));
  state.resumed = resumed_;
  if (!request_.open.retained.empty()) state.runs = worker_.retained().indexes().retained.runs().runs;
  if (failover_) {
    failover_->state = std::move(state);
    end_failover();
  } else {
    emit_(std::move(state));
  }
  if (!request_.open.retained.empty()) {
    differences_ = std::make_unique<GatewayRetained>(worker_.retained().indexes(), request_.open);
    differences_->compare(peer_.accepted);
    // Older values that are on their way from other workers come first.
    worker_.offers().select(
        {request_.open.filters.front().filter},
        [then = task(&GatewayClient::offer_differences)](const RetainedOffers::Filters&) mutable { then(); });
  }
}

/// With the state, the gateway notes this broker as its last one. If the channel ended while stale commands are still
/// queued, the next one would be no failover, and would run them. So the state waits until their removal is on disk.
/// Commands wait for the state, or the other broker would not learn that the gateway has run some from here.
void GatewayClient::end_failover() {
  if (!connection_->client) return;
  const session::Session& session = *connection_->client->session;
  if (!packets_.empty() || !(failover_->passed || session.queued() + session.in_flight() == 0))
    return failover_->timer->start(kFailoverPoll, task(&GatewayClient::end_failover));
  WorkerContext& context = worker_.context();
  context.durable->after(context.durable->turn(), [slot = slot_] {
    if (!*slot) return;
    Failover& ended = *(*slot)->failover_;
    (*slot)->emit_(std::move(*ended.state));
    for (link::Command& command : std::exchange(ended.held, {})) (*slot)->emit_(std::move(command));
    ended.announced = true;
  });
}

// --- commands

void GatewayClient::take(const session::MessagePtr& message, const session::Copy& copy, uint64_t sequence) {
  if (!*slot_) return;
  const Sent sent{copy.packet_id, copy.qos, message->bytes() + kCommandCost};
  const Duration life = life_of(worker_, *message, copy.retain, request_.expiry);
  if (!admit(*message, copy, life) || (copy.retain && offered_twice(*message))) return write_ack(sent);
  WorkerContext& context = worker_.context();
  link::Command command = command_of(*message, copy, life);
  if (copy.qos > 0) command.id = command_id(*message, copy, sequence);
  command.wants_outcomes = request_.open.reports_outcomes && reporter_.asks_gateway(request_.open.name, *message);
  // The gateway's digests are older than this command, so the comparison would send its value again.
  const bool compares = differences_ || offered_at_ == Instant::max();
  if (compares && !command.retained.empty() && retained_.size() < kOfferedTopicsMax)
    retained_[fnv1a(message->topic)] = message->stamp.version;
  sent_.push_back({sent.packet_id, sent.qos, sent.bytes, command.id, message});
  if (copy.qos == 0) qos0_bytes_ += sent.bytes;
  if (copy.qos == 0 && awaiting_disk_ == 0) return pass_on(std::move(command));
  // The entry, and the acknowledgements that made room for it, must be on disk. After a crash or a failover, the
  // session then repeats at most one window of commands, under the same sequences.
  ++awaiting_disk_;
  auto stored = [slot = slot_, command = std::move(command)]() mutable {
    if (!*slot) return;
    --(*slot)->awaiting_disk_;
    (*slot)->pass_on(std::move(command));
  };
  // With a backlog, each wait would leave the window of the channel unused.
  const bool spaced = sent_.size() <= link::kCommandsInFlightMax / 2;
  context.durable->after(context.durable->turn(), std::move(stored), spaced);
}

/// The datacenter loads a price list with QoS 0 faster than the link carries it. The session drops such messages, but a
/// retained value is a state, which must arrive. So it follows when the channel has room again.
void GatewayClient::missed(ByteView topic) {
  if (request_.open.retained.empty() || offered_at_ == Instant::max()) return;  // the first comparison is still to come
  if (!differences_) {
    differences_ = std::make_unique<GatewayRetained>(worker_.retained().indexes(), request_.open);
    offer_timer_->start(kOfferAgain, task(&GatewayClient::offer_differences));
  }
  differences_->note_missed(topic);
}

/// The gateway was restored while this value waited at a relay, so the comparison of its channel did not find it.
void GatewayClient::note_echo(const session::Message& message) {
  if (link::RetainedRuns{request_.open.runs}.has_forgotten(message.stamp)) missed(message.topic);
}

link::Command GatewayClient::command_of(const session::Message& message, const session::Copy& copy,
                                        Duration life) const {
  // A message that has lost here has kept only its stamp. The gateway needs that, or its subscribers would end with it.
  const bool compares = !request_.open.retained.empty();
  const bool retain = copy.retain || (compares && message.stamp);
  link::Command out{
      {.topic = message.topic,
       .properties = message.properties,
       .qos = copy.qos,
       .retain = retain,
       .has_expiry = has_own_expiry(message),
       .life_ms = static_cast<uint64_t>(life / 1ms),
       .waited = message.received < peer_.accepted,
       .age_ms = static_cast<uint64_t>(
           std::clamp<Duration>(worker_.context().loop.now() - message.received, {}, kCommandAgeMax) / 1ms),
       .age_unknown = !message.age_exact},
      message.payload};
  if (request_.open.passes_on)
    mqtt::put_user_property(out.properties, kCommandPath, worker_.context().options.node_name);
  if (retain && compares)
    out.retained.push_back({message.stamp.version, message.stamp.origin, link::retained_bucket(message.topic),
                            message.offered, message.second_hand});
  return out;
}

/// Sends the retained messages that the gateway lacks, after its queue, which has older commands. They need no entry in
/// the session: if one is lost, the next comparison finds it.
void GatewayClient::offer_differences() {
  port::Loop& loop = worker_.context().loop;
  offer_timer_->cancel();
  if (differences_->search(loop.now())) return loop.post(task(&GatewayClient::offer_differences));
  const uint64_t own_origin = link::node_of_origin(worker_.retained().indexes().origin);
  while (connection_->client && connection_->client->session->queued() == 0 && awaiting_disk_ == 0 &&
         qos0_bytes_ < link::kChannelWindow) {
    const session::MessagePtr message = differences_->next(loop.now());
    if (!message && !differences_->has_missed()) return differences_.reset();
    if (!message) break;
    const auto queued = retained_.find(fnv1a(message->topic));
    if (queued != retained_.end() && message->stamp && queued->second == message->stamp.version) continue;
    const Duration life = life_of(worker_, *message, true, request_.expiry);
    if (!admit(*message, {.retain = true}, life)) continue;
    link::Command command = command_of(*message, {.qos = message->qos, .retain = true}, life);
    const RetainedStamp stamp = session::stamp_of(*message, own_origin);
    command.retained = {{stamp.version, stamp.origin, link::retained_bucket(message->topic), true,
                         link::node_of_origin(stamp.origin) != own_origin}};
    sent_.push_back({.bytes = message->bytes() + kCommandCost});
    qos0_bytes_ += sent_.back().bytes;
    pass_on(std::move(command));
  }
  offer_timer_->start(kOfferAgain, task(&GatewayClient::offer_differences));
}

void GatewayClient::pass_on(link::Command command) {
  if (failover_ && !failover_->announced) return failover_->held.push_back(std::move(command));
  emit_(std::move(command));
}

/// A state has no default expiry. Any other command that has waited through a downtime of unknown length may be of any
/// age, and has no life left. One with QoS 0 is meant for the moment, like the writes of Sparkplug.
Duration GatewayClient::life_of(Worker& worker, const session::Message& message, bool retain, Duration expiry) {
  const Duration waited = std::max(worker.context().loop.now() - message.received, Duration());
  if (message.expiry) return message.age_exact ? std::chrono::seconds(*message.expiry) - waited : Duration();
  if (is_state(worker, message, retain)) return kGatewaySessionExpiry;
  if (message.qos == 0) expiry = std::min(expiry, kQos0Life);
  return message.age_exact ? expiry - waited : Duration();
}

session::SessionDrop GatewayClient::cause_of_expiry(const session::Message& message) {
  if (has_own_expiry(message)) return DropReason::command_expired;
  return DropReason::command_expired_by_setting;
}

/// Returns a reason if the command may have run already, and the gateway would not notice the repetition.
std::optional<session::SessionDrop> GatewayClient::cause_of_doubt(const session::Message& message,
                                                                  const session::Copy& copy) {
  const bool stale = failover_ && message.received < failover_->stale_before;
  const bool unconfirmed = replaced_ && copy.dup && copy.qos == 2;
  if (failover_ && !stale && copy.qos > 0) failover_->passed = true;
  if (!stale && !unconfirmed) return std::nullopt;
  // The gateway must get a state. If it compares them, it needs no queued copy, which its devices would run again.
  if ((copy.qos == 0 || request_.open.retained.empty()) && is_state(worker_, message, copy.retain)) return std::nullopt;
  if (unconfirmed) return session::SessionDrop(DropReason::command_unconfirmed);
  return session::SessionDrop(DropReason::command_stale);
}

/// The filters are checked again, because the message may have been queued under an earlier grant.
bool GatewayClient::admit(const session::Message& message, const session::Copy& copy, Duration life) {
  const link::ChannelOpen& open = request_.open;
  bool returns = message.origin.gateway == fnv1a(open.name);
  mqtt::for_each_user_property(message.properties, [&](ByteView name, ByteView value) {
    returns = returns || (name == kCommandPath && value == open.name);
  });
  session::Counters& counters = worker_.context().counters;
  DropBook& book = worker_.context().commands;
  const DroppedMessages command{open.name, 1, copy.qos > 0};
  if (command.acknowledged) book.enter();
  std::optional<session::SessionDrop> why = cause_of_doubt(message, copy);
  if (!has_filter(open, message.topic)) {
    why = session::SessionDrop(DropReason::command_not_granted);
  } else if (life < 1ms) {
    why = cause_of_expiry(message);
  } else if (message.bytes() > link::kCommandBytesMax) {
    why = session::SessionDrop(DropReason::command_too_large);
  } else if (!why || returns) {
    if (command.acknowledged) book.leave();
    return !returns;
  }
  book.drop(counters, *why, command);
  reporter_.dropped(*connection_->client->session, message, why->reason, copy.dup);
  return false;
}

/// A replaced gateway gets the retained messages again, of which some may also wait in the queue.
bool GatewayClient::offered_twice(const session::Message& message) {
  if (message.received > offered_at_ || retained_.size() >= kOfferedTopicsMax ||
      std::ranges::none_of(fresh_, [&](const std::string& filter) { return mqtt::matches(filter, message.topic); }))
    return false;
  const uint64_t content = fnv1a(message.properties, crc32c(message.payload.view())) | uint64_t{1} << 63;
  return std::exchange(retained_[fnv1a(message.topic)], content) == content;
}

void GatewayClient::acknowledge(size_t commands) {
  PH_ASSERT(commands + awaiting_disk_ <= sent_.size(), "the link acknowledges only commands that it has got");
  for (; commands > 0; --commands) {
    report_arrival(sent_.front());
    const Sent sent = sent_.front();
    sent_.pop_front();
    acknowledged_bytes_ += sent.bytes;
    if (sent.qos == 0) qos0_bytes_ -= sent.bytes;
    write_ack(sent);
  }
  if (offer_timer_->pending()) offer_differences();
  if (!mark_ || qos0_bytes_ > *mark_) return;
  mark_.reset();
  connection_->on_drained(*this);
}

// --- outcomes

void GatewayClient::report_arrival(Sent& sent) {
  if (const session::MessagePtr command = std::exchange(sent.unreported, nullptr))
    reporter_.publish(request_.open.name, *command, link::CommandFate::at_gateway);
}

void GatewayClient::report(const link::ChannelOutcomes& batch) {
  for (const link::CommandOutcome& outcome : batch.outcomes) {
    if (!link::is_valid_report(outcome) || !has_filter(request_.open, outcome.topic)) {
      log_warn("command_outcome_ignored", {{"gateway", request_.open.name}});
      continue;
    }
    // A device can answer before the gateway has acknowledged the command.
    const auto sent = std::ranges::find(sent_, outcome.id, &Sent::id);
    if (outcome.id != 0 && sent != sent_.end())
      for (auto earlier = sent_.begin(); earlier != std::next(sent); ++earlier) report_arrival(*earlier);
    reporter_.publish(request_.open.name, outcome);
  }
  WorkerContext& context = worker_.context();
  const link::ChannelOutcomesTaken taken{static_cast<uint32_t>(batch.outcomes.size())};
  context.loop.post([&context, slot = slot_, taken] {  // after the tasks that publish them
    context.durable->after(context.durable->turn(), [slot, taken] {
      if (*slot) (*slot)->emit_(taken);
    });
  });
}

}  // namespace ph::broker
