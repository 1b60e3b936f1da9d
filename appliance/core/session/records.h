// Records: the disk format of the broker's sessions and messages. Pure: keys and values only. service/broker writes
// them (docs/durability.md there).
//
// Keys begin with "m/" and a letter. u64 and u16 in keys are big-endian, so that byte order is number order. A session
// has a uid and a message has a number, which are never used twice and do not depend on the worker.
//
//   m/v                      format version of all of this: one byte, kFormat. A greater one is not opened.
//   m/n                      fixed u64: uids and message numbers below it may have been used
//   m/s/ uid                 session: varint version 3, sized client id, varint expiry, fixed i64 detached at (ms since
//                            1970; 0: attached), varint next sequence, varint queued messages, varint queued bytes,
//                            varint how many of the queue's first may have been sent before, varint kind of the owner
//                            (Owner::Kind), sized user name, sized mountpoint, sized network address of the last
//                            client. Operators are stored as the user U+0001, because earlier versions delete sessions
//                            of an unknown kind. Version 2 ends with a sized "user name LF mountpoint" instead of the
//                            last four, version 1 before them. If there is no user name in them, the owner is unknown.
//                            A memory session with a will has this record, too, with the expiry 0.
//                            Version 4 continues: byte ExpirySource, then as varints
//                            in microseconds the journal's uptime at the writing, and the uptime since the detach.
//   m/u/ uid filter          subscription: byte flags (0-1 QoS, 2 no local, 3 retain as published), varint identifier
//   m/q/ uid sequence        queue entry, in flight or waiting: byte flags (0-1 QoS, 2 retain, 3 released, 4 shared),
//                            varint packet id (0: it follows from the sequence), varint message number, varint n, n
//                            varint subscription identifiers, sized filter of the shared subscription (only if shared)
//   m/i/ uid packet id(u16)  inbound QoS 2 message that awaits PUBREL: varint number of the message that still has to
//                            be routed; 0: it was
//   m/w/ uid                 will: varint delay in seconds, message
//   m/e/ uid                 an ended session whose shared messages other members still have to get: as m/s/, which it
//                            replaces
//   m/x/ uid                 an ended session whose records are being erased: empty
//   m/d/ number              message for later: byte flags (0 the tap has it, 1 its publisher follows), fixed i64 due
//                            (ms since 1970), varint seconds that it was put off for; of the publisher sized client
//                            id, sized "user name LF mountpoint", sized address
//   m/m/ number              message: byte flags (0-1 QoS, 2 retain, 3 expires, 4 counts against a user's limits),
//   fixed
//                            i64 received (ms since 1970; of one for later: due), varint expiry in seconds (only if it
//                            expires), sized name of that user (only if flag 4 is set), sized topic, sized properties,
//                            the rest is the payload. The name "link NODE" is no user: the message came up a link
//                            from that node, and is no command.
//                            Nor is "command MARK": this gateway has got the message as a command (link::CommandMark).
//                            With the flag of value 64, `received` is followed by the same
//                            time on the elapsed clock of the node that has written the record: u32 id of the clock,
//                            varint ms, byte (0-1 Lifetime, 2 the age is not exact).
//   m/c/ number              varint: how many entries name the message; missing: one
//   m/h/ number uid [filter] the session has got the message that m/i/ or m/d/ still names, by the shared subscription
//                            or, without, its own: empty
//   m/k/ stream position part uid [filter]   the session has got that event, as for m/h/; goes with the commit that
//   moves
//                            the cursor of the event's source past it: empty
//   m/f/ uid packet id(u16)  remote nodes for which the message that m/i/ names waits, in the tap's own format
//   m/r/ topic               retained: varint version, message; without a payload, it is a remembered deletion. A
//                            retained message with flag 5 has, before its topic: varint version and fixed u64 origin of
//                            its stamp, varint path, varint deleted origin, sized provenance
//   m/t/ origin              DeletionHorizon: varint version 1, varint any, varint by others
//   m/p/, m/z/               records of a node in a cluster: service/cluster/records.h
//
// A value with extra or missing bytes cannot be decoded. The reader counts and ignores the record.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/elapsed_clock.h"
#include "base/time.h"
#include "core/session/message.h"
#include "core/session/session.h"

