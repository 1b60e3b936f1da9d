// SpoolCounts: keeps the book of one target of a segment log. It counts the blocks that were really handed out and
// settled. So when the spool is empty, the difference from the book of the log is the events that the spool has lost.
// Event plane's loop.
#pragma once

#include <cstdint>
#include <deque>
#include <map>

#include "port/event_source.h"

namespace ph::tally {

class Book;
class Books;
enum class Count : uint8_t;
struct Entry;

/// Counts a block that is appended to the log with this book.
void count_appended(Books& books, Book& log, ByteView block);

class SpoolCounts {
 public:
  /// Without this call, the others have no effect. `queued`: the events that wait for the target now. Requires
  /// `book.source.log`.
  void begin(Book& book, uint64_t queued);
  /// The same for a parked queue, which shares the book of its main log.
  void join(Book& book) {
    book_ = &book;
    parked_ = true;
  }

  /// `in_order`: the batch is not from a range that is delivered late.
  void handed_out(const port::Batch& batch, bool in_order);
  /// Sets the outcome of at most `events` of each block in [first, last).
  void refused(StreamId stream, uint64_t first, uint64_t last, Count outcome, uint64_t events = UINT64_MAX);
  /// Leaves `events` of the block that ends at `position` to a parked queue, which counts their outcome.
  void parked(StreamId stream, uint64_t position, uint64_t events);
  void settled(StreamId stream, uint64_t position);
  /// The blocks of the stream from `from` on that are not settled will be handed out again.
  void rewind(StreamId stream, uint64_t from = 0);
  /// Call it when no event waits for the target, and none is being appended.
  void emptied();

 private:
  struct Out {
    uint64_t last;
    Entry* entry;
    uint64_t events;
    StreamId head_stream;
    uint64_t head_end;  // 0: none
    uint64_t accepted_ms;
    uint64_t refused = 0;
    Count outcome{};
  };
  Book* book_ = nullptr;
  bool parked_ = false;  // the heads of the main log are further
  std::map<StreamId, std::deque<Out>> out_;
};

/// Counts a block that a policy drops before it is handed out.
void count_dropped(Book& book, ByteView block, Count policy);

/// Counts all events that wait for a target of a log as dropped by the operator, and returns the entries to write.
port::WriteBatch count_dropped_queue(Books& books, const std::string& log, const std::string& target);

}  // namespace ph::tally
