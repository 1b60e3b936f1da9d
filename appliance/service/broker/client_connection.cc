#include "service/broker/client_connection.h"

#include "base/log.h"
#include "base/utf8.h"
#include "codec/mqtt/retained_refusal.h"
#include "service/broker/packet_log.h"
#include "service/broker/scram_exchange.h"
#include "service/broker/worker.h"

namespace ph::broker {
namespace {

constexpr Duration kTimeSlice = 10ms;       // maximum time for the packets of one client while others wait
constexpr uint32_t kFirstPackets = 4;       // the clock is read after each of them;
constexpr uint32_t kPacketsPerReading = 8;  // then less often, because most packets cost less than reading the clock
// For the client to read its last acknowledgements. If the socket closed while the client still sends, the kernel would
// reset the connection and discard them.
constexpr Duration kRefusalLinger = 10s;

}  // namespace

ClientConnection::ClientConnection(Worker& worker, uint64_t id, std::unique_ptr<port::Connection> socket,
                                   std::shared_ptr<const ListenerOptions> from, Instant now)
    : listener(std::move(from)),
      visit(*this, worker.context()),
      worker_(worker),
      id_(id),
      socket_(std::move(socket)),
      limits_(worker.context().channel_limits),
      channel_(*this, *limits_, worker.context().counters, now) {}

ClientConnection::~ClientConnection() = default;

port::Consumed ClientConnection::on_data(port::Connection&, ByteView bytes) {
  session::Channel::Consumed consumed;
  handle([&](Instant now) {
    consumed = channel_.input(bytes, now);
    worker_.context().counters.bytes_in.add(consumed.bytes);
    if (client && client->offer) worker_.offers().advance(*client);  // acks may have made room
    if (client && client->parked) worker_.events().unpark(*client);
    if (client && client->pressure) worker_.backpressure().moved(*client);
    if (client && client->watched) worker_.router().loads().update(*client);
    return consumed.bytes;
  });
  turn_.bytes_left = static_cast<uint32_t>(bytes.size() - consumed.bytes);
  return {consumed.bytes, consumed.wanted};
}

bool ClientConnection::authenticated(const std::optional<std::string>& username) {
  if (username) return socket_->authenticated(*username);
  return socket_->authenticated(peer().certificate_name.empty() ? peer().psk_identity : peer().certificate_name);
}

/// Runs `take`, which processes packets and returns the number of new bytes, and counts the client's input.
template <class Take>
void ClientConnection::handle(Take take) {
  const session::Counters& counters = worker_.context().counters;
  const uint64_t before = counters.messages_in.get();
  const uint64_t changes = worker_.context().durable_changes();
  turn_.began = worker_.context().loop.now();
  turn_.packets = 0;
  const size_t bytes = take(turn_.began);
  const bool changed = worker_.context().durable_changes() != changes;
  const uint64_t messages = counters.messages_in.get() - before;
  recent.add(messages, bytes, turn_.began);
  worker_.pauses().on_received(*this, messages, bytes, changed);
}

void ClientConnection::on_drained(port::Connection&) {
  worker_.connections().on_uncongested(*this);
  if (!channel_.open()) return;
  channel_.session()->on_drained(worker_.context().loop.now());
  if (client->offer) worker_.offers().advance(*client);
  if (client->parked) worker_.events().unpark(*client);
  if (client->pressure) worker_.backpressure().moved(*client);
  if (client->watched) worker_.router().loads().update(*client);
}

void ClientConnection::close() {
  if (!std::exchange(lingers, false)) socket_->close();
}

size_t ClientConnection::memory_bytes() const {
  return turn_.bytes_left + unsent_bytes() + (client ? client->session->memory_bytes() : 0);
}

void ClientConnection::abort() {
  const std::string bytes = std::to_string(memory_bytes());
  socket_->close(Duration::zero());
  visit.dismiss(Cause::memory_short, {{"bytes", bytes}});
}

void ClientConnection::on_timeout() {
  if (channel_.open()) return visit.report(Cause::keep_alive_timeout, {{"keep_alive", std::to_string(keep_alive())}});
  visit.report(channel_.opening() ? Cause::login_timeout : Cause::connect_timeout);
}

/// With TLS, the socket may not have had a whole record yet, so only the kernel knows that bytes arrive.
std::optional<Duration> ClientConnection::quiet_time() const {
  return socket_->transmission().quiet;
}

// --- the socket and the channel

void ClientConnection::on_close(port::Connection&, const Error& why) {
  if (why.code == port::net_errors::stalled) worker_.context().counters.slow_consumers.add();
  if (!channel_.closed()) log_socket_end(*this, why);
  if (trace) trace->closed(why.to_string());
  channel_.lost();
  worker_.remove(*this);
}

void ClientConnection::send(Slice bytes) {
  if (trace) trace->sent_payload(bytes.view());
  worker_.context().counters.bytes_out.add(bytes.size());
  socket_->send(std::move(bytes));
}

/// One call a packet; a large payload follows by send().
void ClientConnection::send_copy(ByteView bytes) {
  if (trace) trace->sent(bytes, version());
  worker_.context().counters.packets_out.add();
  worker_.context().counters.bytes_out.add(bytes.size());
  socket_->send_copy(bytes);
}

void ClientConnection::send_answer(ByteView bytes) {
  if (trace) trace->sent(bytes, version());
  worker_.context().counters.packets_out.add();
  worker_.context().counters.bytes_out.add(bytes.size());
  socket_->answer(bytes);
}

void ClientConnection::notify_below(size_t mark) {
  socket_->notify_below(mark);
  worker_.connections().on_congested(*this);
}

void ClientConnection::on_connect(const mqtt::Connect& connect) {
  visit.client_id = beginning(connect.client_id, kLoggedTextMax);
  visit.username = beginning(connect.username.value_or(ByteView()), kLoggedTextMax);
  worker_.traces().on_connect(*this, connect);
  worker_.logins().on_connect(*this, connect);
}

std::optional<mqtt::ReasonCode> ClientConnection::on_publish(const mqtt::Publish& publish) {
  const auto reason = worker_.publishing().on_publish(*this, publish);
  if (publish.qos == 0 && reason && is_error(*reason) && listener->reports_refusals())
    channel().kick(*reason == mqtt::kRetainedRefusal ? mqtt::ReasonCode::quota_exceeded : *reason);
  return reason;
}

bool ClientConnection::ready_for(const mqtt::Publish& publish) {
  return worker_.access().ready_for(*this, publish);
}

bool ClientConnection::ready_for(const mqtt::Subscribe& subscribe) {
  return worker_.access().ready_for(*this, subscribe);
}

void ClientConnection::resume(void (session::Channel::*how)(Instant)) {
  handle([this, how](Instant now) { return (channel_.*how)(now), 0; });
}

/// One read may bring thousands of packets, and each of them may cost milliseconds. After its time slice, a client lets
/// others continue.
bool ClientConnection::time_slice_expired() {
  const uint32_t packets = ++turn_.packets;
  if (packets > kFirstPackets && packets % kPacketsPerReading != 0) return false;
  if (worker_.context().loop.exact_now() - turn_.began < kTimeSlice) return false;
  worker_.pauses().yield(*this);
  return true;
}

void ClientConnection::on_subscribe(const mqtt::Subscribe& subscribe) {
  worker_.subscriptions().on_subscribe(*this, subscribe);
}

void ClientConnection::on_unsubscribe(const mqtt::Unsubscribe& unsubscribe) {
  worker_.subscriptions().on_unsubscribe(*this, unsubscribe);
}

void ClientConnection::on_auth(const mqtt::Auth& auth) {
  worker_.logins().on_auth(*this, auth);
}

bool ClientConnection::delays_pubcomp(uint16_t packet_id, mqtt::ReasonCode reason) {
  return worker_.sessions().delays_pubcomp(*this, packet_id, reason);
}

void ClientConnection::on_bad_packet(const session::BadPacket& packet) {
  log_bad_packet(*this, packet);
}

void ClientConnection::on_end(const session::ChannelEnd& end) {
  if (client)
    log_debug(
        "client_disconnected",
        {{"client_id", client->session->client_id()}, {"address", peer().address}, {"reason", mqtt::name(end.reason)}});
  worker_.publishing().on_end(*this);
  ClientEvents& events = worker_.sessions().client_events();
  const ClientEvents::Event event = events.disconnected(*this, end);
  worker_.sessions().on_disconnect(*this, end);
  events.publish(event);
  if (end.after_refusal) socket_->close(kRefusalLinger);
}

}  // namespace ph::broker
