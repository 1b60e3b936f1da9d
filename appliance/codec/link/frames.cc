// Frames of the link protocol as bytes. The header of every frame is in frames.h; here are the bodies, version 1.
// Integers are varint (LEB128) unless a width is given; fixed widths are little-endian; "sized" is a varint length,
// then bytes; "span" is varint first, varint length (> 0); "list" is a varint count, then the elements.
//
//   1 HELLO    u16 protocol_min, u16 protocol_max, 16 node, sized name, sized site, sized target, u64 incarnation,
//              u64 channel, attempt, features, i64 wall time (ms since the epoch); then, each with its feature bit:
//              sized onward, sized statements
//   2 REFUSE   sized reason
//   3 RESUME   list of { u64 stream, settled, far }
//   4 RESUMED  list of { u64 stream, settled, highest, list of span accepted, list of span far, list of reject };
//              then for each of these streams, in order: list of { u64 attempt, span } staged;
//              then, unless all that follows is 0, for each of these streams: far_owed_from;
//              then, unless all are empty, for each of these streams: checkpoint, list of span owed
//   5 EVENTS   u64 stream, settled, far, hold_epoch, first, length (> 0), events, u8 codec, u8 flags, u64 attempt (if
//              bit 1 of flags), checkpoint (if bit 2), sized packed
//              flags: bit 0 wants_far, bit 1 attempt, bit 2 checkpoint, bit 3 spare; others 0, a reader ignores them
//   6 ACK      u64 stream, list of span accepted, list of span far, duplicates, list of reject, list of u64 staged
//   7 CREDIT   bytes
//   8 HOLD     u64 stream, sized reason
//   9 RELEASE  u64 stream
//  10 CLOSE    u64 stream
//  11 PING     token
//  12 PONG     token
//  13 GOODBYE  sized reason
//  14 DECIDE   u64 stream, list of u64 publish, list of u64 discard
//  20 INTEREST_ASK  list of sized category
//  21 INTEREST  u8 flags (bit 0 reset, bit 1 more), list of sized category, list of entry added, list of entry removed
//  22 REPORT   16 origin, sized name, sized site, u64 serial, u32 age (ms), u8 hops, u8 flags (bit 0 down), list of
//              route; then the state of the node, if it has one; then u32 heartbeat (ms), unless it is 0
//  23 ASK      id, u8 kind, u8 hops, sized origin, sized body
//  24 ANSWER   id, u8 status (unknown ones: unavailable), sized body
//  25 TALLY    sized body
//  26 HEARTBEAT  u32 interval (ms), u32 relayed (ms), u8 hops
//  27 DELTA    see delta.h
//  28 CHANNEL  id, sized body
//  29 COMPARE  sized body
//  31 PARK     u64 stream, list of sized category
//  40 STATEMENT  see statement.h
//   route      sized route, sized upstream, list of { sized node, sized site }, u8 state (unknown ones: connecting),
//              sized cause, waiting bytes, waiting events, events a minute, lag (ms), time to drain (ms + 1; 0: none)
//   entry      sized filter, list of sized site (at most kHopsMax)
//   checkpoint end, u32 fingerprint
//   reject     varint first, varint length (> 0), sized reason
//
// Bounds: a list's count is checked against the bytes that are left before anything is allocated; texts are cut to
// kReasonMax when written and refused above kTextMax when read.
#include "codec/link/frames.h"

#include <algorithm>

#include "base/coding.h"
#include "base/frame_head.h"
#include "base/limits.h"
#include "base/stored_records.h"
#include "base/utf8.h"

