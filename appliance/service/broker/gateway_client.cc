#include "service/broker/gateway_client.h"

#include <algorithm>
#include <utility>

#include "codec/mqtt/text.h"
#include "core/session/gateway_session.h"
#include "service/broker/worker.h"

namespace ph::broker {
namespace {

constexpr Duration kGatewaySessionExpiry = std::chrono::days(30);  // the maximum of `command_expiry`
constexpr ByteView kCommandPath = "posthouse-via";                 // user property: a node that has had the command
constexpr size_t kCommandCost = 256;                               // of memory, besides its bytes
constexpr size_t kOfferedTopicsMax = 1024;                         // further ones may arrive twice
constexpr uint32_t kSubscriptionIds = (1U << 28) - 1;

/// A new session, or one from a backup, uses sequences again. Each connection therefore subscribes with a random
/// identifier, which the entries of the queue keep.
uint64_t command_id(const session::Message& message, const session::Copy& copy, uint64_t sequence) {
  const uint64_t epoch = copy.subscription_ids.empty() ? 0 : copy.subscription_ids.front();
  return mix_bits(fnv1a(message.topic, mix_bits(sequence)) + (epoch << 32 | crc32c(message.payload.view()))) | 1;
}

}  // namespace

GatewayClient::GatewayClient(Worker& worker, port::CommandRequest request, Slot slot,
                             std::function<void(port::CommandEvent)> emit)
    : worker_(worker),
      request_(std::move(request)),
      slot_(std::move(slot)),
      emit_(std::move(emit)),
      peer_{.address = request_.address, .accepted = worker.context().loop.now(), .encrypted = true} {
  *slot_ = this;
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
  for (const link::CommandFilter& f : request_.open.filters)
    if (!session.subscriptions().contains(f.filter) || std::ranges::count(request_.open.known, fnv1a(f.filter)) == 0)
      fresh_.push_back(f.filter);
  worker_.context().loop.post(task(&GatewayClient::subscribe));
  keep_alive();
}

void GatewayClient::subscribe() {
  std::vector<mqtt::Filter> filters;
  filters.reserve(request_.open.filters.size());
  for (const link::CommandFilter& f : request_.open.filters)
    filters.push_back({.filter = f.filter, .qos = f.qos, .retain_as_published = true});
  port::Loop& loop = worker_.context().loop;
  const auto epoch = static_cast<uint32_t>(1 + loop.random().below(kSubscriptionIds));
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
  emit_(std::move(state));
}

// --- commands

void GatewayClient::take(const session::MessagePtr& message, const session::Copy& copy, uint64_t sequence) {
  if (!*slot_) return;
  const Sent sent{copy.packet_id, copy.qos, message->bytes() + kCommandCost};
  const Duration life = life_of(*message, copy.retain);
  if (!admit(*message, life) || (copy.retain && offered_twice(*message))) return write_ack(sent);
  WorkerContext& context = worker_.context();
  link::Command command{{.id = copy.qos == 0 ? 0 : command_id(*message, copy, sequence),
                         .topic = message->topic,
                         .properties = message->properties,
                         .qos = copy.qos,
                         .retain = copy.retain,
                         .has_expiry = message->expiry.has_value(),
                         .life_ms = static_cast<uint64_t>(life / 1ms),
                         .waited = message->received < peer_.accepted},
                        message->payload};
  if (request_.open.passes_on) mqtt::put_user_property(command.properties, kCommandPath, context.options.node_name);
  sent_.push_back(sent);
  if (copy.qos == 0) qos0_bytes_ += sent.bytes;
  if (copy.qos == 0 && awaiting_disk_ == 0) return emit_(std::move(command));
  // The entry, and the acknowledgements that made room for it, must be on disk. After a crash or a failover, the
  // session then repeats at most one window of commands, under the same sequences.
  ++awaiting_disk_;
  context.durable->after(context.durable->turn(), [slot = slot_, command = std::move(command)]() mutable {
    if (!*slot) return;
    --(*slot)->awaiting_disk_;
    (*slot)->emit_(std::move(command));
  });
}

/// The present retained message of a topic is a state, which has no default expiry.
Duration GatewayClient::life_of(const session::Message& message, bool retain) const {
  const Duration waited = std::max(worker_.context().loop.now() - message.received, Duration());
  if (message.expiry) return std::chrono::seconds(*message.expiry) - waited;
  if (retain) {
    const session::MessagePtr present = worker_.retained().of_topic(message.topic).find(message.topic);
    if ((present ? present->payload.view() : ByteView()) == message.payload.view()) return kGatewaySessionExpiry;
  }
  return request_.expiry - waited;
}

/// The filters are checked again, because the message may have been queued under an earlier grant.
bool GatewayClient::admit(const session::Message& message, Duration life) {
  const link::ChannelOpen& open = request_.open;
  bool returns = message.origin.gateway == fnv1a(open.name);
  mqtt::for_each_user_property(message.properties, [&](ByteView name, ByteView value) {
    returns = returns || (name == kCommandPath && value == open.name);
  });
  session::Counters& counters = worker_.context().counters;
  if (std::ranges::none_of(open.filters, [&](const auto& f) { return mqtt::matches(f.filter, message.topic); }))
    counters.receive_denied.add();
  else if (life < 1ms)
    counters.dropped_expired.add();
  else if (message.bytes() > link::kCommandBytesMax)
    counters.dropped_too_large.add();
  else
    return !returns;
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
    const Sent sent = sent_.front();
    sent_.pop_front();
    acknowledged_bytes_ += sent.bytes;
    if (sent.qos == 0) qos0_bytes_ -= sent.bytes;
    write_ack(sent);
  }
  if (!mark_ || qos0_bytes_ > *mark_) return;
  mark_.reset();
  connection_->on_drained(*this);
}

}  // namespace ph::broker
