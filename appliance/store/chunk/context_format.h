// The context of one chunk: for each block of its lines a record with the block's header and a checksum of the lines,
// and a summary of all records. Pure; context_files.h has the place of these files.
//
// A file is the summary, followed by frames. Fixed integers are little-endian, all others are varints, times are
// milliseconds since the epoch, and "sized" is a length, then bytes.
//   summary  u32 CRC-32C of its other bytes; u8 version (1); u64 offset in the chunk up to which it applies; u64
//            earliest and u64 latest own time; a Bloom filter of 256 bytes with the origins and first topic levels
//   frame    u32 CRC-32C of the body; u32 size of the body; the body:
//              u8 version (1)
//              offset in the chunk at which the lines of the commit begin; bytes of these lines before the frame; bytes
//              of the lines of the frame; offset at which the commit ends, or 0 if it continues in the next frame
//              earliest own time; distance to the latest one
//              number of texts, then each sized
//              records, up to the end
//   record   number of a text: sized site, sized node, and event::Parts::head
//            number of a text: event::Parts::tail
//            bytes of the lines; u32 CRC-32C of them
//            zigzag of the time of acceptance, minus that of the previous record
//            size of the line table << 2 | LineForm
//            with a table: its bytes; number of a text with the sized origins in its fields; earliest own time;
//            distance to the latest one
// The frames cover the beginning of the chunk without a gap. A damaged or newer part counts as missing, and so do the
// frames behind it.
#pragma once

#include <array>
#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <unordered_map>
#include <vector>

#include "base/coding.h"
#include "store/chunk/stored_event.h"

namespace ph::chunk {

/// Own times, inclusive. The default is empty.
struct TimeSpan {
  uint64_t earliest = UINT64_MAX;
  uint64_t latest = 0;
  void add(const TimeSpan& more);
};

struct ContextSummary {
  static constexpr size_t kFilterBytes = 256;
  static constexpr size_t kBytes = 29 + kFilterBytes;

  uint64_t end = 0;
  TimeSpan times;
  std::array<char, kFilterBytes> filter{};

  void add_name(ByteView name);
  bool may_have_name(ByteView name) const;
  std::string encode() const;
  static std::optional<ContextSummary> decode(ByteView bytes);
};

/// The context of a block whose lines wait for their chunk.
struct BlockNote {
  BlockNote(const event::Block& block, ByteView site, ByteView node, LineForm line_form, size_t parts);

  std::string bytes;  // sized site, sized node, header
  std::shared_ptr<const event::LineTable> table;
  size_t end_part;  // among the LineParts of its category
  LineForm form;
};

struct FrameHead {
  static constexpr size_t kPrefixBytes = 8;
  static constexpr size_t kBytesMax = kPrefixBytes + 64;
  static constexpr size_t kBodyMax = 64UL << 20;

  uint64_t offset = 0;
  uint64_t before = 0;
  uint64_t line_bytes = 0;
  uint64_t end = 0;
  TimeSpan times{};
  size_t size = 0;  // of the whole frame

  /// Reads the beginning of a frame, without a check of its CRC.
  static std::optional<FrameHead> peek(ByteView bytes);
};

/// Makes the frames of one commit.
class FrameBuilder {
 public:
  FrameBuilder(uint64_t offset, ContextSummary& summary) : summary_(summary), head_{.offset = offset} {}

  /// `note` must stay until take().
  void add(const BlockNote& note, uint64_t line_bytes, uint32_t checksum);
  bool full() const;
  /// Returns the frame, and begins the next one. For `end`, see the format.
  std::string take(uint64_t end);

 private:
  uint32_t number_of(ByteView text);
  TimeSpan add_table(const event::LineTable& table, uint64_t accepted_ms);

  ContextSummary& summary_;
  FrameHead head_;
  std::unordered_map<ByteView, uint32_t> numbers_;
  std::deque<std::string> names_;  // own keys of `numbers_`
  std::string texts_, records_;
  uint64_t accepted_ms_ = 0;
};

/// Refers to the bytes of its frame.
struct ContextRecord {
  ByteView origin, tail, table, names;
  uint64_t line_bytes = 0;
  uint32_t checksum = 0;
  uint64_t accepted_ms = 0;
  LineForm form = LineForm::unchanged;
  TimeSpan times;

  /// Returns nullopt if the header is damaged, or of a later release.
  std::optional<BlockContext> context() const;
};

class FrameRecords {
 public:
  /// Returns nullopt if the frame is damaged. Its bytes must outlive the result.
  static std::optional<FrameRecords> open(ByteView frame);
  /// Returns nullopt at the end, and at a malformed record.
  std::optional<ContextRecord> next();

 private:
  Reader in_{ByteView()};
  std::vector<ByteView> texts_;
  uint64_t accepted_ms_ = 0;
};

}  // namespace ph::chunk
