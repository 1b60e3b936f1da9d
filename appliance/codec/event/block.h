// Block: the unit in which events are sent and stored: in EVENTS frames, segment log records and between rooms. Wire
// and disk use the same bytes, so a relay never encodes a block again: it only adds a position before it.
//
// A block of kind `lines` has consecutive whole lines of one source file, unchanged: an agent copies them without
// parsing. A block of kind `message` has one MQTT message.
//
// Byte layout (all integers varint unless noted; "sized" = varint length, then bytes). A message with a stamp or a
// publish time has version 4, and lines with a LineTable have version 3. Other blocks have version 2 if they have
// origin details, as all new ones do, and otherwise version 1:
//   u8      version << 4 | kind; a reader that meets a newer version fails with event.newer_version
//   u8      flags: bit 0 newline_added, 1 truncated, 2 piece, 3 retain, 4-5 QoS, 6 gap marker, 7 joined
//   sized   category
//   16      origin node id
//   u64     origin stream id, fixed, little-endian
//   varint  first position; event id = (origin, stream, [first, last)): assigned once at ingress, never changed
//   varint  last - first
//   varint  number of events
//   varint  accepted at, milliseconds since the epoch
//   varint  number of hops (<= 8), then each sized: sites and nodes that the event has left (passed_nodes.h)
//   from version 2:
//     sized   name of the origin node
//     sized   path of the source file, or another source (source.h)
//   message only:
//     sized   topic
//     varint  expiry, 0 = none, else (seconds remaining when accepted) + 1
//     sized   MQTT 5 properties to forward (encoded as in a PUBLISH packet, without their length; no topic alias,
//             subscription identifier or expiry)
//   version 4, which is only for messages:
//     u8      bit 0: a stamp follows, 1: a publish time follows, 2: that time is exact
//     stamp:  varint version, u64 origin
//     time:   u32 clock, varint milliseconds
//   version 3, which is only for lines:
//     sized   table (line_table.h)
//   rest    payload
//
// Invariants: for kind lines, payload is empty or ends with '\n' and `events` is its number of '\n'. When none of
// newline_added, truncated, piece, joined is set, last - first == payload size, and the block may be cut at any line
// end. With one of them set it holds exactly one event and is never cut. With a table, the positions of the lines
// are those of the table instead of their bytes.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/ids.h"
#include "base/result.h"
#include "base/retained_stamp.h"
#include "base/time.h"

namespace ph::event {

class LineTable;

enum class BlockKind : uint8_t { lines = 1, message = 2 };

/// Identity of consecutive events: positions [first, last) in one stream of the node where they entered.
struct EventId {
  NodeId origin;
  StreamId stream;
  uint64_t first = 0;
  uint64_t last = 0;
  bool operator==(const EventId&) const = default;
};

/// When a message was published, in the elapsed time of the node that has stored the block. Each receiver converts it.
struct PublishTime {
  uint32_t clock = 0;  // identifies that node's clock; 0: the block has no publish time
  uint64_t ms = 0;
  bool exact = false;  // false: the message may be older, because it has waited through a downtime of unknown length
  bool operator==(const PublishTime&) const = default;
};

struct Block {
  BlockKind kind = BlockKind::lines;
  bool newline_added = false;  // the last '\n' is not in the source
  bool truncated = false;      // the source range is longer than the payload: line_oversize = "truncate"
  bool piece = false;          // part of a line longer than line_max: line_oversize = "split"
  bool joined = false;         // one event of another size than its source range: joined, converted or masked
  bool gap = false;            // no payload: the range was lost or dropped here; `topic` has the reason
  std::string category;
  EventId id;
  uint64_t events = 0;
  WallTime accepted_at{};
  std::vector<std::string> hops;
  // origin details; empty: not carried
  std::string node_name;
  std::string file;  // or another source (source.h); encode() keeps the last kFileMax bytes
  // messages only
  std::string topic;
  uint8_t qos = 0;
  bool retain = false;
  uint64_t expiry_seconds_plus_one = 0;
  std::string properties;
  RetainedStamp stamp;    // of a retained message
  PublishTime published;  // of a message that is retained or expires
  Slice payload;
  std::shared_ptr<const LineTable> table;  // of the lines in `payload`, or null