namespace ph::link {
namespace {

constexpr uint8_t kVersion = stored::version("link_frame");
constexpr size_t kHeader = frame_head::kSize;
constexpr size_t kReasonMax = 1024;
constexpr size_t kTextMax = UINT16_MAX;
constexpr char kWantsFar = 1;
constexpr char kAttempt = 2;
constexpr char kCheckpoint = 4;
constexpr char kSpare = 8;
constexpr char kReset = 1;
constexpr char kMore = 2;

enum class Type : uint8_t {
  hello = 1,
  refuse,
  resume,
  resumed,
  events,
  ack,
  credit,
  hold,
  release,
  close,
  ping,
  pong,
  goodbye,
  decide,
  need,
  interest_ask = 20,
  interest,
  report,
  ask,
  answer,
  tally,
  heartbeat,
  channel = 28,
  compare,
  park = 31
};
constexpr const char* kNames[] = {"",         "HELLO",   "REFUSE",  "RESUME", "RESUMED", "EVENTS",    "ACK",
                                  "CREDIT",   "HOLD",    "RELEASE", "CLOSE",  "PING",    "PONG",      "GOODBYE",
                                  "DECIDE",   "NEED",    "",        "",       "",        "",          "INTEREST_ASK",
                                  "INTEREST", "REPORT",  "ASK",     "ANSWER", "TALLY",   "HEARTBEAT", "",
                                  "CHANNEL",  "COMPARE", "",        "PARK"};
bool is_known(uint8_t type) {
  return type < std::size(kNames) && *kNames[type];
}

// --- writing

void put_reason(std::string& out, std::string_view reason) {
  put_sized(out, reason.substr(0, kReasonMax));
}
void put_stream(std::string& out, StreamId stream) {
  put_fixed<uint64_t>(out, stream.value);
}
void put_range(std::string& out, uint64_t first, uint64_t last) {
  PH_ASSERT(first < last, "a range on the wire is never empty");
  put_varint(out, first);
  put_varint(out, last - first);
}
void put_spans(std::string& out, const std::vector<Span>& spans) {
  put_varint(out, spans.size());
  for (const Span& s : spans) put_range(out, s.first, s.last);
}
void put_rejects(std::string& out, const std::vector<Reject>& rejects) {
  put_varint(out, rejects.size());
  for (const Reject& r : rejects) {
    put_range(out, r.first, r.last);
    put_reason(out, r.reason);
  }
}

void put_attempts(std::string& out, const std::vector<uint64_t>& attempts) {
  put_varint(out, attempts.size());
  for (uint64_t a : attempts) put_fixed(out, a);
}

void put_checkpoint(std::string& out, const Checkpoint& checkpoint) {
  put_varint(out, checkpoint.end);
  put_fixed(out, checkpoint.fingerprint);
}

Type put(std::string& out, const Hello& f) {
  put_fixed(out, f.protocol_min);
  put_fixed(out, f.protocol_max);
  out.append(f.node.bytes());
  put_sized(out, std::string_view(f.name).substr(0, kReasonMax));
  put_sized(out, std::string_view(f.site).substr(0, kReasonMax));
  put_sized(out, std::string_view(f.target).substr(0, kReasonMax));
  put_fixed(out, f.incarnation);
  put_fixed(out, f.channel);
  put_varint(out, f.attempt);
  put_varint(out, f.features);
  put_fixed(out, to_unix_ms(f.wall_time));
  if (f.features & features::onward) put_sized(out, std::string_view(f.onward).substr(0, kReasonMax));
  if (f.features & features::statements) put_sized(out, std::string_view(f.statements).substr(0, kTextMax));
  return Type::hello;
}
Type put(std::string& out, const Refuse& f) {
  put_reason(out, f.reason);
  return Type::refuse;
}
Type put(std::string& out, const Resume& f) {
  put_varint(out, f.streams.size());
  for (const Resume::Stream& s : f.streams) {
    put_stream(out, s.stream);
    put_varint(out, s.settled);
    put_varint(out, s.far);
  }
  return Type::resume;
}
Type put(std::string& out, const Resumed& f) {
  put_varint(out, f.streams.size());
  for (const Resumed::Stream& s : f.streams) {
    put_stream(out, s.stream);
    put_varint(out, s.settled);
    put_varint(out, s.highest);
    put_spans(out, s.accepted);
    put_spans(out, s.far);
    put_rejects(out, s.rejects);
  }
  for (const Resumed::Stream& s : f.streams) {
    put_varint(out, s.staged.size());
    for (const Resumed::Staged& staged : s.staged) {
      put_fixed(out, staged.attempt);
      put_range(out, staged.first, staged.last);
    }
  }
  const bool dead = std::ranges::any_of(f.streams, [](const auto& s) { return !s.dead.empty(); });
  const bool more =
      dead || std::ranges::any_of(f.streams, [](const auto& s) { return s.checkpoint.end > 0 || !s.owed.empty(); });
  if (more || std::ranges::any_of(f.streams, [](const Resumed::Stream& s) { return s.far_owed_from > 0; }))
    for (const Resumed::Stream& s : f.streams) put_varint(out, s.far_owed_from);
  if (!more) return Type::resumed;
  for (const Resumed::Stream& s : f.streams) {
    put_checkpoint(out, s.checkpoint);
    put_spans(out, s.owed);
  }
  if (dead)
    for (const Resumed::Stream& s : f.streams) put_spans(out, s.dead);
  return Type::resumed;
}
Type put(std::string& out, const Events& f) {
  put_stream(out, f.stream);
  put_varint(out, f.settled);
  put_varint(out, f.far);
  put_varint(out, f.hold_epoch);
  put_range(out, f.first, f.last);
  put_varint(out, f.events);
  out.push_back(static_cast<char>(f.codec));
  out.push_back(static_cast<char>((f.wants_far ? kWantsFar : 0) | (f.attempt ? kAttempt : 0) |
                                  (f.checkpoint.end ? kCheckpoint : 0) | (f.spare ? kSpare : 0)));
  if (f.attempt) put_fixed(out, f.attempt);
  if (f.checkpoint.end) put_checkpoint(out, f.checkpoint);
  put_varint(out, f.packed.size());
  return Type::events;
}
Type put(std::string& out, const Ack& f) {
  put_stream(out, f.stream);
  put_spans(out, f.accepted);
  put_spans(out, f.far);
  put_varint(out, f.duplicates);
  put_rejects(out, f.rejects);
  put_attempts(out, f.staged);
  if (!f.dead.empty()) put_spans(out, f.dead);
  return Type::ack;
}
Type put(std::string& out, const Credit& f) {
  put_varint(out, f.bytes);
  return Type::credit;
}
Type put(std::string& out, const Hold& f) {
  put_stream(out, f.stream);
  put_reason(out, f.reason);
  return Type::hold;
}
Type put(std::string& out, const Release& f) {
  put_stream(out, f.stream);
  return Type::release;
}
Type put(std::string& out, const CloseStream& f) {
  put_stream(out, f.stream);
  return Type::close;
}
Type put(std::string& out, const Ping& f) {
  put_varint(out, f.token);
  return Type::ping;
}
Type put(std::string& out, const Pong& f) {
  put_varint(out, f.token);
  return Type::pong;
}
Type put(std::string& out, const Goodbye& f) {
  put_reason(out, f.reason);
  return Type::goodbye;
}
Type put(std::string& out, const Decide& f) {
  put_stream(out, f.stream);
  put_attempts(out, f.publish);
  put_attempts(out, f.discard);
  return Type::decide;
}
void put_texts(std::string& out, const std::vector<std::string>& texts) {
  put_varint(out, texts.size());
  for (const std::string& text : texts) put_sized(out, text);
}
Type put(std::string& out, const Need& f) {
  put_varint(out, f.bytes);
  return Type::need;
}
Type put(std::string& out, const InterestAsk& f) {
  put_texts(out, f.categories);
  return Type::interest_ask;
}
void put_entries(std::string& out, const std::vector<Interest::Entry>& entries) {
  put_varint(out, entries.size());
  for (const Interest::Entry& e : entries) {
    put_sized(out, e.filter);
    put_texts(out, e.via);
  }
}
Type put(std::string& out, const Interest& f) {
  out.push_back(static_cast<char>((f.reset ? kReset : 0) | (f.more ? kMore : 0)));
  put_texts(out, f.categories);
  put_entries(out, f.added);
  put_entries(out, f.removed);
  return Type::interest;
}
void put_name(std::string& out, std::string_view name) {
  put_sized(out, beginning(name, Report::kNameMax));
}
void put_route(std::string& out, const RouteReport& route) {
  put_name(out, route.route);
  put_name(out, route.upstream);
  const size_t count = std::min(route.receivers.size(), Report::kReceiversMax);
  put_varint(out, count);
  for (size_t i = 0; i < count; ++i) {
    put_name(out, route.receivers[i].node);
    put_name(out, route.receivers[i].site);
  }
  out.push_back(static_cast<char>(route.state));
  put_sized(out, beginning(route.cause, Report::kCauseMax));
  for (const uint64_t number : {route.waiting_bytes, route.waiting_events, route.events_a_minute, route.lag_ms})
    put_varint(out, number);
  put_varint(out, route.drain_ms ? *route.drain_ms + 1 : 0);
}
void put_state(std::string& out, const NodeState& state) {
  put_name(out, state.version);
  put_name(out, state.architecture);
  put_varint(out, state.uptime_seconds);
  for (const auto& number : {state.disk_free_bytes, state.certificate_end}) put_varint(out, number ? *number + 1 : 0);
  put_varint(out, state.alarms_count);
  const size_t count = std::min(state.alarms.size(), Report::kAlarmsMax);
  put_varint(out, count);
  for (size_t i = 0; i < count; ++i) {
    put_name(out, state.alarms[i].code);
    put_fixed(out, state.alarms[i].severity);
    put_name(out, state.alarms[i].about);
  }
}
Type put(std::string& out, const Tally& f) {
  put_sized(out, f.body);
  return Type::tally;
}
Type put(std::string& out, const Report& f) {
  out.append(f.origin.bytes());
  put_name(out, f.name);
  put_name(out, f.site);
  put_fixed(out, f.serial);
  put_fixed(out, f.age_ms);
  put_fixed(out, f.hops);
  put_fixed<uint8_t>(out, f.down);
  const size_t count = std::min(f.routes.size(), Report::kRoutesMax);
  put_varint(out, count);
  for (size_t i = 0; i < count; ++i) put_route(out, f.routes[i]);
  if (f.state) put_state(out, *f.state);
  if (f.state && f.heartbeat_ms > 0) put_fixed(out, f.heartbeat_ms);
  return Type::report;
}
Type put(std::string& out, const Heartbeat& f) {
  put_fixed(out, f.interval_ms);
  put_fixed(out, f.relayed_ms);
  put_fixed(out, f.hops);
  return Type::heartbeat;
}
Type put(std::string& out, const Channel& f) {
  put_varint(out, f.id);
  put_sized(out, f.body);
  return Type::channel;
}
Type put(std::string& out, const Compare& f) {
  put_sized(out, f.body);
  return Type::compare;
}
Type put(std::string& out, const Park& f) {
  put_stream(out, f.stream);
  put_texts(out, f.categories);
  return Type::park;
}
Type put(std::string& out, const Ask& f) {
  put_varint(out, f.id);
  put_fixed(out, static_cast<uint8_t>(f.kind));
  put_fixed(out, f.hops);
  put_sized(out, f.origin);
  put_sized(out, f.body);
  return Type::ask;
}
Type put(std::string& out, const Answer& f) {
  put_varint(out, f.id);
  put_fixed(out, static_cast<uint8_t>(f.status));
  f.ok() ? put_sized(out, f.body) : put_reason(out, f.body);
  return Type::answer;
}

// --- reading: get() fills a frame and clears `good` if a value is out of range. The caller checks r.ok() once at the
// end

std::string get_text(Reader& r) {
  return std::string(r.sized(kTextMax));
}
StreamId get_stream(Reader& r) {
  return StreamId{r.fixed<uint64_t>()};
}
/// Reads the length of a list whose elements have at least `least` bytes. Returns 0 and clears `good` if the list
/// cannot fit into the remaining bytes.
uint64_t get_count(Reader& r, size_t least, bool& good) {
  uint64_t count = r.varint();
  if (count <= r.rest().size() / least) return count;
  good = false;
  return 0;
}
void get_range(Reader& r, uint64_t& first, uint64_t& last, bool& good) {
  first = r.varint();
  uint64_t length = r.varint();
  last = first + length;
  if (last <= first) good = false;
}
void get_spans(Reader& r, std::vector<Span>& spans, bool& good) {
  uint64_t count = get_count(r, 2, good);
  spans.resize(count);
  for (Span& s : spans) get_range(r, s.first, s.last, good);
}
void get_rejects(Reader& r, std::vector<Reject>& rejects, bool& good) {
  uint64_t count = get_count(r, 3, good);
  for (uint64_t i = 0; i < count && good && r.ok(); ++i) {
    Reject& reject = rejects.emplace_back();
    get_range(r, reject.first, reject.last, good);
    reject.reason = get_text(r);
  }
}

void get_attempts(Reader& r, std::vector<uint64_t>& attempts, bool& good) {
  attempts.resize(get_count(r, 8, good));
  for (uint64_t& a : attempts) a = r.fixed<uint64_t>();
}

Checkpoint get_checkpoint(Reader& r) {
  const Checkpoint checkpoint{r.varint(), r.fixed<uint32_t>()};
  return checkpoint.end == 0 ? Checkpoint{} : checkpoint;
}

void get(Reader& r, Hello& f, bool& good) {
  f.protocol_min = r.fixed<uint16_t>();
  f.protocol_max = r.fixed<uint16_t>();
  if (auto node = NodeId::from_bytes(r.take(16))) f.node = *node;
  f.name = get_text(r);
  f.site = get_text(r);
  f.target = get_text(r);
  f.incarnation = r.fixed<uint64_t>();
  f.channel = r.fixed<uint64_t>();
  f.attempt = r.varint();
  f.features = r.varint();
  f.wall_time = from_unix_ms(r.fixed<int64_t>());
  if ((f.features & features::onward) && !r.at_end()) f.onward = get_text(r);
  if ((f.features & features::statements) && !r.at_end()) f.statements = get_text(r);
  if (f.protocol_min > f.protocol_max) good = false;
}
void get(Reader& r, Refuse& f, bool&) {
  f.reason = get_text(r);
}
void get(Reader& r, Resume& f, bool& good) {
  uint64_t count = get_count(r, 10, good);
  f.streams.resize(count);
  for (Resume::Stream& s : f.streams) {
    s.stream = get_stream(r);
    s.settled = r.varint();
    s.far = r.varint();
  }
}
void get(Reader& r, Resumed& f, bool& good) {
  uint64_t count = get_count(r, 13, good);
  for (uint64_t i = 0; i < count && good && r.ok(); ++i) {
    Resumed::Stream& s = f.streams.emplace_back();
    s.stream = get_stream(r);
    s.settled = r.varint();
    s.highest = r.varint();
    get_spans(r, s.accepted, good);
    get_spans(r, s.far, good);
    get_rejects(r, s.rejects, good);
  }
  for (Resumed::Stream& s : f.streams) {
    if (!good || !r.ok()) return;
    s.staged.resize(get_count(r, 10, good));
    for (Resumed::Staged& staged : s.staged) {
      staged.attempt = r.fixed<uint64_t>();
      get_range(r, staged.first, staged.last, good);
    }
  }
  if (r.at_end()) return;
  for (Resumed::Stream& s : f.streams) s.far_owed_from = r.varint();
  if (r.at_end()) return;
  for (Resumed::Stream& s : f.streams) {
    s.checkpoint = get_checkpoint(r);
    get_spans(r, s.owed, good);
  }
  if (r.at_end()) return;
  for (Resumed::Stream& s : f.streams) get_spans(r, s.dead, good);
}
void get(Reader& r, Events& f, bool& good) {
  f.stream = get_stream(r);
  f.settled = r.varint();
  f.far = r.varint();
  uint64_t epoch = r.varint();
  if (epoch > UINT32_MAX) good = false;
  f.hold_epoch = static_cast<uint32_t>(epoch);
  get_range(r, f.first, f.last, good);
  f.events = r.varint();
  f.codec = r.fixed<uint8_t>();
  const char flags = r.fixed<char>();
  f.wants_far = flags & kWantsFar;
  f.spare = flags & kSpare;
  if (flags & kAttempt) {
    f.attempt = r.fixed<uint64_t>();
    if (f.attempt == 0) good = false;
  }
  if (flags & kCheckpoint) f.checkpoint = get_checkpoint(r);
  f.packed = Slice(nullptr, r.sized());
}
void get(Reader& r, Ack& f, bool& good) {
  f.stream = get_stream(r);
  get_spans(r, f.accepted, good);
  get_spans(r, f.far, good);
  f.duplicates = r.varint();
  get_rejects(r, f.rejects, good);
  get_attempts(r, f.staged, good);
  if (good && r.ok() && !r.at_end()) get_spans(r, f.dead, good);
}
void get(Reader& r, Credit& f, bool&) {
  f.bytes = r.varint();
}
void get(Reader& r, Hold& f, bool&) {
  f.stream = get_stream(r);
  f.reason = get_text(r);
}
void get(Reader& r, Release& f, bool&) {
  f.stream = get_stream(r);
}
void get(Reader& r, CloseStream& f, bool&) {
  f.stream = get_stream(r);
}
void get(Reader& r, Ping& f, bool&) {
  f.token = r.varint();
}
void get(Reader& r, Pong& f, bool&) {
  f.token = r.varint();
}
void get(Reader& r, Goodbye& f, bool&) {
  f.reason = get_text(r);
}
void get(Reader& r, Decide& f, bool& good) {
  f.stream = get_stream(r);
  get_attempts(r, f.publish, good);
  get_attempts(r, f.discard, good);
}
void get_texts(Reader& r, std::vector<std::string>& texts, bool& good, size_t most = SIZE_MAX) {
  uint64_t count = get_count(r, 1, good);
  if (count > most) good = false;
  for (uint64_t i = 0; i < count && good && r.ok(); ++i) texts.push_back(get_text(r));
}
void get(Reader& r, Need& f, bool&) {
  f.bytes = r.varint();
}
void get(Reader& r, InterestAsk& f, bool& good) {
  get_texts(r, f.categories, good);
}
void get_entries(Reader& r, std::vector<Interest::Entry>& entries, bool& good) {
  uint64_t count = get_count(r, 2, good);
  for (uint64_t i = 0; i < count && good && r.ok(); ++i) {
    Interest::Entry& entry = entries.emplace_back();
    entry.filter = get_text(r);
    get_texts(r, entry.via, good, limits::kHopsMax);
  }
}
void get(Reader& r, Interest& f, bool& good) {
  const char flags = r.fixed<char>();
  f.reset = flags & kReset;
  f.more = flags & kMore;
  get_texts(r, f.categories, good);
  get_entries(r, f.added, good);
  get_entries(r, f.removed, good);
}
/// Reads the length of a list with at most `most` elements.
uint64_t get_small_count(Reader& r, size_t most, bool& good) {
  const uint64_t count = r.varint();
  if (count > most) good = false;
  return good ? count : 0;
}
void get_route(Reader& r, RouteReport& route, bool& good) {
  route.route = r.sized(Report::kNameMax);
  route.upstream = r.sized(Report::kNameMax);
  route.receivers.resize(get_small_count(r, Report::kReceiversMax, good));
  for (RouteReport::Receiver& receiver : route.receivers) {
    receiver.node = r.sized(Report::kNameMax);
    receiver.site = r.sized(Report::kNameMax);
  }
  if (const auto state = static_cast<RouteState>(r.fixed<uint8_t>()); state <= RouteState::unreachable)
    route.state = state;
  route.cause = r.sized(Report::kCauseMax);
  for (uint64_t* number : {&route.waiting_bytes, &route.waiting_events, &route.events_a_minute, &route.lag_ms})
    *number = r.varint();
  if (const uint64_t drain = r.varint()) route.drain_ms = drain - 1;
}
void get_state(Reader& r, NodeState& state, bool& good) {
  state.version = r.sized(Report::kNameMax);
  state.architecture = r.sized(Report::kNameMax);
  state.uptime_seconds = r.varint();
  for (auto* number : {&state.disk_free_bytes, &state.certificate_end})
    if (const uint64_t plus_one = r.varint()) *number = plus_one - 1;
  state.alarms_count = r.varint();
  state.alarms.resize(get_small_count(r, Report::kAlarmsMax, good));
  for (AlarmReport& alarm : state.alarms) {
    alarm.code = r.sized(Report::kNameMax);
    alarm.severity = r.fixed<uint8_t>();
    alarm.about = r.sized(Report::kNameMax);
  }
}
void get(Reader& r, Report& f, bool& good) {
  if (auto node = NodeId::from_bytes(r.take(16))) f.origin = *node;
  f.name = r.sized(Report::kNameMax);
  f.site = r.sized(Report::kNameMax);
  f.serial = r.fixed<uint64_t>();
  f.age_ms = r.fixed<uint32_t>();
  f.hops = r.fixed<uint8_t>();
  f.down = r.fixed<uint8_t>() & 1;
  f.routes.resize(get_small_count(r, Report::kRoutesMax, good));
  for (RouteReport& route : f.routes) get_route(r, route, good);
  if (!r.at_end()) get_state(r, f.state.emplace(), good);
  if (!r.at_end()) f.heartbeat_ms = r.fixed<uint32_t>();
}
void get(Reader& r, Tally& f, bool&) {
  f.body = r.sized();
}
void get(Reader& r, Heartbeat& f, bool&) {
  f.interval_ms = r.fixed<uint32_t>();
  f.relayed_ms = r.fixed<uint32_t>();
  f.hops = r.fixed<uint8_t>();
}
void get(Reader& r, Channel& f, bool&) {
  f.id = r.varint();
  f.body = get_text(r);
}
void get(Reader& r, Compare& f, bool&) {
  f.body = get_text(r);
}
void get(Reader& r, Park& f, bool& good) {
  f.stream = get_stream(r);
  get_texts(r, f.categories, good, Park::kCategoriesMax);
}
void get(Reader& r, Ask& f, bool&) {
  f.id = r.varint();
  f.kind = static_cast<Ask::Kind>(r.fixed<uint8_t>());
  f.hops = r.fixed<uint8_t>();
  f.origin = r.sized(Ask::kOriginMax);
  f.body = r.sized(Ask::kBodyMax);
}
void get(Reader& r, Answer& f, bool&) {
  f.id = r.varint();
  f.status = std::min(static_cast<Answer::Status>(r.fixed<uint8_t>()), Answer::Status::unavailable);
  f.body = r.sized(f.ok() ? Answer::kBodyMax : kReasonMax);
}

template <class F>
Result<Frame> parse(Type type, ByteView body) {
  Reader r(body);
  F frame;
  bool good = true;
  get(r, frame, good);
  if (!good || !r.ok()) return fail(errors::malformed, kNames[static_cast<size_t>(type)]);
  return Frame(std::move(frame));
}

Result<Frame> parse_any(Type type, ByteView body) {
  switch (type) {
    case Type::hello:
      return parse<Hello>(type, body);
    case Type::refuse:
      return parse<Refuse>(type, body);
    case Type::resume:
      return parse<Resume>(type, body);
    case Type::resumed:
      return parse<Resumed>(type, body);
    case Type::events:
      return parse<Events>(type, body);
    case Type::ack:
      return parse<Ack>(type, body);
    case Type::credit:
      return parse<Credit>(type, body);
    case Type::hold:
      return parse<Hold>(type, body);
    case Type::release:
      return parse<Release>(type, body);
    case Type::close:
      return parse<CloseStream>(type, body);
    case Type::ping:
      return parse<Ping>(type, body);
    case Type::pong:
      return parse<Pong>(type, body);
    case Type::goodbye:
      return parse<Goodbye>(type, body);
    case Type::decide:
      return parse<Decide>(type, body);
    case Type::need:
      return parse<Need>(type, body);
    case Type::interest_ask:
      return parse<InterestAsk>(type, body);
    case Type::interest:
      return parse<Interest>(type, body);
    case Type::report:
      return parse<Report>(type, body);
    case Type::ask:
      return parse<Ask>(type, body);
    case Type::answer:
      return parse<Answer>(type, body);
    case Type::heartbeat:
      return parse<Heartbeat>(type, body);
    case Type::channel:
      return parse<Channel>(type, body);
    case Type::compare:
      return parse<Compare>(type, body);
    case Type::park:
      return parse<Park>(type, body);
    case Type::tally:
      return parse<Tally>(type, body);
  }
  return fail(errors::malformed, "type");
}

std::string type_name(uint8_t type) {
  return is_known(type) ? kNames[type] : "type " + std::to_string(type);
}

}  // namespace

Encoded encode(const Frame& frame) {
  Encoded out;
  out.head.reserve(96);
  out.head.resize(kHeader);
  Type type = std::visit([&](const auto& f) { return put(out.head, f); }, frame);
  if (const auto* events = std::get_if<Events>(&frame)) out.body = events->packed;
  size_t length = out.size() - kHeader;
  PH_ASSERT(length <= limits::kFrameMax, "whoever makes a frame keeps it below kFrameMax");
  frame_head::write(out.head.data(), kVersion, static_cast<uint8_t>(type), ByteView(out.head).substr(kHeader),
                    out.body.view());
  return out;
}

Result<Decoded> decode(ByteView bytes) {
  Decoded out;
  if (bytes.size() < 4) {
    out.wanted = kHeader;
    return out;
  }
  size_t length = frame_head::length(bytes);
  if (length > limits::kFrameMax) return fail(errors::frame_too_long, std::to_string(length) + " bytes");
  out.wanted = kHeader + (bytes.size() < 6 ? 0 : length);
  if (bytes.size() < 6) return out;
  out.events = static_cast<Type>(frame_head::type(bytes)) == Type::events;
  auto version = frame_head::version(bytes);
  auto type = frame_head::type(bytes);
  if (version > kVersion) return fail(errors::newer_format, type_name(type) + " in format " + std::to_string(version));
  if (version == 0) return fail(errors::malformed, type_name(type) + " in format 0");
  if (bytes.size() < out.wanted) return out;
  const auto body = frame_head::checked_body(bytes);
  if (!body) return fail(errors::bad_crc, type_name(type));
  out.consumed = out.wanted;
  out.wanted = 0;
  if (!is_known(type)) return out;
  PH_ASSIGN(Frame frame, parse_any(static_cast<Type>(type), *body));
  out.frame = std::move(frame);
  return out;
}

}  // namespace ph::link
