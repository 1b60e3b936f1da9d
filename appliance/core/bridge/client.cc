#include "core/bridge/client.h"

#include <algorithm>
#include <utility>

#include "base/backoff.h"
#include "base/printable.h"
#include "base/server_text.h"
#include "base/stored_records.h"
#include "codec/mqtt/retained_refusal.h"
#include "codec/mqtt/text.h"

namespace ph::bridge {
namespace {

using mqtt::PacketType;
using mqtt::ReasonCode;
using mqtt::Version;

constexpr char kRecordVersion = stored::version("bridge");
constexpr uint16_t kSubscribeId = Outbox::kPacketIdMax + 1;
constexpr uint16_t kUnsubscribeId = Outbox::kPacketIdMax + 2;
constexpr uint16_t kStateId = Outbox::kPacketIdMax + 3;
constexpr Duration kRefusedPause = 1s;
constexpr uint64_t kProgressMin = 4096;  // bytes of a long packet between two looks
constexpr Duration kBriefWaitMin = 3s;
constexpr unsigned kBriefStrikesMax = 8;
constexpr unsigned kStrikesShown = 3;
constexpr size_t kTextMax = 200;  // of a broker's text

/// Returns true if another attempt with the same message can succeed.
bool is_temporary(ReasonCode reason) {
  return reason == ReasonCode::quota_exceeded || reason == ReasonCode::packet_identifier_in_use ||
         reason == ReasonCode::unspecified_error || reason == ReasonCode::implementation_specific_error;
}

/// Returns true if the reason may also be a property of the message.
bool is_unclear(ReasonCode reason) {
  return reason == ReasonCode::unspecified_error || reason == ReasonCode::implementation_specific_error;
}

/// Returns true if the reason of a CONNACK lasts until an operator acts.
bool is_about_login(ReasonCode reason) {
  return reason == ReasonCode::bad_user_name_or_password || reason == ReasonCode::not_authorized ||
         reason == ReasonCode::banned || reason == ReasonCode::client_identifier_not_valid;
}

/// Returns true if the reason of a DISCONNECT can be a property of the last message.
bool is_about_message(ReasonCode reason) {
  return reason == ReasonCode::not_authorized || reason == ReasonCode::topic_name_invalid ||
         reason == ReasonCode::packet_too_large || reason == ReasonCode::payload_format_invalid;
}

/// Returns true if the reason of a DISCONNECT cannot be a property of a packet.
bool is_about_connection(ReasonCode reason) {
  return reason == ReasonCode::server_busy || reason == ReasonCode::server_shutting_down ||
         reason == ReasonCode::keep_alive_timeout || reason == ReasonCode::session_taken_over ||
         reason == ReasonCode::use_another_server || reason == ReasonCode::server_moved ||
         reason == ReasonCode::maximum_connect_time || reason == ReasonCode::connection_rate_exceeded;
}

/// Also accepts a refusal whose reason code or properties the specification does not allow there. Mosquitto answers an
/// oversize message with such a code.
std::expected<mqtt::Packet, ReasonCode> decode_leniently(const mqtt::Frame& frame, Version version) {
  auto packet = mqtt::decode(frame, version);
  const bool is_ack = frame.type == PacketType::puback || frame.type == PacketType::pubrec;
  if (packet || !is_ack || frame.body.size() < 3) return packet;
  const auto byte = [&frame](size_t at) { return static_cast<uint8_t>(frame.body[at]); };
  const auto reason = static_cast<ReasonCode>(byte(2));
  if (!mqtt::is_error(reason)) return packet;
  const bool known = is_about_message(reason) || is_temporary(reason);
  return mqtt::Ack{
      frame.type, static_cast<uint16_t>(byte(0) << 8 | byte(1)), known ? reason : ReasonCode::unspecified_error, {}};
}

std::string_view hint(ReasonCode reason) {
  if (reason == ReasonCode::session_taken_over) return "another client uses the same client id";
  if (reason == ReasonCode::unsupported_protocol_version) return "try another `mqtt_version`";
  return {};
}

/// As describe(), for a packet that answers a message. Its text can quote the payload.
std::string describe_refusal(ReasonCode reason, mqtt::Properties properties) {
  const std::string text = printable(std::exchange(properties.reason_string, {}).value_or("").substr(0, kTextMax));
  return describe(reason, properties).append(text.empty() ? "" : kServerSays).append(text);
}

}  // namespace

std::string describe(ReasonCode reason, const mqtt::Properties& properties) {
  std::string out(name(reason));
  const auto add = [&out](std::string_view before, std::string_view text) {
    if (!text.empty()) out.append(before).append(printable(text.substr(0, kTextMax)));
  };
  add(": ", properties.reason_string.value_or(""));
  add("; the broker refers to ", properties.server_reference.value_or(""));
  add("; ", hint(reason));
  return out;
}

Client::Client(ClientOptions options, Random& random)
    : options_(std::move(options)),
      random_(random),
      bridge_flag_(options_.bridge_flag && options_.version != Version::v5) {
  for (const Subscription& s : options_.subscriptions) filters_.insert(s.filter);
}

// --- record

bool Client::load(ByteView record, const std::vector<uint16_t>& packet_ids) {
  Reader in(record);
  const auto version = in.fixed<char>();
  const auto has_session = in.fixed<uint8_t>();
  std::set<std::string> filters;
  for (uint64_t left = in.varint(); left > 0 && in.ok(); --left) filters.emplace(in.sized());
  if (!in.ok() || version != kRecordVersion || !outbox_.load(in)) return false;
  has_session_ = has_session != 0;
  for (const std::string& filter : filters_)
    if (!filters.contains(filter)) ++revision_;
  filters_.merge(filters);
  for (const uint16_t id : packet_ids) inbox_[id] = {Inbox::stored, 0};
  return true;
}

std::string Client::record(bool clean) {
  std::string out(1, kRecordVersion);
  out.push_back(has_session_ ? 1 : 0);
  put_varint(out, filters_.size());
  for (const std::string& filter : filters_) put_sized(out, filter);
  outbox_.save(out, clean);
  writing_ = true;
  saving_ = revision_;
  return out;
}

void Client::record_written(Instant now) {
  writing_ = false;
  saved_ = saving_;
  outbox_.saved();
  prepared(now);
  pump(now);
}

// --- connection

void Client::start(Instant now) {
  if (!options_.state_topic.empty()) greeting_.add({Greeting::Kind::state, options_.state_topic});
  for (const std::string& filter : filters_)
    if (std::ranges::find(options_.subscriptions, filter, &Subscription::filter) == options_.subscriptions.end())
      greeting_.add({Greeting::Kind::unsubscribe, filter});
  for (const Subscription& s : options_.subscriptions) greeting_.add({Greeting::Kind::subscribe, s.filter, s.qos});
  retry_at_ = now;
  tick(now);
}

void Client::stop() {
  if (state_ == State::ready && !options_.state_topic.empty())  // DISCONNECT discards the will
    send_packet(mqtt::Publish{.topic = options_.state_topic, .payload = "0", .retain = retain_available_});
  if (state_ == State::preparing || state_ == State::ready) send_packet(mqtt::Disconnect{});
  state_ = State::idle;
  retry_at_ = Instant::max();
}

void Client::opened(const Login& login, Instant now) {
  mqtt::Connect connect;
  connect.version = options_.version;
  connect.bridge = bridge_flag_.set();
  connect.clean_start = options_.clean_session || !has_session_;
  if (!options_.state_topic.empty())
    connect.will = {.topic = options_.state_topic, .payload = "0", .qos = 1, .retain = options_.retain};
  connect.client_id = options_.client_id;
  const auto seconds = std::chrono::duration_cast<std::chrono::seconds>(options_.keep_alive).count();
  connect.keep_alive = static_cast<uint16_t>(std::min<int64_t>(seconds, UINT16_MAX));
  if (login.username) connect.username = *login.username;
  if (login.password) connect.password = *login.password;
  connect.properties.session_expiry = options_.clean_session ? 0 : options_.session_expiry;
  connect.properties.receive_maximum = kReceiveMax;
  connect.properties.maximum_packet_size = static_cast<uint32_t>(options_.packet_max);
  std::string bytes;
  encode(connect, bytes);
  skipped_ = 0;
  send(std::move(bytes));
  ++unanswered_;
  state_ = State::handshaking;
  sent_at_ = received_at_ = now;
  step_by_ = now + options_.response_timeout;
}

void Client::closed(const std::string& reason, Instant now, bool by_peer) {
  end(reason, by_peer ? Cause::packet : Cause::other, now);
}

void Client::fail(std::string reason, Instant now, Cause cause) {
  if (state_ == State::idle) return;
  end(reason, cause, now);
  effects_.push_back(effect::Disconnect{std::move(reason)});
}

void Client::end(const std::string& reason, Cause cause, Instant now) {
  const State before = std::exchange(state_, State::idle);
  if (before == State::idle) return;
  if (before == State::handshaking && cause != Cause::other) bridge_flag_.unanswered();
  const bool blamed = before == State::ready && blame(reason, cause, now);
  awaited_.clear();
  if (connected_at_ && now - *connected_at_ >= kStableAfter) failures_ = 0;
  connected_at_.reset();
  if (blamed) {
    retry_at_ = now + suspects_.pause();
    return;
  }
  retry_at_ = now + Backoff{}.delay(++failures_, random_);
}

/// Ends a connection in order, and begins the next one at once.
void Client::connect_again(Instant now) {
  send_packet(mqtt::Disconnect{});
  effects_.push_back(effect::Disconnect{});
  state_ = State::idle;
  retry_at_ = now;
}

/// Some brokers close the connection instead of refusing a packet. Returns true if a message may be the cause.
bool Client::blame(const std::string& reason, Cause cause, Instant now) {
  // A broker that has answered later messages on this connection has ignored the earlier ones.
  const auto answered = [this](const Awaited& packet) { return !outbox_.awaits(packet.id); };
  const auto end = std::ranges::find_if(awaited_.rbegin(), awaited_.rend(), answered).base();
  for (auto packet = awaited_.begin(); packet != end && cause == Cause::silence; ++packet)
    suspects_.ignored(packet->id);
  std::erase_if(awaited_, answered);
  if (!awaited_.empty()) pace_.slow_down();
  if (cause == Cause::other) return false;
  if (cause != Cause::silence && greeting_.in_flight()) {
    greeting_.lost(awaited_.empty(), now);
    return !awaited_.empty();
  }
  if (cause == Cause::silence && awaited_.size() > 1) pace_.exceeded(now);
  const auto oldest = std::ranges::find_if(awaited_, [this](const Awaited& a) { return outbox_.unaccepted(a.id); });
  if (oldest == awaited_.end()) return false;
  strike({.id = oldest->id, .alone = awaited_.size() == 1, .specific = cause == Cause::message},
         cause == Cause::silence ? reason : "the broker closes the connection when it gets this message: " + reason,
         now);
  return true;
}

void Client::strike(const Suspects::Strike& strike, const std::string& reason, Instant now) {
  const Message* const message = outbox_.unaccepted(strike.id);
  if (message && suspects_.strikes_in_row() >= kStrikesShown)
    trouble_ = "no message is accepted; the last one had the topic " + printable(message->topic.substr(0, kTextMax)) +
               ": " + reason;
  const auto verdict = suspects_.strike(strike, reason, now);
  if (!verdict) return;
  ++stats_.refused;
  trouble_.clear();
  outbox_.give_up(strike.id, *verdict);
}

std::string Client::trouble() const {
  const std::string greeting = greeting_.trouble();
  if (outbox_.messages() == 0 || trouble_.empty()) return greeting;
  return greeting.empty() ? trouble_ : greeting + "; " + trouble_;  // the words of the broker come last
}

Instant Client::deadline() const {
  switch (state_) {
    case State::idle:
      return retry_at_;
    case State::connecting:
      return Instant::max();
    case State::handshaking:
    case State::preparing:
      return step_by_;
    case State::ready:
      break;
  }
  const Instant ping = ping_at_ ? *ping_at_ + options_.response_timeout / 2 : ping_due();
  return std::min({ping, answer_due(), pump_at_, greeting_.due()});
}

/// Returns the time by which the broker must answer the oldest packet.
Instant Client::answer_due() const {
  const Instant greeting = greeting_.in_flight() ? greeting_.sent_at() + options_.response_timeout : Instant::max();
  if (awaited_.empty()) return greeting;
  // A suspect needs several attempts, during which the other messages wait. The usual latency limits each of them.
  const bool brief = !suspects_.empty() && suspects_.strikes_in_row() < kBriefStrikesMax && latency_ &&
                     awaited_.front().bytes < kProgressMin;
  const Duration limit = brief ? std::max(kBriefWaitMin, 10 * *latency_) : options_.response_timeout;
  return std::min(greeting, waits_since_ + std::min(limit, options_.response_timeout));
}

/// The time for an answer begins again while the packet itself is on its way.
void Client::transmitted(uint64_t bytes, Instant now) {
  if (awaited_.empty() || awaited_.front().bytes < kProgressMin) return;
  const uint64_t moved = bytes - transmitted_.value_or(bytes);
  if (transmitted_ && moved < kProgressMin) return;
  transmitted_ = bytes;
  if (moved == 0) return;
  awaited_.front().bytes -= std::min(moved, awaited_.front().bytes);
  waits_since_ = now;
  if (ping_at_) ping_at_ = now;
}

/// Returns when the next PINGREQ is due: to keep the connection, or because acknowledgements take long.
Instant Client::ping_due() const {
  Instant due = keep_alive_ > Duration::zero() ? sent_at_ + keep_alive_ : Instant::max();
  if (!awaited_.empty()) due = std::min(due, std::max(received_at_, waits_since_) + options_.response_timeout / 2);
  return due;
}

void Client::tick(Instant now) {
  if (deadline() > now) return;
  switch (state_) {
    case State::idle:
      state_ = State::connecting;
      effects_.push_back(effect::Connect{});
      return;
    case State::connecting:
      return;
    case State::handshaking:
    case State::preparing:
      return fail("the broker did not answer CONNECT", now, Cause::silence);
    case State::ready:
      break;
  }
  if (ping_at_ && *ping_at_ + options_.response_timeout / 2 <= now)
    return fail("the broker did not answer PINGREQ", now);
  if (greeting_.in_flight() && greeting_.sent_at() + options_.response_timeout <= now) {
    greeting_.lost(true, now);
    return fail("the broker did not answer a subscription or the state message", now);
  }
  if (answer_due() <= now) {
    ++stats_.timeouts;
    trouble_ = "the broker does not acknowledge messages";
    return fail("the broker did not acknowledge a message in time", now, Cause::silence);
  }
  pump(now);
  if (ping_at_ || ping_due() > now) return;
  if (!awaited_.empty() && now - waits_since_ >= options_.response_timeout / 2)
    trouble_ = "the broker does not acknowledge messages";
  ping_at_ = now;
  sent_at_ = now;
  send_packet(mqtt::Pingreq{});
}

std::pair<size_t, size_t> Client::receive(ByteView bytes, Instant now) {
  size_t taken = 0;
  received_at_ = now;
  ping_at_.reset();
  while (state_ != State::idle && taken < bytes.size()) {
    const ByteView rest = bytes.substr(taken);
    if (skipped_ > 0) {
      const size_t part = std::min(skipped_, rest.size());
      skipped_ -= part;
      taken += part;
      continue;
    }
    const auto framed = mqtt::next_frame(rest, options_.packet_max);
    if (framed && !framed->frame) return {taken, framed->wanted};
    const auto packet = framed ? decode_leniently(*framed->frame, options_.version) : std::unexpected(framed.error());
    if (packet) {
      taken += framed->frame->size;
      on_packet(*packet, framed->frame->type, now);
    } else if (const auto missing = skip_publish(rest); !missing) {
      const std::string what(framed ? name(framed->frame->type) : "packet");
      fail("invalid " + what + " of the broker: " + std::string(name(packet.error())), now,
           state_ == State::handshaking ? Cause::packet : Cause::other);
    } else if (*missing > 0) {
      return {taken, *missing};
    }
  }
  pump(now);
  return {bytes.size(), 0};
}

/// Acknowledges and drops a PUBLISH that is too long or invalid, because the broker would repeat it on each connection.
/// Returns 0, or the number of bytes that contain its packet id if `bytes` is shorter; nullopt for another packet.
std::optional<size_t> Client::skip_publish(ByteView bytes) {
  const auto byte = [bytes](size_t at) -> size_t { return static_cast<uint8_t>(bytes[at]); };
  const size_t qos = (byte(0) >> 1) & 3;
  if (state_ == State::handshaking || byte(0) >> 4 != static_cast<size_t>(PacketType::publish) || qos == 3)
    return std::nullopt;
  Reader length(bytes.substr(1, 4));
  const size_t body_size = length.varint();
  if (!length.ok() || body_size < 2) return std::nullopt;
  size_t body = 2;
  while (byte(body - 1) & 0x80) ++body;
  if (bytes.size() < body + 2) return body + 2;
  const size_t id_at = body + 2 + (byte(body) << 8 | byte(body + 1));
  if (qos > 0) {
    if (id_at + 2 > body + body_size) return std::nullopt;
    if (bytes.size() < id_at + 2) return id_at + 2;
    const auto id = static_cast<uint16_t>(byte(id_at) << 8 | byte(id_at + 1));
    if (id == 0) return std::nullopt;
    send_ack(qos == 1 ? PacketType::puback : PacketType::pubrec, id, ReasonCode::implementation_specific_error);
  }
  ++stats_.unreadable;
  skipped_ = body + body_size;
  return 0;
}

void Client::on_packet(const mqtt::Packet& packet, PacketType type, Instant now) {
  if (state_ == State::handshaking) {
    if (const auto* connack = std::get_if<mqtt::Connack>(&packet)) return on_connack(*connack, now);
    return fail(std::string(name(type)) + " instead of CONNACK", now);
  }
  if (const auto* publish = std::get_if<mqtt::Publish>(&packet)) return on_publish(*publish, now);
  if (const auto* ack = std::get_if<mqtt::Ack>(&packet)) return on_ack(*ack, now);
  if (const auto* suback = std::get_if<mqtt::Suback>(&packet))
    return on_greeted(Greeting::Kind::subscribe, suback->reasons);
  if (std::holds_alternative<mqtt::Unsuback>(packet)) return on_greeted(Greeting::Kind::unsubscribe, {});
  if (const auto* disconnect = std::get_if<mqtt::Disconnect>(&packet)) return on_disconnect(*disconnect, now);
  if (!std::holds_alternative<mqtt::Pingresp>(packet)) fail("unexpected " + std::string(name(type)), now);
}

void Client::on_disconnect(const mqtt::Disconnect& packet, Instant now) {
  const ReasonCode reason = packet.reason;
  const bool too_fast = reason == ReasonCode::message_rate_too_high || reason == ReasonCode::quota_exceeded;
  if (too_fast) pace_.exceeded(now);
  fail("the broker closed: " + (is_about_connection(reason) ? describe(reason, packet.properties)
                                                            : describe_refusal(reason, packet.properties)),
       now,
       too_fast || is_about_connection(reason) ? Cause::other
       : is_about_message(reason)              ? Cause::message
                                               : Cause::packet);
}

void Client::on_connack(const mqtt::Connack& packet, Instant now) {
  if (mqtt::is_error(packet.reason)) {
    --unanswered_;
    if (packet.reason == ReasonCode::unsupported_protocol_version) bridge_flag_.refused();
    std::string reason = "refused: " + describe(packet.reason, packet.properties);
    end(reason, Cause::other, now);
    return effects_.push_back(effect::Disconnect{std::move(reason), is_about_login(packet.reason)});
  }
  const mqtt::Properties& p = packet.properties;
  if (p.maximum_qos.value_or(2) == 0) return fail("the broker accepts only QoS 0, with which events can be lost", now);
  if (!bridge_flag_.accepted()) return connect_again(now);
  doubtful_ = std::exchange(unanswered_, 0U) > 1 && packet.session_present;
  const bool first = options_.clean_session || !has_session_;
  if (std::exchange(has_session_, !options_.clean_session) != !options_.clean_session) ++revision_;
  // A clean session of version 3 ends with its connection. It has deleted an older one, so the next can be kept.
  if (first && has_session_ && options_.version != Version::v5) return connect_again(now);
  keep_alive_ = p.server_keep_alive ? std::chrono::seconds(*p.server_keep_alive) : options_.keep_alive;
  in_flight_max_ =
      std::min<size_t>(options_.in_flight_max.value_or(options_.version == Version::v5 ? kInFlightMax : kInFlightMaxV3),
                       p.receive_maximum.value_or(UINT16_MAX));
  send_packet_max_ = std::min<size_t>(p.maximum_packet_size.value_or(UINT32_MAX), options_.send_packet_max);
  qos_max_ = p.maximum_qos.value_or(2);
  retain_available_ = options_.retain && p.retain_available.value_or(1) != 0;
  aliases_max_ = std::min<size_t>(p.topic_alias_maximum.value_or(0), kAliasesMax);
  aliases_.clear();
  paused_until_ = {};
  ++connection_;
  connected_at_ = now;
  outbox_.connected(packet.session_present, doubtful_, qos_max_);
  if (!packet.session_present) {
    if (!first) ++stats_.sessions_lost;
    inbox_.clear();
    resetting_ = true;
    effects_.push_back(effect::Reset{retain_available_});
  }
  state_ = State::preparing;
  prepared(now);
}

/// Continues when nothing of an earlier session is on disk any more, and the present one is.
void Client::prepared(Instant now) {
  if (state_ != State::preparing || resetting_ || saved_ != revision_) return;
  state_ = State::ready;
  step_by_ = Instant::max();
  greeting_.begin();
  pump(now);
}

void Client::greet(Instant now) {
  const std::vector<Greeting::Step> steps = greeting_.take(now);
  if (steps.empty()) return;
  mqtt::Unsubscribe unsubscribe{.packet_id = kUnsubscribeId};
  mqtt::Subscribe subscribe{.packet_id = kSubscribeId};
  for (const Greeting::Step& step : steps) {
    unsubscribe.filters.push_back(step.text);
    mqtt::Filter& filter = subscribe.filters.emplace_back(step.text, step.qos);
    filter.no_local = !mqtt::shared_filter(step.text);
    filter.retain_as_published = true;
    filter.retain_handling = 1;  // retained messages only if the subscription is new
  }
  switch (steps.front().kind) {
    case Greeting::Kind::state:
      return send_packet(mqtt::Publish{
          .topic = steps.front().text, .payload = "1", .packet_id = kStateId, .qos = 1, .retain = retain_available_});
    case Greeting::Kind::unsubscribe:
      return send_packet(unsubscribe);
    case Greeting::Kind::subscribe:
      return send_packet(subscribe);
  }
}

void Client::on_greeted(Greeting::Kind kind, const std::vector<ReasonCode>& reasons) {
  for (const Greeting::Step& step : greeting_.answered(kind, reasons))
    if (kind == Greeting::Kind::unsubscribe) revision_ += filters_.erase(step.text);
}

// --- messages of the broker

void Client::on_publish(const mqtt::Publish& packet, Instant now) {
  if (packet.properties.topic_alias) return fail("a topic alias, although none is allowed", now);
  ++stats_.received;
  if (packet.qos == 2) {
    const auto [entry, fresh] = inbox_.try_emplace(packet.packet_id, InboxEntry{Inbox::storing, connection_});
    if (!fresh && doubtful_ && !packet.dup && entry->second.connection != connection_) {
      entry->second = {Inbox::storing, connection_};  // a new message of a new session
    } else if (!fresh) {
      ++stats_.repeated;
      if (entry->second.state != Inbox::storing) send_ack(PacketType::pubrec, packet.packet_id);
      return;
    }
  }
  std::string scratch;
  effects_.push_back(effect::Store{{.connection = connection_,
                                    .packet_id = packet.packet_id,
                                    .qos = packet.qos,
                                    .retain = packet.retain,
                                    .topic = std::string(packet.topic),
                                    .payload = Slice(std::string(packet.payload)),
                                    .expiry = packet.properties.message_expiry,
                                    .properties = std::string(mqtt::forwarded(packet.properties, scratch))}});
}

void Client::stored(const Received& message) {
  const bool open = state_ == State::ready || state_ == State::preparing;
  if (message.qos == 1 && open && message.connection == connection_) send_ack(PacketType::puback, message.packet_id);
  if (message.qos != 2) return;
  const auto entry = inbox_.find(message.packet_id);
  if (entry == inbox_.end() || entry->second.connection != message.connection) return;  // of a lost session
  entry->second.state = Inbox::stored;
  if (open) send_ack(PacketType::pubrec, message.packet_id);
}

void Client::released(uint16_t packet_id) {
  const auto entry = inbox_.find(packet_id);
  if (entry == inbox_.end() || entry->second.state != Inbox::releasing) return;
  inbox_.erase(entry);
  if (state_ == State::ready || state_ == State::preparing) send_ack(PacketType::pubcomp, packet_id);
}

void Client::reset_done(Instant now) {
  resetting_ = false;
  prepared(now);
}

// --- our messages

void Client::pump(Instant now) {
  pump_at_ = Instant::max();
  if (state_ != State::ready) return;
  greet(now);
  if (greeting_.holds_messages() || (greeting_.in_flight() && !suspects_.empty())) return;
  outbox_.send_releases([this, now](uint16_t id) {
    send_ack(PacketType::pubrel, id);
    await(id, 0, now);
  });
  if (finishing_) return;
  if (paused_until_ > now) {
    pump_at_ = paused_until_;
    return;
  }
  Outbox::Window window{.messages = std::min(in_flight_max_, pace_.window()),
                        .unknown = options_.version != Version::v5 && !options_.in_flight_max};
  suspects_.prune();
  if (!suspects_.empty()) {
    if (!awaited_.empty()) return;
    window.only = suspects_.choose(now);
    if (window.only == 0 && suspects_.retry_at() > now) pump_at_ = suspects_.retry_at();
    if (window.only == 0) return;
    // With QoS 2, a message that overtakes a suspect would occupy a place at the broker until the verdict. A broker of
    // version 3 without a free place acknowledges the suspect and drops it.
    if (options_.version != Version::v5) {
      uint16_t oldest = 0;
      outbox_.for_each_unsent([&oldest](uint16_t id, const Message&) { oldest = oldest == 0 ? id : oldest; });
      if (window.only != oldest) outbox_.lower_qos(window.only);
    }
  }
  outbox_.send_messages(window, [this, now](const Message& message, uint16_t id, uint8_t qos, bool again) {
    return publish(message, id, qos, again, now);
  });
  if (window.only != 0 && !outbox_.unaccepted(window.only)) pump_at_ = now;  // it was too large
}

void Client::await(uint16_t id, size_t bytes, Instant now) {
  if (awaited_.empty()) {
    waits_since_ = now;
    transmitted_.reset();
  }
  awaited_.push_back({id, bytes});
}

Outbox::Sent Client::publish(const Message& message, uint16_t id, uint8_t qos, bool again, Instant now) {
  mqtt::PublishHead head;
  head.topic = message.topic;
  head.packet_id = id;
  head.qos = std::min(qos, qos_max_);
  head.retain = message.retain && retain_available_;
  head.dup = again;
  head.message_expiry = message.expiry;
  if (message.expiry && message.read_at) {  // at least a second stays, because some brokers take 0 for no expiry
    const int64_t left = int64_t{*message.expiry} - (now - *message.read_at) / 1s;
    head.message_expiry = static_cast<uint32_t>(std::clamp<int64_t>(left, 1, UINT32_MAX));
  }
  head.properties = message.properties;
  head.payload_size = message.payload.size();
  const size_t size = publish_size(head, options_.version);
  if (size > send_packet_max_) {
    ++stats_.refused;
    return Outbox::Sent::too_large;
  }
  if (const Instant due = pace_.due(now); due > now) {
    pump_at_ = due;
    return Outbox::Sent::later;
  }
  pace_.sent(size, now);
  constexpr size_t kAliasBytes = 4;  // the property, and a longer length
  if (aliases_max_ > 0 && size + kAliasBytes <= send_packet_max_) {
    const auto alias = aliases_.find(message.topic);
    if (alias != aliases_.end()) {
      head.topic_alias = alias->second;
      head.topic = {};
    } else if (aliases_.size() < aliases_max_) {
      head.topic_alias = static_cast<uint16_t>(aliases_.size() + 1);
      aliases_.emplace(message.topic, head.topic_alias);
    }
  }
  std::string bytes;
  encode_publish_head(head, options_.version, bytes);
  send(std::move(bytes), message.payload);
  sent_at_ = now;
  await(id, size, now);
  ++stats_.published;
  return Outbox::Sent::yes;
}

void Client::on_ack(const mqtt::Ack& packet, Instant now) {
  const uint16_t id = packet.packet_id;
  if (packet.type == PacketType::pubrel) {
    const auto entry = inbox_.find(id);
    if (entry == inbox_.end()) return send_ack(PacketType::pubcomp, id, ReasonCode::packet_identifier_not_found);
    if (entry->second.state != Inbox::stored) return;
    entry->second.state = Inbox::releasing;
    effects_.push_back(effect::Release{id});
    return;
  }
  if (id == kStateId) return on_greeted(Greeting::Kind::state, {packet.reason});
  // Some brokers refuse a repeated message because they have it.
  const bool has_it = packet.type == PacketType::pubrec && packet.reason == ReasonCode::packet_identifier_in_use &&
                      outbox_.repeated(id);
  if (packet.type == PacketType::pubcomp) {
    outbox_.completed(id);
  } else if (mqtt::is_error(packet.reason) && !has_it) {
    on_refusal(packet, now);
  } else if (outbox_.awaits(id)) {
    // A message that fails several times and is then accepted may have met a limit of the rate.
    if (suspects_.accepted(id, now)) pace_.exceeded(now);
    pace_.acknowledged(now);
    packet.type == PacketType::puback ? outbox_.acknowledged(id, {}, false) : outbox_.received(id, {}, false);
  }
  while (!awaited_.empty() && !outbox_.awaits(awaited_.front().id)) {
    awaited_.pop_front();
    latency_ = std::max(now - waits_since_, latency_.value_or(Duration::zero()) * 15 / 16);
    transmitted_.reset();
    waits_since_ = now;
    if (!mqtt::is_error(packet.reason)) trouble_.clear();
  }
}

void Client::on_refusal(const mqtt::Ack& packet, Instant now) {
  const uint16_t id = packet.packet_id;
  if (!outbox_.awaits(id)) return;
  const std::string reason = describe_refusal(packet.reason, packet.properties);
  const bool temporary = is_temporary(packet.reason) && packet.properties.reason_string != mqtt::kRetainedRefusalText;
  outbox_.acknowledged(id, reason, temporary);
  if (!temporary) {
    failures_ = 0;  // some brokers disconnect after each refusal, and other topics must not wait for a back-off
    ++stats_.refused;
    return;
  }
  pace_.slow_down();
  trouble_ = "messages refused: " + reason;
  if (is_unclear(packet.reason)) strike({.id = id, .alone = true}, reason, now);
  paused_until_ = now + (is_unclear(packet.reason) ? suspects_.pause() : kRefusedPause);
}

// --- output

void Client::send(std::string bytes, Slice payload) {
  effects_.push_back(effect::Send{std::move(bytes), std::move(payload)});
}

template <class Packet>
void Client::send_packet(const Packet& packet) {
  std::string bytes;
  encode(packet, options_.version, bytes);
  send(std::move(bytes));
}

/// PUBREL belongs to messages of this node, whose number is limited.
void Client::send_ack(PacketType type, uint16_t id, ReasonCode reason) {
  std::string bytes;
  encode(mqtt::Ack{type, id, reason, {}}, options_.version, bytes);
  effects_.push_back(effect::Send{.bytes = std::move(bytes), .payload = {}, .answer = type != PacketType::pubrel});
}

}  // namespace ph::bridge