  /// Returns true if the block has exactly one event, which cannot be cut.
  bool atomic() const { return kind == BlockKind::message || newline_added || truncated || piece || joined || gap; }
};

inline constexpr size_t kFileMax = 1024;

/// Returns true if the encoded block has version 2.
bool has_origin_details(ByteView encoded);
/// Returns true if the encoded block has version 3.
bool has_line_table(ByteView encoded);
/// Returns true if the encoded block has version 4.
bool has_message_details(ByteView encoded);

/// Appends the encoding of all fields before the payload. The payload follows without a length.
void encode_header(const Block& block, std::string& out);
/// Returns the encoded block.
std::string encode(const Block& block);
/// Does the same with another hop list, which spares a receiver the copy of the block.
std::string encode(const Block& block, std::span<const std::string> hops);

/// Decodes and checks a block (limits of base/limits.h, invariants above). The payload shares `bytes`.
/// Errors: event.malformed, event.newer_version.
Result<Block> decode(const Slice& bytes);

/// Decodes all fields except for payload and table, which are neither checked nor set. For code that only needs the
/// path of each event.
Result<Block> decode_header(ByteView bytes);

/// An encoded block split into constant and varying parts, to store many blocks together: head and tail are equal for
/// all messages of one topic and category.
struct Parts {
  ByteView head;  // from the version to the origin stream id
  uint64_t first = 0;
  uint64_t span = 0;  // last - first
  uint64_t events = 0;
  uint64_t accepted_ms = 0;
  ByteView tail;     // hops and origin details; for messages also topic, expiry, properties, stamp and time
  ByteView payload;  // begins with the table, if the block has one
  bool operator==(const Parts&) const = default;
};
/// Returns nullopt if the bytes are not a block, have a newer version, or contain a number with more bytes than
/// necessary, because join() would not return the same bytes.
std::optional<Parts> split(ByteView encoded);
/// Appends the block.
void join(const Parts& parts, std::string& out);

/// Returns the first position of the event at `offset` in the payload; for the end of the payload, `id.last`.
uint64_t position_at(const Block& block, size_t offset);
/// Returns the offset of a position in the payload; nullopt unless a line begins or ends there. Not for atomic()
/// blocks.
std::optional<size_t> offset_at(const Block& block, uint64_t position);

/// Returns the whole lines at [begin, end) of the payload. Not for atomic() blocks.
Block cut_payload(const Block& block, size_t begin, size_t end);
/// Returns the part of a `lines` block with positions [first, last), which must be line ends in the block. Not for
/// atomic() blocks.
Block cut(const Block& block, uint64_t first, uint64_t last);

/// Returns one block for each line, for a spool whose target balances by a hash. A record of a spool has one position,
/// so a link cannot divide it. If it held the lines of two users, both would go to the receiver of the first one. Not
/// for atomic() blocks.
std::vector<Block> cut_into_lines(const Block& block);

/// An encoded block with its positions in the stream of a source.
struct Located {
  uint64_t first = 0;
  uint64_t last = 0;
  Slice encoded;
};
/// Returns the lines at `offset` in the payload of a block that has the positions [first, last) in a source.
Located locate_lines(const Block& block, uint64_t first, uint64_t last, size_t offset, size_t size);

/// Returns the reason why a name cannot be a category, which becomes a directory or file name; empty if it is valid.
/// Valid names have 1 to 200 bytes, no '/', no control character and no leading dot.
std::string_view category_fault(std::string_view name);

namespace errors {
inline constexpr ErrorCode malformed{"event.malformed"};
inline constexpr ErrorCode newer_version{"event.newer_version"};
inline constexpr ErrorCode hop_limit{"event.hop_limit"};
inline constexpr ErrorCode bad_category{"event.bad_category"};
}  // namespace errors

}  // namespace ph::event
