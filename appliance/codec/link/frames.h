// The link protocol, version 1: frames between two posthouse nodes.
//
// Every frame:
//   u32  length of the body, little-endian; over kFrameMax: link.frame_too_long, the connection is closed
//   u8   version of the frame format: 1
//   u8   type
//   u16  reserved, 0; readers ignore it
//   u32  CRC-32C over version, type, reserved and body; wrong: link.bad_crc, the connection is closed
//   body
// Readers skip frames of unknown types, so a new type needs a feature bit before a sender can rely on it. Readers
// ignore additional bytes at the end of a body, so fields can be added there.
//
// Order on a connection: both nodes send HELLO at once. If the accepting node refuses a HELLO, it sends REFUSE and
// closes the connection. The connecting node is the sender: it sends RESUME, then EVENTS, CLOSE, NEED, REPORT and
// TALLY. The receiver sends RESUMED, ACK, CREDIT, HOLD, RELEASE, and INTEREST after INTEREST_ASK. Both may send PING
// when idle (PONG repeats its token) and GOODBYE before an orderly close. The connecting node may send ASK at any time,
// also without HELLO; each one gets an ANSWER.
//
// Strict (feature bit 1): a receiver only stages EVENTS with an attempt: they are durable, but in no output file. It
// reports them in ACK.staged. The sender then records the only owner of these positions and sends DECIDE, which
// publishes the batch (confirmed by ACK.accepted) or discards it. Staged batches survive a lost connection, are listed
// in RESUMED, and are published only by DECIDE.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "base/bytes.h"
#include "base/ids.h"
#include "base/result.h"
#include "base/time.h"
#include "codec/link/report.h"
#include "codec/link/request.h"

