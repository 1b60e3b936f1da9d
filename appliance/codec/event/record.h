// Record: an event as its original bytes, its own time and a few fields. A RecordBlock has many consecutive records of
// one stream. Unlike a line in a Block (block.h), a record may contain any bytes, and its size is independent of its
// positions. The agent stores its copies of tailed files in this format.
//
// Byte layout (integers are varints unless noted; "sized" = varint length, then bytes; "fields" = their number, at most
// kRecordFieldsMax, then each as sized name and sized value):
//   u8      version << 4 | 3, the kind after those of block.h. A newer version fails with event.newer_version
//   sized   category
//   16      origin node id
//   u64     origin stream id, fixed, little-endian
//   varint  first position
//   varint  accepted at, milliseconds since the epoch
//   varint  number of hops (<= 8), then each sized
//   fields  of all records
//   varint  number of records (1 to kBlockRecordsMax), then each:
//     u8      bits 0-1 RecordKind, 2 unterminated, 3 truncated, 4 piece, 5 escaped, 6 has a time, 7 has fields
//     varint  number of its positions (> 0). They begin at the end of the previous record
//     varint  with bit 6: zigzag of its time minus the previous time in the block, or minus 0; modulo 2^64
//     fields  with bit 7
//     sized   bytes
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/ids.h"
#include "base/result.h"
#include "base/time.h"

namespace ph::event {

inline constexpr size_t kRecordFieldsMax = 256;
inline constexpr size_t kBlockRecordsMax = size_t{1} << 20;

struct RecordField {
  ByteView name;
  ByteView value;
  bool operator==(const RecordField&) const = default;
};

enum class RecordKind : uint8_t {
  event = 0,
  filtered = 1,  // one event that a filter has dropped; no bytes
  gap = 2,       // positions without an event; the bytes are the reason
  refused = 3,   // an event for the dead letters
};

struct Record {
  RecordKind kind = RecordKind::event;
  bool unterminated = false;  // the source has no newline behind it
  bool truncated = false;     // the beginning of an oversize line
  bool piece = false;         // a part of an oversize line
  bool escaped = false;       // the bytes already have the one-line form of a multiline event
  uint64_t span = 1;
  std::optional<int64_t> time_ns{};  // since the epoch; nullopt: only RecordBlock::accepted_at is known
  std::vector<RecordField> fields{};
  ByteView bytes{};  // without a final newline
  bool operator==(const Record&) const = default;
};

/// Owns no bytes: the views of a decoded block point into its encoding.
struct RecordBlock {
  ByteView category;
  NodeId origin;
  StreamId stream;
  uint64_t first = 0;
  WallTime accepted_at{};
  std::vector<ByteView> hops{};
  std::vector<RecordField> fields{};
  std::vector<Record> records{};
  bool operator==(const RecordBlock&) const = default;

  /// Returns the end of the positions.
  uint64_t last() const;
};

/// Appends a block, which must be within the limits above.
void encode_records(const RecordBlock& block, std::string& out);
/// Errors: event.malformed, event.newer_version.
Result<RecordBlock> decode_records(ByteView bytes);

}  // namespace ph::event
