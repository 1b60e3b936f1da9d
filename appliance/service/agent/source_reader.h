// SourceReader: reads bytes of a generation into a batch, and verifies that they belong to that generation.
// Keeps at most AgentOptions::descriptors_max open descriptors, one per file, and closes the least recently
// used. Tailed files have a limit of their own, because a descriptor keeps their lines after a deletion.
//
// One read is: fstat, one pread of {up to 4096 bytes before the cursor, the payload}, fstat, pread of the file's first
// 4096 bytes. The bytes before the cursor must have the same hash as when they were sent, the size must not have
// decreased, and the first bytes must be unchanged after the read. A generation that is gone never returns, so a
// successful check after the read is also valid for the time before it.
#pragma once

#include <algorithm>
#include <list>
#include <optional>
#include <variant>

#include "core/agent/line_packer.h"
#include "port/event_source.h"
#include "service/agent/agent_run.h"
#include "service/agent/generation_table.h"
#include "service/agent/idle_files.h"

namespace ph::agent {

class Disposal;
class Ledger;
class Retirement;
class TailCopier;

class SourceReader {
 public:
  struct Parts {
    const AgentOptions& options;
    const AgentRun& run;
    port::Loop& loop;
    const SourceTree& tree;
    AgentStats& stats;
    GenerationTable& table;
    Ledger& ledger;
    Retirement& retirement;
    Disposal& disposal;
    TailCopier& copier;
  };

  static constexpr size_t kReadMin = 4096;

  explicit SourceReader(const Parts& parts) : parts_(parts) {}

  IdleFiles& idle() { return idle_; }

  struct Read {
    port::Batch batch;
    CursorFingerprint window;  // ends at batch.last
    bool in_oversize = false;
    std::optional<Slice> dead_letter;  // encoded block of an over-long line; the batch is then a gap
    std::vector<FilteredRange> filtered{};
    bool parts_before = false;
    size_t converted = 0;     // bytes that were read for a conversion
    uint64_t lost_bytes = 0;  // the batch is a gap for a damaged copy
  };
  /// Reason for a read without events.
  enum class NoData : uint8_t {
    no_line,      // no whole line after the cursor
    replaced,     // the file has other content; its `stat` is in the outcome
    unavailable,  // not found under its name, or unreadable: scan again
    hole,         // the file continues at `hole_end`, after bytes that were never written
  };
  struct Outcome {
    std::optional<Read> read;
    NoData no_data = NoData::no_line;
    std::optional<Duration> again;  // no_line: read again after this time, even if the file has not grown
    port::FileStat stat;
    uint64_t hole_end = 0;
  };
  /// The next block of the cursor: about `bytes_max` payload bytes, at least one line. Updates the generation's size
  /// and prefix, nothing of the cursor.
  Outcome read(Cursor& c, size_t bytes_max);
  /// A gap in place of the cursor's loss. Only the receivers that do not have these positions are sent it.
  Outcome pass_over(Cursor& c);
  /// Returns the header of the next block of a cursor.
  event::Block head_of(const Cursor& c, event::Block flags) const;

  /// Compares the file of a stored generation with its state before the restart.
  Result<Verdict> inspect(Generation& g, const port::FileStat& stat, bool in_flight);
  /// Returns true if the first `size` bytes of a file fit the fingerprints of the cursors and of the tail copy.
  static Result<bool> windows_match(const Generation& g, port::File& file, uint64_t size);
  /// How many events the bytes [from, until) can have made at most; lines that reach over the end do not count.
  Result<uint64_t> lines(Generation& g, uint64_t from, uint64_t until);
  /// No read() takes a cursor further than this.
  uint64_t step_max(const Cursor& c) const;
  /// Whether the content is still the generation's, by its fingerprints (same size, other modification time).
  Result<bool> unchanged(Generation& g);
  /// Takes the fingerprints of a file that is not read from its beginning.
  Result<> learn(Generation& g);

