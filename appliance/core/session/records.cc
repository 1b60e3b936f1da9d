#include "core/session/records.h"

#include <algorithm>

#include "base/coding.h"
#include "base/limits.h"
#include "base/result.h"
#include "base/stored_records.h"

namespace ph::session {

constinit const uint8_t kFormat = stored::version("session_store");

namespace keys {
constinit const ByteView kFormat = stored::prefix("session_store");
constinit const ByteView kNumbers = stored::prefix("session_numbers");
constinit const ByteView kSession = stored::prefix("session");
constinit const ByteView kSubscription = stored::prefix("subscription");
constinit const ByteView kEntry = stored::prefix("queue_entry");
constinit const ByteView kInbound = stored::prefix("inbound_message");
constinit const ByteView kWill = stored::prefix("will");
constinit const ByteView kEnding = stored::prefix("session_ending");
constinit const ByteView kErasing = stored::prefix("session_erasing");
constinit const ByteView kDelayed = stored::prefix("delayed_message");
constinit const ByteView kMessage = stored::prefix("message");
constinit const ByteView kCount = stored::prefix("message_count");
constinit const ByteView kHas = stored::prefix("message_received");
constinit const ByteView kGot = stored::prefix("event_received");
constinit const ByteView kFar = stored::prefix("inbound_far");
constinit const ByteView kRetained = stored::prefix("retained_message");
constinit const ByteView kHorizon = stored::prefix("deletion_horizon");
constinit const ByteView kDelivery = stored::prefix("cluster_delivery");
constinit const ByteView kCluster = stored::kClusterKeys;
}  // namespace keys

namespace {

constexpr uint64_t kSessionVersion = stored::version("session");
constexpr uint64_t kSessionUptimeVersion = stored::version("session_uptime");
constexpr size_t kTextMax = 65'535;             // of a topic, a client id: MQTT's own bound
constexpr size_t kPropertiesMax = 256UL << 20;  // of a packet
constexpr uint8_t kQosMask = 3;
constexpr std::string_view kOperators = "\x01";  // no valid user name
// Precedes Message::ungranted_sender in the place of a quota's name. Those begin with "user ", "certificate " or
// "anonymous ", so no client can choose this one.
constexpr std::string_view kUngranted = "link ";
constexpr std::string_view kCommandMark = "command ";  // likewise, before Message::command

/// Flags whose QoS is one: 0, 1 or 2.
bool qos_fits(uint8_t flags, uint8_t known) {
  return (flags & ~known) == 0 && (flags & kQosMask) < 3;
}

template <class T>
bool fits(uint64_t value) {
  return value <= std::numeric_limits<T>::max();
}

/// Splits "user name LF mountpoint". A verified user name contains no control character.
void split_owner(ByteView text, std::string& username, std::string& mountpoint) {
  const size_t end = std::min(text.find('\n'), text.size());
  username = text.substr(0, end);
  mountpoint = text.substr(std::min(end + 1, text.size()));
}

}  // namespace

namespace keys {

[[gnu::flatten]] std::string of(ByteView prefix, uint64_t number) {
  std::string out(prefix);
  put_key(out, number);
  return out;
}

[[gnu::flatten]] std::string of(ByteView prefix, uint64_t number, uint64_t second) {
  std::string out = of(prefix, number);
  put_key(out, second);
  return out;
}

std::string of(ByteView prefix, uint64_t number, ByteView rest) {
  std::string out = of(prefix, number);
  out.append(rest);
  return out;
}

namespace {
std::string of_packet(ByteView prefix, uint64_t uid, uint16_t packet_id) {
  std::string out = of(prefix, uid);
  out.push_back(static_cast<char>(packet_id >> 8));
  out.push_back(static_cast<char>(packet_id));
  return out;
}
}  // namespace

std::string inbound(uint64_t uid, uint16_t packet_id) {
  return of_packet(kInbound, uid, packet_id);
}

std::string far(uint64_t uid, uint16_t packet_id) {
  return of_packet(kFar, uid, packet_id);
}

std::string got(const Origin& origin) {
  std::string out = of(kGot, origin.stream, origin.position);
  put_key(out, origin.part);
  return out;
}

std::optional<uint64_t> number_in(ByteView key, ByteView prefix) {
  if (key.size() < prefix.size() + 8) return std::nullopt;
  return load_key(key.data() + prefix.size());
}

std::optional<uint64_t> second_in(ByteView key, ByteView prefix) {
  if (key.size() != prefix.size() + 16) return std::nullopt;
  return load_key(key.data() + prefix.size() + 8);
}

}  // namespace keys

int64_t Clock::to_ms(Instant t) const {
  return to_unix_ms(wall) - std::chrono::duration_cast<std::chrono::milliseconds>(now - t).count();
}

Instant Clock::from_ms(int64_t ms) const {
  // Limits a wrong clock to a century, so that arithmetic in nanoseconds cannot overflow.
  constexpr int64_t kAgeMax = int64_t{100} * 366 * 86'400'000;
  const int64_t wall_ms = to_unix_ms(wall);
  const int64_t age = wall_ms - std::clamp(ms, wall_ms - kAgeMax, wall_ms);
  return now - std::chrono::milliseconds(age);
}

std::string encode(const SessionRecord& record, const Clock& clock) {
  std::string out;
  put_varint(out, kSessionUptimeVersion);
  put_sized(out, record.client_id);
  put_varint(out, record.expiry);
  // 0 means attached, so the first millisecond of 1970 is not available.
  put_fixed<int64_t>(out, record.detached_at ? std::max<int64_t>(1, clock.to_ms(*record.detached_at)) : 0);
  put_varint(out, record.next_sequence);
  put_varint(out, record.queued);
  put_varint(out, record.queued_bytes);
  put_varint(out, record.maybe_sent);
  const bool operators = record.owner.kind == Owner::Kind::operators;
  put_varint(out, static_cast<uint64_t>(operators ? Owner::Kind::user : record.owner.kind));
  put_sized(out, operators ? kOperators : record.owner.username);
  put_sized(out, record.owner.mountpoint);
  put_sized(out, record.address);
  out.push_back(static_cast<char>(record.expiry_source));
  for (const Instant since : {clock.uptime_zero, record.detached_at.value_or(clock.now)})
    put_varint(out, static_cast<uint64_t>(std::max(clock.now - since, Duration()) / std::chrono::microseconds(1)));
  return out;
}

std::optional<SessionRecord> decode_session(ByteView value, const Clock& clock) {
  Reader in(value);
  SessionRecord out;
  const uint64_t version = in.varint();
  out.client_id = in.sized(kTextMax);
  const uint64_t expiry = in.varint();
  const auto detached = in.fixed<int64_t>();
  out.next_sequence = in.varint();
  out.queued = in.varint();
  out.queued_bytes = in.varint();
  out.maybe_sent = in.varint();
  uint64_t kind = 0;
  if (version >= kSessionVersion) {
    kind = in.varint();
    out.owner.username = in.sized(kTextMax);
    out.owner.mountpoint = in.sized(kTextMax);
    out.address = in.sized(kTextMax);
  } else if (version == 2) {
    split_owner(in.sized(2 * kTextMax + 1), out.owner.username, out.owner.mountpoint);
    if (!out.owner.username.empty()) kind = static_cast<uint64_t>(Owner::Kind::user);
  }
  if (version == kSessionUptimeVersion) {
    const auto duration = [&in] {
      constexpr uint64_t kMicrosecondsMax = uint64_t{1} << 51;  // 71 years: sums in nanoseconds do not overflow
      return std::chrono::microseconds(static_cast<int64_t>(std::min(in.varint(), kMicrosecondsMax)));
    };
    out.expiry_source = static_cast<ExpirySource>(in.fixed<uint8_t>());
    out.uptime = Uptime{duration(), duration()};
  }
  if (!in.ok() || !in.at_end() || version == 0 || version > kSessionUptimeVersion || !fits<uint32_t>(expiry) ||
      out.expiry_source > ExpirySource::unknown || detached < 0 ||
      kind > static_cast<uint64_t>(Owner::Kind::certificate))
    return std::nullopt;
  out.owner.kind = static_cast<Owner::Kind>(kind);
  if (out.owner.kind == Owner::Kind::user && out.owner.username == kOperators)
    out.owner = {Owner::Kind::operators, {}, std::move(out.owner.mountpoint)};
  out.expiry = static_cast<uint32_t>(expiry);
  if (detached != 0) out.detached_at = clock.from_ms(detached);
  return out;
}

std::string encode(const Subscription& s) {
  std::string out;
  out.push_back(static_cast<char>(s.qos | (s.no_local ? 4 : 0) | (s.retain_as_published ? 8 : 0)));
  put_varint(out, s.id);
  return out;
}

std::optional<Subscription> decode_subscription(ByteView value) {
  Reader in(value);
  const auto flags = in.fixed<uint8_t>();
  const uint64_t id = in.varint();
  if (!in.ok() || !in.at_end() || !qos_fits(flags, 15) || !fits<uint32_t>(id)) return std::nullopt;
  Subscription out;
  out.qos = flags & kQosMask;
  out.no_local = (flags & 4) != 0;
  out.retain_as_published = (flags & 8) != 0;
  out.id = static_cast<uint32_t>(id);
  return out;
}

std::string encode_entry(uint8_t qos, bool retain, bool released, uint16_t packet_id, uint64_t number,
                         std::span<const uint32_t> subscription_ids, ByteView shared) {
  std::string out;
  out.push_back(static_cast<char>(qos | (retain ? 4 : 0) | (released ? 8 : 0) | (shared.empty() ? 0 : 16)));
  put_varint(out, packet_id);
  put_varint(out, number);
  put_varint(out, subscription_ids.size());
  for (uint32_t id : subscription_ids) put_varint(out, id);
  if (!shared.empty()) put_sized(out, shared);
  return out;
}

std::optional<EntryRecord> decode_entry(ByteView value) {
  Reader in(value);
  EntryRecord out;
  const auto flags = in.fixed<uint8_t>();
  const uint64_t packet_id = in.varint();
  out.number = in.varint();
  const uint64_t count = in.varint();
  // An identifier has at least one byte, so the remaining bytes limit the count.
  if (!in.ok() || !qos_fits(flags, 31) || !fits<uint16_t>(packet_id) || count > in.rest().size()) return std::nullopt;
  for (uint64_t i = 0; i < count; ++i) {
    const uint64_t id = in.varint();
    if (!fits<uint32_t>(id)) return std::nullopt;
    out.subscription_ids.push_back(static_cast<uint32_t>(id));
  }
  if (flags & 16) out.shared = in.sized();
  if (!in.ok() || !in.at_end() || out.shared.empty() != !(flags & 16)) return std::nullopt;
  out.qos = flags & kQosMask;
  out.retain = (flags & 4) != 0;
  out.released = (flags & 8) != 0;
  out.packet_id = static_cast<uint16_t>(packet_id);
  return out;
}

namespace {

constexpr uint8_t kStamped = 32;  // flag of a message

void put_stamp(std::string& out, const Message& m) {
  put_varint(out, m.stamp.version);
  put_fixed<uint64_t>(out, m.stamp.origin);
  put_varint(out, m.path);
  put_varint(out, m.deleted_origin);
  put_sized(out, m.provenance ? ByteView(*m.provenance) : ByteView());
}

void get_stamp(Reader& in, Message& m) {
  m.stamp = {in.varint(), in.fixed<uint64_t>()};
  m.path = static_cast<uint32_t>(in.varint());
  m.deleted_origin = in.varint();
  if (const ByteView provenance = in.sized(kTextMax); !provenance.empty())
    m.provenance = std::make_shared<const std::string>(provenance);
}

constexpr uint8_t kWithElapsedTime = 64;            // flag of a message
constexpr uint8_t kLifetimeMask = 3, kInexact = 4;  // in the last byte of that time

void put_elapsed_time(std::string& out, const Message& m, const ElapsedClock& clock) {
  const ElapsedClock::Reading reading = clock.at(m.received);
  put_fixed<uint32_t>(out, reading.clock);
  put_varint(out, reading.ms);
  out.push_back(static_cast<char>(static_cast<uint8_t>(m.lifetime) | (m.age_exact ? 0 : kInexact)));
}

/// Replaces the time of the wall clock in `m`, unless another node has written the record. Returns false if the bytes
/// are not valid.
bool get_elapsed_time(Reader& in, Message& m, const Clock& clock) {
  const ElapsedClock::Reading reading{in.fixed<uint32_t>(), in.varint()};
  const auto flags = in.fixed<uint8_t>();
  m.lifetime = static_cast<Lifetime>(flags & kLifetimeMask);
  m.age_exact = (flags & kInexact) == 0;
  if (const auto age = clock.elapsed ? clock.elapsed->since(reading, clock.now) : std::nullopt) {
    m.received = clock.now - age->time;
    m.age_exact = m.age_exact && age->exact;
  }
  return flags <= (kLifetimeMask | kInexact) && m.lifetime <= Lifetime::command_default;
}

void put_message(std::string& out, const Message& m, const Clock& clock) {
  out.reserve(out.size() + m.bytes() + 52);
  PH_ASSERT(!m.quota || !m.ungranted_sender, "a message comes from a client or from a link");
  const bool marked = m.command && !m.quota && !m.ungranted_sender;
  const bool named = m.quota || m.ungranted_sender || marked;
  const bool stamped = m.stamp || m.path != 0;
  const bool timed = clock.elapsed != nullptr;
  out.push_back(static_cast<char>(m.qos | (m.retain ? 4 : 0) | (m.expiry ? 8 : 0) | (named ? 16 : 0) |
                                  (stamped ? kStamped : 0) | (timed ? kWithElapsedTime : 0)));
  put_fixed<int64_t>(out, clock.to_ms(m.received));
  if (timed) put_elapsed_time(out, m, *clock.elapsed);
  if (m.expiry) put_varint(out, *m.expiry);
  if (m.quota) put_sized(out, *m.quota);
  if (m.ungranted_sender) put_sized(out, std::string(kUngranted) + *m.ungranted_sender);
  if (marked) put_sized(out, std::string(kCommandMark) + *m.command);
  if (stamped) put_stamp(out, m);
  put_sized(out, m.topic);
  put_sized(out, m.properties);
  out.append(m.payload.view());
}

std::shared_ptr<Message> get_message(Reader& in, const Clock& clock) {
  auto out = std::make_shared<Message>();
  const auto flags = in.fixed<uint8_t>();
  out->received = clock.from_ms(in.fixed<int64_t>());
  if ((flags & kWithElapsedTime) != 0 && !get_elapsed_time(in, *out, clock)) return nullptr;
  const uint64_t expiry = (flags & 8) != 0 ? in.varint() : 0;
  if ((flags & 16) != 0) {
    const ByteView name = in.sized(2 * kTextMax);
    if (name.starts_with(kUngranted))
      out->ungranted_sender = std::make_shared<const std::string>(name.substr(kUngranted.size()));
    else if (name.starts_with(kCommandMark))
      out->command = std::make_shared<const std::string>(name.substr(kCommandMark.size()));
    else
      out->quota = std::make_shared<const std::string>(name);
  }
  if ((flags & kStamped) != 0) get_stamp(in, *out);
  out->topic = in.sized(kTextMax);
  out->properties = in.sized(kPropertiesMax);
  if (!in.ok() || !qos_fits(flags, 31 | kStamped | kWithElapsedTime) || !fits<uint32_t>(expiry) || out->topic.empty())
    return nullptr;
  out->qos = flags & kQosMask;
  out->retain = (flags & 4) != 0;
  if ((flags & 8) != 0) out->expiry = static_cast<uint32_t>(expiry);
  if (out->lifetime != Lifetime::message && !out->age_exact) out->expiry = 0;  // the command may be of any age
  out->payload = copy_payload(in.rest());
  return out;
}

}  // namespace

std::string encode(const Message& message, const Clock& clock) {
  std::string out;
  put_message(out, message, clock);
  return out;
}

std::shared_ptr<Message> decode_message(ByteView value, const Clock& clock) {
  Reader in(value);
  return get_message(in, clock);
}

std::string encode(const SessionWill& will, const Clock& clock) {
  std::string out;
  put_varint(out, will.delay);
  put_message(out, *will.message, clock);
  return out;
}

std::optional<SessionWill> decode_will(ByteView value, const Clock& clock) {
  Reader in(value);
  const uint64_t delay = in.varint();
  auto message = get_message(in, clock);
  if (!message || !fits<uint32_t>(delay)) return std::nullopt;
  return SessionWill{std::move(message), static_cast<uint32_t>(delay)};
}

std::string encode(const DeletionHorizon& horizon) {
  std::string out;
  put_varint(out, stored::version("retained_stamp"));
  put_varint(out, horizon.any);
  put_varint(out, horizon.by_others);
  return out;
}

std::optional<DeletionHorizon> decode_horizon(ByteView value) {
  Reader in(value);
  if (in.varint() != stored::version("retained_stamp")) return std::nullopt;
  const DeletionHorizon out{in.varint(), in.varint()};
  return in.ok() && in.at_end() ? std::optional(out) : std::nullopt;
}

std::string encode_retained(uint64_t version, const Message& message, const Clock& clock) {
  std::string out;
  put_varint(out, version);
  put_message(out, message, clock);
  return out;
}

std::optional<RetainedRecord> decode_retained(ByteView value, const Clock& clock) {
  Reader in(value);
  RetainedRecord out;
  out.version = in.varint();
  out.message = get_message(in, clock);
  if (!out.message) return std::nullopt;
  return out;
}

namespace {

constexpr uint8_t kTapped = 1, kPublisherKnown = 2;  // flags of a message for later

}  // namespace

std::string encode(const DelayedRecord& record, const Clock& clock) {
  std::string out;
  const Publisher& from = record.publisher;
  const bool known = !from.client_id.empty();
  out.push_back(static_cast<char>((record.tapped ? kTapped : 0) | (known ? kPublisherKnown : 0)));
  put_fixed<int64_t>(out, clock.to_ms(record.due));
  put_varint(out, record.seconds);
  if (!known) return out;
  put_sized(out, from.client_id);
  put_sized(out, from.username + "\n" + from.mountpoint);
  put_sized(out, from.address);
  return out;
}

std::optional<DelayedRecord> decode_delayed(ByteView value, const Clock& clock) {
  Reader in(value);
  DelayedRecord out;
  const auto flags = in.fixed<uint8_t>();
  const auto due = in.fixed<int64_t>();
  const uint64_t seconds = in.varint();
  const bool known = (flags & kPublisherKnown) != 0;
  if (known) {
    out.publisher.client_id = in.sized(kTextMax);
    split_owner(in.sized(2 * kTextMax + 1), out.publisher.username, out.publisher.mountpoint);
    out.publisher.address = in.sized(kTextMax);
  }
  if (!in.ok() || !in.at_end() || flags > (kTapped | kPublisherKnown) || due < 0 || !fits<uint32_t>(seconds) ||
      known == out.publisher.client_id.empty())
    return std::nullopt;
  out.tapped = (flags & kTapped) != 0;
  out.seconds = static_cast<uint32_t>(seconds);
  const int64_t left = due - to_unix_ms(clock.wall);
  const int64_t most = int64_t{out.seconds} * 1000;
  out.due = left > 0 ? clock.now + std::chrono::milliseconds(std::min(left, most)) : clock.from_ms(due);
  return out;
}

std::string encode_number(uint64_t number) {
  std::string out;
  put_varint(out, number);
  return out;
}

std::optional<uint64_t> decode_number(ByteView value) {
  Reader in(value);
  const uint64_t number = in.varint();
  if (!in.ok() || !in.at_end()) return std::nullopt;
  return number;
}

}  // namespace ph::session
