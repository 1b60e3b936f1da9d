// StoredEvent: a line of a chunk with its context, and the forms in which a read returns it. Pure.
//
// A record for a replay (varints; "sized" = length, then bytes):
//   u8      0: the line has no context, and only it follows; 1: it has the header of the previous record; 2: a header
//           follows
//   sized   with 2: the header of its block (codec/event/block.h)
//   u8      LineForm
//   varint  own time in nanoseconds, or 0
//   sized   fields
//   sized   the line
#pragma once

#include <cstdint>
#include <functional>
#include <string>

#include "base/bytes.h"
#include "base/result.h"
#include "codec/event/block.h"
#include "codec/event/line_table.h"

namespace ph::chunk {

/// How the sink has made the lines of a block. The numbers are stored on disk.
enum class LineForm : uint8_t { unchanged = 0, escaped = 1, json = 2, envelope = 3 };

/// The context that the events of a block share.
struct BlockContext {
  std::string site, node;  // of the origin
  event::Block header;     // without payload and table
  LineForm form = LineForm::unchanged;
};

struct StoredEvent {
  ByteView line;                        // without its newline
  const BlockContext* block = nullptr;  // null: the line has no context
  event::Details details{};

  /// Returns the line without escapes. The result is `line`, or lies in `buffer`.
  ByteView text(std::string& buffer) const;
  /// Returns the own time, or else the time at which the origin first saw the event. Requires a context.
  uint64_t time_ms() const;
};

using NameVisitor = std::function<void(ByteView name)>;
/// Visit the names that a selection by origin compares: those of a block, and those in the fields of a line.
void for_each_origin(const BlockContext& block, const NameVisitor& visit);
void for_each_origin_field(ByteView fields, const NameVisitor& visit);

/// The members of a cluster exchange the numbers.
enum class EventForm : uint8_t {
  line,    // as in the chunk
  json,    // a line with one object: the context, and last of all "payload" or "payload_base64"
  replay,  // a record
};

/// Appends events to one batch.
class EventPrinter {
 public:
  EventPrinter(EventForm form, std::string& to) : form_(form), to_(to) {}
  /// Call it before the first event of each block.
  void next_block() { described_ = false; }
  void add(const StoredEvent& event);

 private:
  void add_json(const StoredEvent& event);
  void add_record(const StoredEvent& event);

  const EventForm form_;
  std::string& to_;
  bool described_ = false;  // the block of the next event
  std::string shared_;      // members of its objects
  std::string buffer_;
};

/// Visits the events in records for a replay. Errors: event.*.
Result<> for_each_record(ByteView records, const std::function<void(const StoredEvent&)>& visit);

}  // namespace ph::chunk