  /// Our descriptor of the file, opened if need be. Errors: file.*, or agent.other_file if the name leads elsewhere.
  Result<port::File*> file(Generation& g);
  /// Opens a tailed file, because the descriptor keeps its lines if it is deleted. At the limit, the waiting lines of
  /// the least recently used file are copied before that is closed.
  void keep_open(Generation& g);
  void close(Generation& g);
  /// Keeps the descriptor open.
  void pin(Generation& g);
  size_t descriptors() const { return open_.size() + tailed_.size() + pinned_; }
  bool can_pin(const Generation& g) const { return pinned_ < pinned_max(g); }
  /// Files with unsent lines come first, so spare copies get only half of the pinned descriptors.
  bool can_pin_spare(const Generation& g) const { return pinned_ <= pinned_max(g) / 2; }
  /// Replaces the descriptor by one of a file without a name, and pins it.
  void adopt(Generation& g, std::shared_ptr<port::File> file);
  /// Open generations found at a place; for files that lost their name.
  template <class Visit>
  void each_open(Visit visit) {
    for (auto* list : {&open_, &tailed_})
      for (auto it = list->begin(); it != list->end();) visit(**it++);
  }

 private:
  /// A verified read: `size` payload bytes lie in the buffer, `before` bytes that precede them lie before it.
  struct Taken {
    BlockBuffer buffer;
    size_t before = 0;
    size_t size = 0;
    ByteView payload() { return {buffer.payload(), size}; }
    ByteView with_before(size_t payload_bytes) { return {buffer.before_payload(before), before + payload_bytes}; }
    /// Returns the fingerprint of the bytes up to this size of the payload, which begins at `position`.
    CursorFingerprint window(uint64_t position, size_t payload_bytes) {
      const ByteView bytes = with_before(payload_bytes);
      return CursorFingerprint::of(position + payload_bytes,
                                   bytes.substr(bytes.size() - std::min<size_t>(bytes.size(), kWindowMax)));
    }
  };
  /// How the next line of a cursor is read.
  struct Reading : PinnedConversion {
    Encoding encoding = Encoding::raw;  // of the file
  };
  Result<std::optional<Taken>> take(Cursor& c, port::File& file, size_t want, Outcome& outcome);
  size_t pinned_max(const Generation& g) const;
  size_t open_max(bool tailed) const;
  Result<bool> verify_prefix(Generation& g, port::File& file, uint64_t size);
  Result<bool> stands_in_oversize(Cursor& c, port::File& file, Encoding encoding);
  Read block(Cursor& c, BlockBuffer buffer, size_t source_bytes, size_t payload_bytes, uint64_t events,
             event::Block flags);
  Read plain_lines(Cursor& c, Taken taken, size_t size, size_t bytes_max);
  Read gap(Cursor& c, uint64_t last, CursorFingerprint window, std::string_view reason);
  static constexpr Duration kSplitPatience = std::chrono::seconds(5);  // for the last part of a container's line
  static constexpr Duration kLockedRetry = std::chrono::milliseconds(50);
  static constexpr Duration kLockPatience = std::chrono::seconds(5);  // then a locked file is read all the same

  Outcome read_unlocked(Cursor& c, port::File& f, size_t bytes_max, const Reading& reading);
  Outcome lost(const Generation& g, const Error& error);
  static Result<uint64_t> behind_hole(port::File& file, uint64_t at);
  bool lock(Generation& g, port::File& file, Outcome& outcome);
  bool tail_is_whole(Cursor& c, Outcome& outcome);
  Outcome read_unterminated(Cursor& c, Taken taken);
  Outcome read_oversize(Cursor& c, Taken taken, const Reading& reading);
  Outcome skip_rest(Cursor& c, port::File& file, Encoding encoding);
  // source_reader_convert.cc
  static Result<Reading> reading_of(const Cursor& c, port::File& file);
  Outcome read_converted(Cursor& c, port::File& file, size_t bytes_max, const Reading& reading);
  Result<Read> converted_piece(Cursor& c, Taken& taken, size_t size, const Reading& reading, event::Block flags);

  const Parts parts_;
  IdleFiles idle_{{parts_.options, parts_.loop, parts_.tree, parts_.table, *this, parts_.retirement}};
  std::list<Generation*> open_;    // most recently used first
  std::list<Generation*> tailed_;  // likewise
  size_t pinned_ = 0;
  size_t closing_ = 0;  // descriptors of deleted files in the Disposal
};

namespace errors {
inline constexpr ErrorCode other_file{"agent.other_file"};
}  // namespace errors

}  // namespace ph::agent