namespace ph::session {

extern const uint8_t kFormat;

namespace keys {
extern const ByteView kFormat;
extern const ByteView kNumbers;
extern const ByteView kSession;
extern const ByteView kSubscription;
extern const ByteView kEntry;
extern const ByteView kInbound;
extern const ByteView kWill;
extern const ByteView kEnding;
extern const ByteView kErasing;
extern const ByteView kDelayed;
extern const ByteView kMessage;
extern const ByteView kCount;
extern const ByteView kHas;
extern const ByteView kGot;
extern const ByteView kFar;
extern const ByteView kRetained;
extern const ByteView kHorizon;
extern const ByteView kDelivery;
extern const ByteView kCluster;

/// prefix + number, for any of the above.
std::string of(ByteView prefix, uint64_t number);
std::string of(ByteView prefix, uint64_t number, uint64_t second);
std::string of(ByteView prefix, uint64_t number, ByteView rest);
std::string inbound(uint64_t uid, uint16_t packet_id);
std::string far(uint64_t uid, uint16_t packet_id);
/// Without a uid; it and the filter follow.
std::string got(const Origin& origin);
/// The number behind a prefix; nullopt if the key is too short.
std::optional<uint64_t> number_in(ByteView key, ByteView prefix);
std::optional<uint64_t> second_in(ByteView key, ByteView prefix);
}  // namespace keys

/// Both clocks at one moment: records hold wall time, sessions hold Instants.
struct Clock {
  Instant now{};
  WallTime wall{};
  const ElapsedClock* elapsed = nullptr;  // of this node; a message also holds a reading of it, which takes precedence
  Instant uptime_zero{};  // `now` minus the time for which this journal has been in use, over all starts
  int64_t to_ms(Instant t) const;
  WallTime wall_of(Instant t) const { return from_unix_ms(to_ms(t)); }
  /// Never later than now: a clock that was set back makes things younger, not of the future.
  Instant from_ms(int64_t ms) const;
  /// Returns the clock of a node that is `ahead` of this one. Records of that node keep their ages with it.
  Clock shifted(Duration ahead) const {
    return {now, wall + std::chrono::duration_cast<WallTime::duration>(ahead), elapsed, uptime_zero};
  }
};

/// The origin of the expiry of a session.
enum class ExpirySource : uint8_t {
  client,   // of MQTT 5
  setting,  // broker.session_expiry, for a client of MQTT 3
  unknown,  // the record is older than version 4
};

/// The times of a record, in a clock that stands still while the broker is down.
struct Uptime {
  Duration written{};
  Duration offline{};  // of the session, at that moment
};

struct SessionRecord {
  std::string client_id;
  uint32_t expiry = 0;
  std::optional<Instant> detached_at;  // nullopt: attached when it was written
  uint64_t next_sequence = 1;
  uint64_t queued = 0;
  uint64_t queued_bytes = 0;
  uint64_t maybe_sent = 0;
  Owner owner;
  std::string address;  // network of the last client; empty: unknown
  ExpirySource expiry_source = ExpirySource::unknown;
  std::optional<Uptime> uptime{};  // decode_session() sets it from version 4 on; encode() takes it from its clock

  std::string key() const { return session_key(owner.mountpoint, client_id); }
};

struct EntryRecord {
  uint64_t sequence = 0;  // from the key
  uint64_t number = 0;
  uint8_t qos = 0;
  bool retain = false;
  bool released = false;
  uint16_t packet_id = 0;
  std::vector<uint32_t> subscription_ids;
  std::string shared;  // empty: none
};

/// The publisher of a delayed message. The access rules apply when the message is due.
struct Publisher {
  std::string client_id;  // empty: not known, it was stored by a version that did not keep it
  std::string username;   // verified; empty: anonymous
  std::string mountpoint;
  std::string address;  // empty: not known
  size_t bytes() const { return client_id.size() + username.size() + mountpoint.size() + address.size(); }
  bool operator==(const Publisher&) const = default;
};

struct DelayedRecord {
  bool tapped = false;  // the event plane has it: only sessions do not
  Instant due{};
  uint32_t seconds = 0;  // between its PUBLISH and `due`
  Publisher publisher;
};

struct RetainedRecord {
  uint64_t version = 0;
  std::shared_ptr<Message> message;
};

/// What remains of the forgotten deletions of one origin's retained values: the highest of their versions.
struct DeletionHorizon {
  uint64_t any = 0;
  uint64_t by_others = 0;  // of those that were published at another node than that origin
};

std::string encode(const DeletionHorizon& horizon);
std::optional<DeletionHorizon> decode_horizon(ByteView value);

std::string encode(const SessionRecord& record, const Clock& clock);
std::optional<SessionRecord> decode_session(ByteView value, const Clock& clock);

std::string encode(const Subscription& subscription);
std::optional<Subscription> decode_subscription(ByteView value);

std::string encode_entry(uint8_t qos, bool retain, bool released, uint16_t packet_id, uint64_t number,
                         std::span<const uint32_t> subscription_ids, ByteView shared = {});
std::optional<EntryRecord> decode_entry(ByteView value);

std::string encode(const Message& message, const Clock& clock);
/// The message's number stays 0: it is in the key.
std::shared_ptr<Message> decode_message(ByteView value, const Clock& clock);

std::string encode(const SessionWill& will, const Clock& clock);
std::optional<SessionWill> decode_will(ByteView value, const Clock& clock);

std::string encode_retained(uint64_t version, const Message& message, const Clock& clock);
std::optional<RetainedRecord> decode_retained(ByteView value, const Clock& clock);

std::string encode(const DelayedRecord& record, const Clock& clock);
/// The message is due after its delay at the latest, counted from now, even if the clock was set back.
std::optional<DelayedRecord> decode_delayed(ByteView value, const Clock& clock);

/// A lone varint: m/c/ and m/i/.
std::string encode_number(uint64_t number);
std::optional<uint64_t> decode_number(ByteView value);

}  // namespace ph::session
