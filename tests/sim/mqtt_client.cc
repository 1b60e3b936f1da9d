#include "sim/mqtt_client.h"

#include <algorithm>
#include <utility>

namespace ph::sim {

MqttClient::MqttClient(World& world, Fabric& fabric, ClientOptions options, std::function<std::string()> balancer)
    : history_{std::move(options)},
      balancer_(std::move(balancer)),
      loop_(world, std::make_shared<Process>(), world.random().next()),
      network_(fabric, name(), loop_),
      reconnect_timer_(loop_.make_timer()),
      watch_timer_(loop_.make_timer()),
      pace_timer_(loop_.make_timer()) {
  watch();
}

MqttClient::~MqttClient() {
  loop_.process()->alive = false;
}

void MqttClient::publish(Publication message) {
  unacknowledged_.push_back({history_.published.size()});
  history_.published.push_back(std::move(message));
  if (state_ == State::ready) send_publishes();
}

bool MqttClient::at_rest() const {
  return state_ == State::ready && (subscribed_ || history_.options.filter.empty()) && unacknowledged_.empty() &&
         handling_.empty() && socket_->unsent_bytes() == 0;
}

// --- connections

void MqttClient::leave(Ending how, Duration away, std::string host) {
  next_host_ = std::move(host);
  if (state_ != State::ready && how != Ending::timeout) how = Ending::dropped;
  if (how == Ending::disconnected || how == Ending::session_ended) {
    mqtt::Disconnect disconnect;
    if (how == Ending::session_ended) {
      disconnect.properties.session_expiry = 0;
      history_.of_ended_session = history_.awaiting_release;
    }
    send(disconnect);
  }
  if (how != Ending::dropped && how != Ending::timeout) left_open_.push_back(std::move(socket_));
  socket_.reset();
  end_visit(how, away);
}

void MqttClient::end_visit(Ending how, Duration away) {
  if (std::exchange(state_, State::away) != State::away) {
    visit().ended = loop_.now();
    visit().ending = how;
  }
  handling_.clear();
  pace_timer_->cancel();
  reconnect_timer_->start(away, [this] { connect(); });
}

void MqttClient::connect() {
  state_ = State::connecting;
  heard_ = loop_.now();
  history_.visits.push_back({.host = next_host_.empty() ? balancer_() : std::exchange(next_host_, {}),
                             .clean = clean_ || !history_.options.durable,
                             .began = loop_.now()});
  socket_ = network_.connect({visit().host, 1883}, {}, *this);
}

/// Keeps the connection alive, and notices one that is dead.
void MqttClient::watch() {
  if (state_ != State::away && loop_.now() - heard_ > history_.options.timeout)
    leave(Ending::timeout, 100ms);
  else if (state_ == State::ready || (state_ == State::connecting && loop_.now() - heard_ > kConnackWait))
    send(mqtt::Pingreq{});
  watch_timer_->start(kPing, [this] { watch(); });
}

void MqttClient::send(const mqtt::Packet& packet) {
  std::string bytes;
  mqtt::encode(packet, mqtt::Version::v5, bytes);
  socket_->send_copy(bytes);
}

void MqttClient::on_open(port::Connection&) {
  const ClientOptions& options = history_.options;
  const std::string will = history_.will_token(history_.visits.size() - 1);
  mqtt::Connect connect;
  connect.clean_start = visit().clean;
  connect.keep_alive = options.keep_alive;
  connect.client_id = options.name;
  if (options.durable) connect.properties.session_expiry = options.session_expiry;
  if (!options.will_topic.empty()) {
    connect.will = {.topic = options.will_topic, .payload = will, .qos = 2};
    connect.will->properties.will_delay = options.will_delay;
  }
  if (options.names_visits) connect.username = will;
  visit().sent_connect = true;
  send(connect);
  if (brief_visits_ == 0) return;
  --brief_visits_;
  send(mqtt::Disconnect{});
  left_open_.push_back(std::move(socket_));
  end_visit(Ending::disconnected, 0s);
}

port::Consumed MqttClient::on_data(port::Connection& connection, ByteView bytes) {
  if (&connection != socket_.get()) return {bytes.size(), 0};
  heard_ = loop_.now();
  for (size_t used = 0;;) {
    const auto framed = mqtt::next_frame(bytes.substr(used), 1 << 20);
    if (!framed || !framed->frame) return {used, framed ? framed->wanted : 0};
    const auto packet = mqtt::decode(*framed->frame, mqtt::Version::v5);
    if (!packet) {
      history_.protocol_errors.push_back(name() + " got a packet that cannot be decoded");
      return {bytes.size(), 0};
    }
    if (const auto* p = std::get_if<mqtt::Connack>(&*packet)) on_connack(*p);
    if (std::holds_alternative<mqtt::Suback>(*packet)) on_suback();
    if (const auto* p = std::get_if<mqtt::Ack>(&*packet)) on_ack(*p);
    if (const auto* p = std::get_if<mqtt::Publish>(&*packet)) on_publish(*p);
    if (const auto* p = std::get_if<mqtt::Disconnect>(&*packet)) visit().reason = p->reason;
    used += framed->frame->size;
  }
}

void MqttClient::on_close(port::Connection& connection, const Error& error) {
  if (&connection != socket_.get()) return;
  visit().reset = error.code == port::net_errors::reset;
  end_visit(Ending::closed, loop_.world().between(10ms, 1s));
}

void MqttClient::on_connack(const mqtt::Connack& connack) {
  visit().reason = connack.reason;
  if (connack.reason != mqtt::ReasonCode::success) return;  // the broker closes the connection
  visit().accepted = loop_.now();
  visit().session_present = connack.session_present;
  state_ = State::ready;
  if (visit().clean) clean_ = false;
  if (!connack.session_present) {
    subscribed_ = false;
    history_.awaiting_release.clear();
    history_.of_ended_session.clear();
    std::erase_if(unacknowledged_, [](const Outgoing& message) { return message.released; });
    for (Outgoing& message : unacknowledged_) message.id = 0;
  }
  if (!history_.options.filter.empty() && !subscribed_)
    send(mqtt::Subscribe{next_id(), {{history_.options.filter, history_.options.qos}}});
  for (const Outgoing& message : unacknowledged_) {
    if (message.released)
      send_ack(mqtt::PacketType::pubrel, message.id);
    else if (message.id != 0)
      send_publish(message, true);
  }
  send_publishes();
}

void MqttClient::on_suback() {
  subscribed_ = true;
  visit().subscribed = loop_.now();
}

// --- messages

void MqttClient::send_publishes() {
  for (size_t i = 0; i < std::min(unacknowledged_.size(), kInFlight);) {
    Outgoing& message = unacknowledged_[i];
    if (history_.published[message.index].qos == 0) {
      send_publish(message, false);
      unacknowledged_.erase(unacknowledged_.begin() + static_cast<ptrdiff_t>(i));
      continue;
    }
    if (message.id == 0) {
      message.id = next_id();
      send_publish(message, false);
    }
    ++i;
  }
}

void MqttClient::send_publish(const Outgoing& message, bool dup) {
  Publication& record = history_.published[message.index];
  record.last_visit = history_.visits.size() - 1;
  if (record.sent++ == 0) {
    record.first_sent = loop_.now();
    record.first_visit = record.last_visit;
  }
  const std::string payload = record.token.empty() ? "" : record.token + "|" + std::string(record.filler, 'x');
  mqtt::Publish packet{record.topic, payload, message.id, record.qos, record.retain, dup};
  packet.properties.message_expiry = record.expiry;
  if (!record.correlation.empty()) packet.properties.correlation_data = record.correlation;
  send(packet);
}

void MqttClient::on_ack(const mqtt::Ack& ack) {
  if (ack.type == mqtt::PacketType::pubrel) {
    history_.awaiting_release.erase(ack.packet_id);
    history_.of_ended_session.erase(ack.packet_id);
    return send_ack(mqtt::PacketType::pubcomp, ack.packet_id);
  }
  const auto message = std::ranges::find(unacknowledged_, ack.packet_id, &Outgoing::id);
  if (message == unacknowledged_.end()) return;
  Publication& record = history_.published[message->index];
  const bool refused = ack.type != mqtt::PacketType::pubcomp && static_cast<uint8_t>(ack.reason) >= 0x80;
  if (refused)
    record.refused = true;
  else
    record.acknowledged = std::min(record.acknowledged, loop_.now());
  if (refused && history_.options.repeats_refused) {
    message->id = 0;  // it is sent again as a new message
  } else if (!refused && ack.type == mqtt::PacketType::pubrec) {
    message->released = true;
    send_ack(mqtt::PacketType::pubrel, ack.packet_id);
  } else {
    unacknowledged_.erase(message);
  }
  send_publishes();
}

void MqttClient::on_publish(const mqtt::Publish& publish) {
  if (publish.qos < 2 || history_.awaiting_release.insert(publish.packet_id).second)
    history_.received.push_back({std::string(publish.topic),
                                 std::string(publish.payload.substr(0, publish.payload.find('|'))), publish.qos,
                                 publish.dup, history_.visits.size() - 1, loop_.now(), publish.retain,
                                 std::string(publish.properties.correlation_data.value_or(ByteView()))});
  if (publish.qos == 0 || history_.visits.size() <= hung_visits_) return;
  const mqtt::PacketType type = publish.qos == 1 ? mqtt::PacketType::puback : mqtt::PacketType::pubrec;
  if (history_.options.pace == 0s) return send_ack(type, publish.packet_id);
  handling_.push_back({type, publish.packet_id, mqtt::ReasonCode::success, {}});
  if (handling_.size() == 1) acknowledge_next();
}

void MqttClient::acknowledge_next() {
  pace_timer_->start(history_.options.pace, [this] {
    send(handling_.front());
    handling_.pop_front();
    if (!handling_.empty()) acknowledge_next();
  });
}

std::string MqttClient::describe() const {
  return name() + ": state " + std::to_string(static_cast<int>(state_)) + ", connects " +
         std::to_string(history_.visits.size()) + ", published " + std::to_string(history_.published.size()) +
         ", unacknowledged " + std::to_string(unacknowledged_.size()) + ", received " +
         std::to_string(history_.received.size()) + "\n";
}

}  // namespace ph::sim