namespace ph::link {

struct Span {  // positions [first, last)
  uint64_t first = 0;
  uint64_t last = 0;
  bool operator==(const Span&) const = default;
};

struct Reject {
  uint64_t first = 0;
  uint64_t last = 0;
  std::string reason;
  bool operator==(const Reject&) const = default;
};

/// The fingerprint of a stream's content before `end`. A receiver keeps the highest one, and the sender compares it
/// with its source when the link resumes (service/events/docs/event_identity.md).
struct Checkpoint {
  uint64_t end = 0;  // 0: none
  uint32_t fingerprint = 0;
  bool operator==(const Checkpoint&) const = default;
};

/// A sender needs a receiver of release 0.5.0 or later (service/link/handshake.h). It does not test the bits that each
/// of those sets, but senders of earlier releases do, so a receiver still sends them. A proxy that records frames hides
/// `delta`.
namespace features {
inline constexpr uint64_t zstd = 1;              // the node accepts EVENTS with codecs::zstd
inline constexpr uint64_t strict = 1 << 1;       // EVENTS.attempt, ACK.staged, RESUMED.staged, DECIDE
inline constexpr uint64_t interest = 1 << 4;     // receivers only: the node responds to INTEREST_ASK
inline constexpr uint64_t need = 1 << 5;         // receivers only: the node sends credit after NEED
inline constexpr uint64_t report = 1 << 6;       // receivers only: the node uses REPORT
inline constexpr uint64_t origin = 1 << 7;       // receivers only: the node stores blocks with origin details
inline constexpr uint64_t ask = 1 << 8;          // receivers only: the node responds to ASK
inline constexpr uint64_t tally = 1 << 9;        // receivers only: the node counts events by origin, and uses TALLY
inline constexpr uint64_t marks = 1 << 10;       // receivers only: the node drops no event because of its sites
inline constexpr uint64_t checkpoint = 1 << 11;  // receivers only: EVENTS.checkpoint, RESUMED.checkpoint
inline constexpr uint64_t owed = 1 << 12;        // receivers only: RESUMED.owed
inline constexpr uint64_t heartbeat = 1 << 13;   // the node uses HEARTBEAT
inline constexpr uint64_t delta = 1 << 14;       // receivers only: the node accepts DELTA (delta.h)
inline constexpr uint64_t line_table = 1 << 15;  // receivers only: the node stores blocks with a LineTable
inline constexpr uint64_t commands = 1 << 16;    // receivers only: the node responds to CHANNEL
inline constexpr uint64_t details = 1 << 17;     // receiver: stores blocks of version 4; sender: uses COMPARE
inline constexpr uint64_t park = 1 << 18;        // receiver: uses PARK; sender: wants HOLD for a denied category
inline constexpr uint64_t onward = 1 << 19;      // receivers only: HELLO.onward
// Receivers only: HELLO.statements; the node uses STATEMENT (statement.h).
inline constexpr uint64_t statements = 1 << 24;
inline constexpr uint64_t relay =
    1 << 25;  // receivers only: the node has links onward, and wants the sender's STATEMENT
inline constexpr uint64_t long_delta = 1 << 26;  // receivers only: DELTA with the long dictionary
}  // namespace features

struct Hello {
  uint16_t protocol_min = 1;
  uint16_t protocol_max = 1;
  NodeId node;
  std::string name;  // node.name; with TLS equal to the CN of the certificate
  std::string site;
  std::string target;        // sender only: name of its upstream. (node, target, stream) identifies a stream
  uint64_t incarnation = 0;  // random per process start
  uint64_t channel = 0;      // sender only: identifies (upstream, address, connection slot) across reconnects
  // Sender only: increases with each connection of the channel within an incarnation. When a newer connection of the
  // same (node, channel) sends HELLO, the receiver closes the older one.
  uint64_t attempt = 0;
  uint64_t features = 0;
  WallTime wall_time{};
  std::string onward{};  // with features::onward: port::TallySink::onward()
  // With features::statements: the FNV-1a hashes (u64) of the statements that the sender need not send.
  std::string statements{};
  bool operator==(const Hello&) const = default;
};
struct Refuse {
  std::string reason;
  bool operator==(const Refuse&) const = default;
};
/// Sender: the streams that it will send or may have sent. Precedes all EVENTS of these streams.
struct Resume {
  struct Stream {
    StreamId stream;
    uint64_t settled = 0;
    uint64_t far = 0;  // as in EVENTS
    bool operator==(const Stream&) const = default;
  };
  std::vector<Stream> streams;
  bool operator==(const Resume&) const = default;
};
/// Receiver: its state of each stream in RESUME, in the same order. Each RESUME gets one RESUMED, even an empty one. It
/// is sent when no batch of these streams is being written: events from an older connection are accepted or discarded
/// by then, so missing positions are really missing.
struct Resumed {
  /// Durable here but not published; a DECIDE must name it.
  struct Staged {
    uint64_t attempt = 0;
    uint64_t first = 0;
    uint64_t last = 0;
    bool operator==(const Staged&) const = default;
  };
  struct Stream {
    StreamId stream;
    uint64_t settled = 0;        // from an earlier frame of a sender; lower positions count as accepted
    uint64_t highest = 0;        // end of all positions that were ever accepted
    std::vector<Span> accepted;  // above settled
    std::vector<Span> far;
    std::vector<Reject> rejects;  // not settled yet
    std::vector<Staged> staged;
    // No lower position waits at this receiver for its far acknowledgement. 0: unknown.
    uint64_t far_owed_from = 0;
    Checkpoint checkpoint{};
    std::vector<Span> owed{};  // wait at this receiver for the end of their path
    std::vector<Span> dead{};  // as in ACK, also for positions that a later ACK reports as far
    // Not on the wire: the sender's driver sets it if its source has compared the checkpoint.
    std::optional<bool> same_content{};
    bool operator==(const Stream&) const = default;
  };
  std::vector<Stream> streams;
  bool operator==(const Resumed&) const = default;
};
struct Events {
  StreamId stream;
  uint64_t settled = 0;     // the sender never again sends lower positions to this target
  uint32_t hold_epoch = 0;  // number of HOLDs of this stream that the sender has received on this connection
  uint64_t first = 0;
  uint64_t last = 0;
  uint64_t events = 0;
  uint8_t codec = 0;       // 0 none, 1 zstd (feature bit 0)
  bool wants_far = false;  // send ACK.far
  Slice packed;            // as port::Batch::packed
  // Lower positions are durable at the end of the path, as far as the sender has been informed, including events that
  // went to other receivers. The receiver marks them as far, which keeps its set of far ranges small.
  uint64_t far = 0;
  uint64_t attempt = 0;     // not 0: stage the batch under this number, which the sender uses once per stream
  Checkpoint checkpoint{};  // the latest one of the stream; it may lie behind this frame
  // With `wants_far`: nobody waits for ACK.far of this or an earlier position, which only frees spare copies.
  bool spare = false;
};
struct Ack {
  StreamId stream;
  std::vector<Span> accepted;    // durable here since the last ACK of this stream
  std::vector<Span> far;         // durable at the end of the path since the last ACK
  uint64_t duplicates = 0;       // events in `accepted` that the receiver already had
  std::vector<Reject> rejects;   // permanent; also listed in accepted
  std::vector<uint64_t> staged;  // attempts: durable here, not published
  std::vector<Span> dead{};      // a part of `far` that has become dead letters here
  bool operator==(const Ack&) const = default;
};
/// Total bytes of EVENTS frames (header and body, uncompressed) that the sender may send on this connection, at least 8
/// KiB more than the receiver has processed. The sender cuts its batches to this. It may start a block that cannot be
/// cut whenever it has sent less than this total, so no frame size can cause a deadlock. A frame that starts without
/// any credit closes the connection.
struct Credit {
  uint64_t bytes = 0;
  bool operator==(const Credit&) const = default;
};
/// Sender: it has events but no credit. `bytes` is the total that it has sent, as in CREDIT. At most one for each
/// CREDIT.
struct Need {
  uint64_t bytes = 0;
  bool operator==(const Need&) const = default;
};
/// Receiver: stops one stream, because the spool of its route is full; other streams continue. It has taken only
/// acknowledged events of the stream, and drops EVENTS with an older hold_epoch. The sender sends nothing more before
/// RELEASE. `reason` is for operators of the sending node: "quota exceeded".
struct Hold {
  StreamId stream;
  std::string reason;
  bool operator==(const Hold&) const = default;
};
struct Release {
  StreamId stream;
  bool operator==(const Release&) const = default;
};
/// Sender: the stream has ended and is settled. The receiver deletes its state.
struct CloseStream {
  StreamId stream;
  bool operator==(const CloseStream&) const = default;
};
/// Sender: the decision about staged batches. Each attempt in `publish` is published atomically: its ranges and data
/// are one commit. The receiver ignores unknown attempts, because they were decided earlier.
struct Decide {
  StreamId stream;
  std::vector<uint64_t> publish;
  std::vector<uint64_t> discard;
  bool operator==(const Decide&) const = default;
};
struct Ping {
  uint64_t token = 0;
  bool operator==(const Ping&) const = default;
};
struct Pong {
  uint64_t token = 0;
  bool operator==(const Pong&) const = default;
};
struct Goodbye {
  std::string reason;
  bool operator==(const Goodbye&) const = default;
};

/// Sender: requests the topic filters for the messages that it sends under these categories. A newer request replaces
/// the previous one. Only for receivers with features::interest.
struct InterestAsk {
  std::vector<std::string> categories;
  bool operator==(const InterestAsk&) const = default;
};
/// Receiver: the filters for InterestAsk, and later their changes. The sender sends only messages that match one of
/// them.
struct Interest {
  struct Entry {
    std::string filter;  // topic filter; empty: everything, including topics that `#` does not match
    // marks of the nodes on the path of the filter, without this node
    std::vector<std::string> via;
    auto operator<=>(const Entry&) const = default;
  };
  bool reset = false;                   // delete all earlier filters of this connection
  std::vector<std::string> categories;  // with reset: the categories of the request
  bool more = false;                    // the next frame continues this one; do not use the filters before it arrives
  std::vector<Entry> added;
  std::vector<Entry> removed;
  bool operator==(const Interest&) const = default;
};

/// Sender: the counts of one origin and category, for the path audit. Only for receivers with features::tally.
struct Tally {
  std::string body;  // core/tally/tally.h
  bool operator==(const Tally&) const = default;
};

/// Receiver: the longest silence that it permits, after HELLO and when that changes. Sender: in response, the interval
/// that it has chosen; it then sends all reports again, and further ones on change (core/link/docs/heartbeat.md).
struct Heartbeat {
  uint32_t interval_ms = 0;
  uint32_t relayed_ms = 0;  // receiver only: the limit for the nodes whose reports the sender passes on
  uint8_t hops = 0;         // receiver only: relays that this limit has passed
  bool operator==(const Heartbeat&) const = default;
};

/// Both sides: a message about the commands for one gateway. The sender opens the channel, and only at a receiver with
/// features::commands. It needs no credit.
struct Channel {
  uint64_t id = 0;   // unique within the connection
  std::string body;  // core/link/command_messages.h
  bool operator==(const Channel&) const = default;
};

/// Receiver: a step in the comparison of retained values. Only for senders with features::details.
struct Compare {
  std::string body;  // core/link/retained_digest.h
  bool operator==(const Compare&) const = default;
};

/// Sender: the categories and topics (parking.h) whose events the receiver must reject in this stream, because the
/// sender moves them to queues of their own (service/link/docs/denied_categories.md). It replaces the previous list of
/// the stream on this connection.
struct Park {
  static constexpr size_t kCategoriesMax = 256;
  StreamId stream;
  std::vector<std::string> categories;
  bool operator==(const Park&) const = default;
};

namespace codecs {
inline constexpr uint8_t none = 0;
inline constexpr uint8_t zstd = 1;  // see compression.h
}  // namespace codecs

using Frame =
    std::variant<Hello, Refuse, Resume, Resumed, Events, Ack, Credit, Hold, Release, CloseStream, Ping, Pong, Goodbye,
                 Decide, InterestAsk, Interest, Need, Report, Ask, Answer, Tally, Heartbeat, Channel, Compare, Park>;

/// A frame to send: small fields first, then for EVENTS the packed blocks, which are shared and not copied.
struct Encoded {
  std::string head;
  Slice body;
  size_t size() const { return head.size() + body.size(); }
};
Encoded encode(const Frame& frame);

/// A frame at the front of received bytes.
struct Decoded {
  size_t consumed = 0;                        // bytes of the frame; 0: incomplete
  size_t wanted = 0;                          // if consumed is 0: total bytes needed
  bool events = false;                        // the frame is EVENTS, complete or not; valid from the sixth byte on
  std::variant<std::monostate, Frame> frame;  // monostate with consumed > 0: unknown type, skipped
};
/// EVENTS.packed is a view into `bytes` without an owner: copy or use it while `bytes` is valid.
/// Errors: link.frame_too_long, link.bad_crc, link.newer_format, link.malformed; the detail has the frame type.
Result<Decoded> decode(ByteView bytes);

namespace errors {
inline constexpr ErrorCode frame_too_long{"link.frame_too_long"};
inline constexpr ErrorCode bad_crc{"link.bad_crc"};
inline constexpr ErrorCode newer_format{"link.newer_format"};
inline constexpr ErrorCode malformed{"link.malformed"};
inline constexpr ErrorCode refused{"link.refused"};
}  // namespace errors

}  // namespace ph::link
