#include "core/session/channel.h"

#include <algorithm>
#include <type_traits>
#include <utility>

#include "codec/mqtt/description.h"
#include "codec/mqtt/retained_refusal.h"

namespace ph::session {

using mqtt::PacketType;

namespace {

constexpr std::string_view kAnswerTooLarge = "the answer exceeds the Maximum Packet Size of the client";

/// The greatest Remaining Length. A whole packet can be five bytes longer, but Paho rejects a greater Maximum Packet
/// Size.
constexpr uint32_t kProtocolPacketMax = 268'435'455;

/// Returns as much of the packet at the front of `bytes` as can be read.
mqtt::Frame frame_at(ByteView bytes) {
  return mqtt::partial_frame(bytes).value_or(mqtt::PartialFrame{}).frame;
}

/// A bridge must not receive its own messages, or they circulate, and it keeps the retain flag for the broker behind
/// it. Versions 3.x have no subscription options to request that.
void set_bridge_options(mqtt::Subscribe& subscribe) {
  for (mqtt::Filter& f : subscribe.filters) {
    f.no_local = !mqtt::shared_filter(f.filter);  // [MQTT-3.8.3-4]
    f.retain_as_published = true;
  }
}

}  // namespace

template <class P>
bool Channel::send(const P& packet) {
  if (state_ == State::closed) return true;
  std::string bytes;
  mqtt::encode(packet, version_, bytes);
  if (bytes.size() <= attachment_.packet_max) {
    host_.send_answer(bytes);
    return true;
  }
  if constexpr (!std::is_same_v<P, mqtt::Disconnect>) {
    if (state_ != State::open) return false;
    host_.on_bad_packet({ReasonCode::packet_too_large, frame_at(bytes), kAnswerTooLarge});
    kick(ReasonCode::packet_too_large);
  }
  return false;
}

template <class P>
void Channel::send_last(const P& packet, ByteView server_reference) {
  P referring = packet;
  referring.properties.server_reference = server_reference;
  if (server_reference.empty() || version_ != Version::v5 || !send(referring)) send(packet);
}

Channel::Consumed Channel::input(ByteView bytes, Instant now) {
  if (state_ == State::closed) return {bytes.size(), 0};
  if (state_ == State::opening || asking_ || held_.size() + bytes.size() < held_wanted_) {
    held_.append(bytes);
    return {bytes.size(), 0};
  }
  // Input in spite of the pause: the peer has gone, these are its last packets.
  paused_ &= static_cast<uint8_t>(~kBetweenPackets);
  return held_.empty() ? take_packets(bytes, now) : take_held(bytes, now);
}

/// Bytes that were taken from the connection while opening cannot go back there: an incomplete packet at their end
/// stays here until the rest of it has come.
Channel::Consumed Channel::take_held(ByteView more, Instant now) {
  std::string all = std::exchange(held_, std::string());
  all.append(more);
  held_wanted_ = 0;
  const Consumed consumed = take_packets(all, now);
  held_.insert(0, all.substr(consumed.bytes));  // earlier bytes were held back meanwhile
  held_wanted_ = consumed.wanted;
  return {more.size(), 0};
}

/// Every whole packet in the bytes, in one go.
Channel::Consumed Channel::take_packets(ByteView bytes, Instant now) {
  size_t used = 0;
  // Input that is not MQTT (a browser, a scanner) ends the connection at once.
  const bool starts_wrong =
      !bytes.empty() && static_cast<uint8_t>(bytes[0]) >> 4 != static_cast<int>(PacketType::connect);
  if (state_ == State::waiting && starts_wrong)
    fail({ReasonCode::protocol_error, {}, "the first bytes are no CONNECT; is it TLS, HTTP or WebSocket?"});
  while (!asking_ && (paused_ & kBetweenPackets) == 0 &&
         (state_ == State::waiting || state_ == State::authenticating || state_ == State::open)) {
    // Behind a bad packet, nothing can be trusted. A refusal for lack of room may wait long for earlier messages, so
    // its client is still served.
    if (is_error(refusal_) && refusal_ != ReasonCode::quota_exceeded) return {bytes.size(), 0};
    auto framed = mqtt::next_frame(bytes.substr(used), limits_.packet_max.value);
    if (!framed) {
      fail({framed.error(), frame_at(bytes.substr(used))});
      break;
    }
    if (!framed->frame) return {used, framed->wanted};
    last_input_ = now;
    counters_.packets_in.add();
    used += framed->frame->size;
    if (observer_) observer_->received(*framed->frame, version_);
    on_frame(*framed->frame, now);
    if (asking_) {
      counters_.packets_in.subtract();  // it comes once more
      if (observer_) observer_->repeats();
      used -= framed->frame->size;
    } else if (state_ == State::open && used < bytes.size() && host_.time_slice_expired()) {
      set_pause(kPauseSlice, true);
      return {used, 0};
    }
  }
  if (state_ == State::open && !asking_ && (paused_ & kBetweenPackets) != 0) return {used, 0};
  if (state_ == State::opening || asking_) held_.append(bytes.substr(used));
  return {bytes.size(), 0};
}

void Channel::on_frame(const mqtt::Frame& frame, Instant now) {
  if (state_ == State::waiting) return on_first(frame);
  if (state_ == State::authenticating) return on_authenticating(frame);
  ReasonCode reason = ReasonCode::success;
  switch (frame.type) {
    case PacketType::publish: {
      auto publish = mqtt::decode_publish(frame, version_);
      reason = publish ? on_publish(*publish) : publish.error();
      break;
    }
    case PacketType::puback:
    case PacketType::pubrec:
    case PacketType::pubrel:
    case PacketType::pubcomp:
      if (const auto packet_id = mqtt::decode_short_ack(frame)) {
        reason = on_ack(frame.type, *packet_id, ReasonCode::success, now);
      } else {
        const auto ack = mqtt::decode_ack(frame, version_);
        reason = ack ? on_ack(ack->type, ack->packet_id, ack->reason, now) : ack.error();
      }
      break;
    default:
      reason = on_other(frame);
      break;
  }
  if (is_error(reason)) fail({reason, frame});
}

/// [MQTT-3.1.0-1]: nothing but CONNECT comes first.
void Channel::on_first(const mqtt::Frame& frame) {
  if (frame.type != PacketType::connect) return fail({ReasonCode::protocol_error, frame});
  auto packet = mqtt::decode(frame, Version::v5);
  const ReasonCode reason = packet ? on_connect(std::get<mqtt::Connect>(*packet)) : packet.error();
  if (!is_error(reason)) return;
  if (!packet) {
    const auto level = mqtt::claimed_level(frame);
    version_ = level == 5 ? Version::v5 : Version::v311;  // most clients of other levels can read a CONNACK of 3.1.1
    const bool gets_connack = level && (*level == 5 || reason == ReasonCode::unsupported_protocol_version);
    if (!gets_connack) return fail({reason, frame});  // version 3.x: closed without a word
  }
  host_.on_bad_packet({reason, frame});
  refuse(reason);
}

/// Returns the reason for which the packet is refused, or passes it to the host.
ReasonCode Channel::on_connect(const mqtt::Connect& connect) {
  version_ = connect.version;
  bridge_ = connect.bridge;
  if (connect.properties.authentication_method) {
    if (!limits_.enhanced_auth) return ReasonCode::bad_authentication_method;
    auth_method_ = *connect.properties.authentication_method;
  }
  // A client without an id gets one, but before version 5 only for a session that ends with the connection
  // [3.1.1 MQTT-3.1.3-8]; version 3.1 requires at least one byte.
  const bool nameless = connect.client_id.empty();
  if (nameless && (version_ == Version::v31 || (version_ == Version::v311 && !connect.clean_start)))
    return ReasonCode::client_identifier_not_valid;
  if (connect.client_id.size() > limits_.client_id_max) {
    counters_.limit_client_id.add();
    return ReasonCode::client_identifier_not_valid;
  }
  if (connect.will) {
    const mqtt::Will& will = *connect.will;
    if (mqtt::topic_levels(will.topic) > limits_.topic_levels_max) {
      counters_.limit_topic_levels.add();
      return ReasonCode::topic_name_invalid;
    }
    if (will.qos > limits_.qos_max) return ReasonCode::qos_not_supported;                   // [MQTT-3.2.2-12]
    if (will.retain && !limits_.retain_available) return ReasonCode::retain_not_supported;  // [MQTT-3.2.2-13]
    if (format_broken(will.properties, will.payload)) return ReasonCode::payload_format_invalid;
  }

  keep_alive_asked_ = connect.keep_alive;
  keep_alive_ = connect.keep_alive;
  const auto keep_alive_max = static_cast<uint16_t>(limits_.keep_alive_max / 1s);
  const bool too_long = keep_alive_ == 0 || keep_alive_ > keep_alive_max;
  if (version_ == Version::v5 && keep_alive_max < UINT16_MAX && too_long) keep_alive_ = keep_alive_max;
  session_expiry_ = connect.properties.session_expiry.value_or(0);
  attachment_.reason_strings = connect.properties.request_problem_information.value_or(1) == 1;
  attachment_.version = version_;
  attachment_.receive_max = connect.properties.receive_maximum.value_or(65535);
  attachment_.packet_max = connect.properties.maximum_packet_size.value_or(0xFFFFFFFF);
  // Subscription identifiers and a new topic can make a message larger than the protocol can encode.
  if (limits_.packet_max.value > kProtocolPacketMax / 2)
    attachment_.packet_max = std::min(attachment_.packet_max, kProtocolPacketMax + 5);
  attachment_.topic_alias_max = static_cast<uint16_t>(std::min<uint32_t>(
      connect.properties.topic_alias_maximum.value_or(0), limits_.topic_alias_max));  // [MQTT-3.1.2-26]
  response_information_asked_ = connect.properties.request_response_information.value_or(0) == 1;
  state_ = State::opening;
  host_.on_connect(connect);
  if (state_ == State::opening) set_pause(kPauseOpening, true);
  return ReasonCode::success;
}

void Channel::accept(Session& session, const Acceptance& acceptance, Instant now) {
  PH_ASSERT(state_ == State::opening, "accept answers a CONNECT");
  session_ = &session;
  mqtt::Connack connack;
  connack.session_present = acceptance.session_present;
  if (version_ == Version::v5) {
    mqtt::Properties& p = connack.properties;
    p.session_expiry = acceptance.session_expiry;
    if (acceptance.session_expiry) session_expiry_ = *acceptance.session_expiry;
    p.receive_maximum = static_cast<uint16_t>(limits_.awaiting_rel_max);
    p.maximum_packet_size = static_cast<uint32_t>(std::min<uint64_t>(limits_.packet_max.value, kProtocolPacketMax));
    if (!acceptance.assigned_client_id.empty()) p.assigned_client_id = acceptance.assigned_client_id;
    if (limits_.topic_alias_max) p.topic_alias_maximum = static_cast<uint16_t>(limits_.topic_alias_max);
    if (keep_alive_ != keep_alive_asked_) p.server_keep_alive = keep_alive_;
    if (!auth_method_.empty()) p.authentication_method = auth_method_;
    if (!acceptance.authentication_data.empty()) p.authentication_data = acceptance.authentication_data;
    if (limits_.qos_max < 2) p.maximum_qos = static_cast<uint8_t>(limits_.qos_max);
    if (!limits_.retain_available) p.retain_available = 0;
    const ByteView response = acceptance.response_information;  // a long client id in it can exceed a string of MQTT
    if (response_information_asked_ && !response.empty() && response.size() <= UINT16_MAX)
      p.response_information = response;
  }
  const bool fits = send(connack);
  state_ = State::open;
  if (!fits) {  // without CONNACK no DISCONNECT either [MQTT-3.14.0-1]
    counters_.refused.add();
    counters_.refused_invalid.add();
    host_.on_bad_packet({ReasonCode::packet_too_large, {.type = PacketType::connack}, kAnswerTooLarge});
    ChannelEnd end;
    end.reason = ReasonCode::packet_too_large;
    finish(end);
    return host_.close();
  }
  attachment_.mountpoint = acceptance.mountpoint;
  session.attach(host_, attachment_);
  session.resume(now);
  if (!held_.empty()) take_held({}, now);
  set_pause(kPauseOpening, false);
}

/// Returns the counter of CONNECT packets refused for this reason.
Counter& Channel::refused_for(ReasonCode reason) const {
  switch (reason) {
    case ReasonCode::bad_user_name_or_password:
    case ReasonCode::not_authorized:
    case ReasonCode::bad_authentication_method:
      return counters_.refused_login;
    case ReasonCode::banned:
      return counters_.refused_banned;
    case ReasonCode::quota_exceeded:
      return counters_.refused_quota;
    case ReasonCode::server_busy:
    case ReasonCode::server_unavailable:
    case ReasonCode::use_another_server:
      return counters_.refused_busy;
    default:
      return counters_.refused_invalid;
  }
}

void Channel::refuse(ReasonCode reason, ByteView server_reference) {
  if (state_ == State::closed) return;
  counters_.refused.add();
  refused_for(reason).add();
  if (version_ == Version::v5 || mqtt::connack_code_v3(reason))
    send_last(mqtt::Connack{false, reason, {}}, server_reference);
  state_ = State::closed;
  host_.close();
}

// --- enhanced authentication

void Channel::send_auth(ReasonCode reason, ByteView data) {
  mqtt::Auth auth;
  auth.reason = reason;
  auth.properties.authentication_method = auth_method_;
  auth.properties.authentication_data = data;
  send(auth);
}

void Channel::challenge(ByteView data) {
  if (state_ != State::opening && state_ != State::open) return;
  auth_asked_ = true;
  send_auth(ReasonCode::continue_authentication, data);
  if (state_ == State::open) return;
  state_ = State::authenticating;
  set_pause(kPauseOpening, false);
}

void Channel::reauthenticated(ByteView data) {
  if (state_ != State::open) return;
  auth_asked_ = false;
  send_auth(ReasonCode::success, data);
}

/// Before CONNACK a client answers the challenge, or goes [MQTT-4.12.0-1 .. 6].
void Channel::on_authenticating(const mqtt::Frame& frame) {
  auto packet = mqtt::decode(frame, version_);
  if (!packet) return fail({packet.error(), frame});
  if (std::holds_alternative<mqtt::Disconnect>(*packet)) {
    finish({});
    return host_.close();
  }
  const auto* auth = std::get_if<mqtt::Auth>(&*packet);
  if (!auth) return fail({ReasonCode::protocol_error, frame});
  state_ = State::opening;
  const ReasonCode reason = on_auth(*auth);
  if (is_error(reason)) return fail({reason, frame});
  if (state_ == State::opening) set_pause(kPauseOpening, true);
}

ReasonCode Channel::on_auth(const mqtt::Auth& auth) {
  const auto& method = auth.properties.authentication_method;
  if (auth_method_.empty() || !method) return ReasonCode::protocol_error;
  if (*method != auth_method_) return ReasonCode::bad_authentication_method;  // [MQTT-4.12.1-1]
  const ReasonCode expected = auth_asked_ ? ReasonCode::continue_authentication : ReasonCode::reauthenticate;
  if (auth.reason != expected) return ReasonCode::protocol_error;
  auth_asked_ = false;
  host_.on_auth(auth);
  return ReasonCode::success;
}

ReasonCode Channel::resolve_alias(mqtt::Publish& publish) {
  if (!publish.properties.topic_alias) return ReasonCode::success;
  const uint16_t alias = *publish.properties.topic_alias;
  if (alias > limits_.topic_alias_max) {  // [MQTT-3.3.2-9]
    counters_.limit_topic_alias.add();
    return ReasonCode::topic_alias_invalid;
  }
  if (aliases_.size() < alias) aliases_.resize(alias);
  std::string& topic = aliases_[alias - 1U];
  if (!publish.topic.empty()) {
    alias_bytes_ += publish.topic.size() - topic.size();
    if (alias_bytes_ > std::max(limits::kTopicAliasBytes, limits_.topic_alias_max * limits::kTopicAliasMean)) {
      counters_.limit_topic_alias.add();
      return ReasonCode::quota_exceeded;
    }
    topic = publish.topic;
  } else if (topic.empty()) {
    return ReasonCode::protocol_error;  // 3.3.4: the alias has no mapping
  }
  publish.topic = topic;
  return ReasonCode::success;
}

/// Returns true if the payload is marked as UTF-8 but is not valid, and the limits require the check.
bool Channel::format_broken(const mqtt::Properties& properties, ByteView payload) const {
  const bool claims = limits_.payload_format_check && properties.payload_format.value_or(0) == 1;
  return claims && !mqtt::utf8_valid(payload, true);
}

/// Returns false if the packet must wait; go_on() handles it again.
template <class P>
bool Channel::taken_now(const P& packet) {
  if (!asks_first_ || host_.ready_for(packet)) return true;
  asking_ = true;
  set_pause(kPauseAsking, true);
  return false;
}

void Channel::go_on(Instant now) {
  if (!std::exchange(asking_, false) || state_ != State::open) return;
  take_held({}, now);
  if (!asking_) set_pause(kPauseAsking, false);
}

/// Ends a pause between packets.
void Channel::resume(Pause why, Instant now) {
  if ((paused_ & why) == 0) return;
  paused_ &= static_cast<uint8_t>(~why);
  if ((paused_ & kBetweenPackets) != 0) return;
  if (state_ == State::open && !asking_ && !held_.empty()) take_held({}, now);
  if ((paused_ & kBetweenPackets) == 0) host_.pause_reading(paused_ != 0);  // the connection shows the rest again
}

ReasonCode Channel::on_publish(mqtt::Publish& publish) {
  counters_.messages_in.add();
  counters_.messages_in_of(publish.qos).add();
  if (is_error(refusal_) && publish.qos > 0) return ReasonCode::success;  // the client repeats it after the refused one
  if (version_ == Version::v5)
    if (ReasonCode bad = resolve_alias(publish); is_error(bad)) return bad;
  if (mqtt::topic_levels(publish.topic) > limits_.topic_levels_max) {
    counters_.limit_topic_levels.add();
    return ReasonCode::topic_name_invalid;
  }
  if (!taken_now(publish)) {
    counters_.messages_in.subtract();
    counters_.messages_in_of(publish.qos).subtract();
    return ReasonCode::success;
  }
  if (publish.qos > limits_.qos_max) return ReasonCode::qos_not_supported;                   // [MQTT-3.2.2-11]
  if (publish.retain && !limits_.retain_available) return ReasonCode::retain_not_supported;  // [MQTT-3.2.2-14]
  if (format_broken(publish.properties, publish.payload)) {
    if (publish.qos == 0) return ReasonCode::payload_format_invalid;
    host_.on_bad_packet({ReasonCode::payload_format_invalid, {.type = PacketType::publish}});
    push_ack({publish.packet_id, publish.qos, true, ReasonCode::payload_format_invalid});
    return ReasonCode::success;
  }
  if (publish.qos == 0) {
    host_.on_publish(publish);
    return ReasonCode::success;
  }
  const Session::Arrival arrival = session_->arrival(publish.packet_id, publish.qos, publish.dup);
  if (arrival != Session::Arrival::fresh || (publish.dup && publish.qos == 1))
    for (size_t i = 0; i < acks_.size(); ++i)
      if (acks_[i].packet_id == publish.packet_id && acks_[i].qos == publish.qos) return ReasonCode::success;
  if (arrival != Session::Arrival::fresh) {
    push_ack({publish.packet_id, publish.qos, arrival == Session::Arrival::received, ReasonCode::success});
    return ReasonCode::success;
  }
  // A client that waits for this broker is slowed down (push_ack()). But PUBREL follows all packets that the client has
  // sent already, so a pause would not bring it. Version 3.x has no receive maximum [MQTT-3.3.4-7].
  const size_t unreleased_max = version_ == Version::v5 ? limits_.awaiting_rel_max : limits::kAwaitingReleaseV3Max;
  if (session_->awaiting_release() >= unreleased_max) {
    counters_.limit_receive_maximum.add();
    return ReasonCode::receive_maximum_exceeded;
  }
  const auto reason = host_.on_publish(publish);
  if (state_ != State::open) return ReasonCode::success;
  if (!reason) session_->taking(publish.packet_id, publish.qos);
  if (reason && publish.qos == 2 && !is_error(*reason)) session_->received(publish.packet_id);
  push_ack({publish.packet_id, publish.qos, reason.has_value(), reason.value_or(ReasonCode::success)});
  return ReasonCode::success;
}

void Channel::answer(uint16_t packet_id, uint8_t qos, ReasonCode reason) {
  if (state_ != State::open) return;
  for (size_t i = 0; i < acks_.size(); ++i) {
    PendingAck& ack = acks_[i];
    if (ack.ready || ack.packet_id != packet_id || ack.qos != qos) continue;
    ack.ready = true;
    ack.reason = reason;
    if (is_error(reason) && version_ != Version::v5 && !is_error(refusal_)) refusal_ = reason;
    break;  // a device that always uses one packet id has further messages with it, which are not stored yet
  }
  flush_acks();
}

/// Sends success as four bytes, without constructing an mqtt::Ack of several hundred.
void Channel::send_ack(PacketType type, uint16_t packet_id, ReasonCode reason) {
  const auto bytes = mqtt::short_ack(type, packet_id);
  if (reason == mqtt::kRetainedRefusal) {
    constexpr size_t kSizeWithText = 9 + mqtt::kRetainedRefusalText.size();
    mqtt::Ack ack{type, packet_id, ReasonCode::quota_exceeded, {}};
    if (attachment_.reason_strings && attachment_.packet_max >= kSizeWithText)
      ack.properties.reason_string = mqtt::kRetainedRefusalText;
    send(ack);
  } else if (reason != ReasonCode::success || attachment_.packet_max < bytes.size()) {
    send(mqtt::Ack{type, packet_id, reason, {}});
  } else if (state_ != State::closed) {
    host_.send_answer({bytes.data(), bytes.size()});
  }
}

void Channel::push_ack(PendingAck ack) {
  if (ack.ready && is_error(ack.reason) && version_ != Version::v5) {
    refusal_ = ack.reason;
    return flush_acks();
  }
  if (ack.ready && acks_.empty())
    return send_ack(ack.qos == 1 ? PacketType::puback : PacketType::pubrec, ack.packet_id, ack.reason);
  acks_.push_back(ack);
  if (acks_.size() == 1 || ack.ready) flush_acks();
  // Version 3.x has no receive maximum, and many clients of version 5 ignore it. One that obeys it is never paused.
  if (acks_.size() >= limits_.awaiting_rel_max + (version_ == Version::v5 ? 1U : 0U)) set_pause(kPauseAcks, true);
}

void Channel::flush_acks() {
  while (!acks_.empty() && acks_.front().ready) {
    const PendingAck ack = acks_.front();
    acks_.pop_front();
    if (version_ == Version::v5 || !is_error(ack.reason))
      send_ack(ack.qos == 1 ? PacketType::puback : PacketType::pubrec, ack.packet_id, ack.reason);
  }
  if (is_error(refusal_) && acks_.empty()) return kick(refusal_);
  if (acks_.size() < limits_.awaiting_rel_max) set_pause(kPauseAcks, false);
}

ReasonCode Channel::on_ack(PacketType type, uint16_t packet_id, ReasonCode reason, Instant now) {
  switch (type) {
    case PacketType::puback:
      return session_->on_puback(packet_id, reason, now);
    case PacketType::pubrec:
      return session_->on_pubrec(packet_id, reason, now);
    case PacketType::pubcomp:
      return session_->on_pubcomp(packet_id, now);
    default:
      break;
  }
  const ReasonCode released = session_->on_pubrel(packet_id);
  if (!host_.delays_pubcomp(packet_id, released)) pubcomp(packet_id, released);
  return ReasonCode::success;
}

void Channel::pubcomp(uint16_t packet_id, ReasonCode reason) {
  if (state_ == State::open) send_ack(PacketType::pubcomp, packet_id, reason);
}

ReasonCode Channel::on_other(const mqtt::Frame& frame) {
  auto packet = mqtt::decode(frame, version_);
  if (!packet) return packet.error();
  if (auto* subscribe = std::get_if<mqtt::Subscribe>(&*packet)) {
    if (bridge_) set_bridge_options(*subscribe);
    if (taken_now(*subscribe)) host_.on_subscribe(*subscribe);
    return ReasonCode::success;
  }
  if (auto* unsubscribe = std::get_if<mqtt::Unsubscribe>(&*packet)) {
    host_.on_unsubscribe(*unsubscribe);
    return ReasonCode::success;
  }
  if (std::holds_alternative<mqtt::Pingreq>(*packet)) {
    send(mqtt::Pingresp{});
    return ReasonCode::success;
  }
  if (auto* disconnect = std::get_if<mqtt::Disconnect>(&*packet)) return on_disconnect(*disconnect);
  if (auto* auth = std::get_if<mqtt::Auth>(&*packet)) return on_auth(*auth);
  return ReasonCode::protocol_error;  // a second CONNECT [MQTT-3.1.0-2], AUTH without a method, a server's packet
}

ReasonCode Channel::on_disconnect(const mqtt::Disconnect& disconnect) {
  ChannelEnd end;
  end.by = ChannelEnd::By::client;
  end.publish_will = disconnect.reason != ReasonCode::success;  // [MQTT-3.14.4-3]
  end.reason = disconnect.reason;
  end.session_expiry = disconnect.properties.session_expiry;
  if (end.session_expiry && *end.session_expiry != 0 && session_expiry_ == 0) return ReasonCode::protocol_error;
  finish(end);
  host_.close();
  return ReasonCode::success;
}

void Channel::suback(uint16_t packet_id, std::vector<ReasonCode> reasons) {
  if (state_ == State::open) send(mqtt::Suback{packet_id, std::move(reasons), {}});
}

void Channel::unsuback(uint16_t packet_id, std::vector<ReasonCode> reasons) {
  if (state_ == State::open) send(mqtt::Unsuback{packet_id, std::move(reasons), {}});
}

/// The client broke the protocol.
void Channel::fail(const BadPacket& packet) {
  if (state_ == State::closed) return;
  counters_.malformed.add();
  host_.on_bad_packet(packet);
  // Some clients resend more than the receive maximum after each reconnect. If the first messages were never
  // acknowledged, such a client would repeat them for ever.
  const bool acknowledges_first = version_ != Version::v5 || packet.reason == ReasonCode::receive_maximum_exceeded;
  if (state_ == State::open && acknowledges_first && !acks_.empty())
    refusal_ = packet.reason;
  else
    kick(packet.reason);
}

void Channel::kick(ReasonCode reason, ByteView server_reference) {
  if (state_ == State::closed) return;
  // A reason for which DISCONNECT has no place would itself be malformed.
  const ReasonCode said =
      reason_allowed(PacketType::disconnect, reason) ? reason : ReasonCode::implementation_specific_error;
  if (state_ == State::open && version_ == Version::v5) send_last(mqtt::Disconnect{said, {}}, server_reference);
  if ((state_ == State::opening || state_ == State::authenticating) && version_ == Version::v5) {
    const bool place = reason_allowed(PacketType::connack, reason);
    send(mqtt::Connack{false, place ? reason : ReasonCode::server_unavailable, {}});
  }
  ChannelEnd end;
  end.reason = reason;
  end.after_refusal = is_error(refusal_);
  finish(end);
  host_.close();
}

void Channel::lost() {
  ChannelEnd end;
  end.by = ChannelEnd::By::network;
  end.reason = ReasonCode::unspecified_error;
  finish(end);
}

void Channel::finish(const ChannelEnd& end) {
  const bool was_open = state_ == State::open;
  state_ = State::closed;
  session_ = nullptr;
  if (was_open) host_.on_end(end);
}

Instant Channel::deadline() const {
  if (state_ != State::open && state_ != State::closed) return last_input_ + limits_.connect_timeout;
  if (state_ == State::closed || keep_alive_ == 0) return Instant::max();
  return last_input_ + std::chrono::milliseconds(keep_alive_ * 1500);  // [MQTT-3.1.2-22]
}

void Channel::tick(Instant now) {
  if (now < deadline()) return;
  if (state_ == State::open && paused_) {  // while paused, nothing is read, so the client may be alive
    last_input_ = now;
    return;
  }
  // A photo takes minutes on a slow link, and its sender cannot ping within a packet. Each repetition would fail alike.
  if (const auto quiet = state_ == State::open ? host_.quiet_time() : std::nullopt) {
    last_input_ = std::max(last_input_, now - *quiet);
    if (now < deadline()) return;
  }
  host_.on_timeout();
  if (state_ == State::open) {
    counters_.keep_alive_timeouts.add();
    return kick(ReasonCode::keep_alive_timeout);
  }
  if (state_ == State::opening) return refuse(ReasonCode::server_unavailable);
  finish({});
  host_.close();
}

void Channel::set_pause(Pause why, bool on) {
  const auto before = paused_;
  paused_ = static_cast<uint8_t>(on ? paused_ | why : paused_ & ~why);
  if ((before != 0) != (paused_ != 0)) host_.pause_reading(paused_ != 0);
}

}  // namespace ph::session
