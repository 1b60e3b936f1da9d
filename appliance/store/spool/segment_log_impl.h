// The segment log's inside, shared by its writer (segment_log.cc) and its cursors (segment_cursor.cc). Not for others.
#pragma once

#include <map>
#include <set>
#include <vector>

#include "base/watchers.h"
#include "store/spool/leftovers.h"
#include "store/spool/reserved_sequences.h"
#include "store/spool/segment_format.h"
#include "store/spool/segment_log.h"
#include "store/spool/segment_reader.h"
#include "store/spool/segment_recovery.h"

namespace ph::spool {

class LogCursor;

// Large class: half of its functions implement the interface of the log, the others are steps of one write.
class LogImpl final : public SegmentLog {
 public:
  using Cursors = std::set<LogCursor*>;
  /// A place where a record is known to begin: about one a MiB, so that a cursor need not walk a segment from its head.
  struct Mark {
    uint64_t sequence;
    uint64_t offset;
    uint64_t events_before;
  };
  struct Segment {
    uint64_t bytes = 0;   // acknowledged ones, or the file's size as recovery found it
    uint64_t base = 0;    // end_byte() before its first byte
    uint64_t begins = 0;  // as in its header; 0: not read yet
    std::vector<Mark> marks;
    void mark(const Mark& m) {
      if (m.offset >= (marks.empty() ? kRecordsOffset : marks.back().offset) + SegmentReader::kReadSize)
        marks.push_back(m);
    }
  };
  using Segments = std::map<uint64_t, Segment>;  // by first sequence

  LogImpl(SegmentLogOptions options, port::Files& files, port::KeyedStore& store, Recovered recovered);
  /// Commits a filler for the sequences that the previous run has reserved.
  Result<> skip_reserved();

  // commit::Participant
  void begin(port::WriteBatch& entries) override;
  commit::Growth growth() const override;
  Result<> flush() override;
  void add_flushed(port::WriteBatch& entries) override;
  bool may_finish_unsynced(port::WriteBatch& entries) override { return reserved_.covers(group_->end.end, entries); }
  void finished(const Result<>& outcome) override;
  bool show_pending() override;
  void hide_pending() override { tail_.hide(); }

  // SegmentLog
  uint64_t append(Slice block, uint64_t events, WallTime accepted_at) override;
  void release_sequences(port::WriteBatch& entries) override;
  LogTail& tail() override { return tail_; }
  uint64_t pending_bytes() const override { return tail_.pending_bytes(); }
  uint64_t durable_end() const override { return end_.end; }
  uint64_t first_sequence() const override { return floor_; }
  uint64_t durable_events() const override { return end_.events; }
  uint64_t epoch() const override { return end_.epoch; }
  const std::string& name() const override { return options_.name; }
  std::shared_ptr<void> watch(std::function<void()> grown) override { return watchers_.add(std::move(grown)); }
  std::unique_ptr<Cursor> read_from(uint64_t sequence, std::optional<uint64_t> events_before,
                                    std::optional<Place> end) override;
  void release_below(uint64_t sequence) override;
  void release_range(uint64_t first, uint64_t last) override;
  SpoolStats stats() const override;
  uint64_t bytes_from(uint64_t sequence) const override;
  uint64_t bytes_in(uint64_t first, uint64_t last) const override;
  uint64_t end_byte() const override { return end_byte_; }

  // for cursors
  std::string path(uint64_t segment) const { return options_.directory + "/" + segment_name(segment); }
  /// Sequence at which a segment takes over from the one before it.
  uint64_t begins(Segments::iterator segment);
  /// Counts and alarms a damaged place, once for all cursors and restarts.
  void found(const Damage& damage);
  /// Notes that the record at `position` could not be read, and returns the error.
  std::unexpected<Error> unreadable(uint64_t segment, uint64_t position, const Error& error);
  /// Notes that everything of the segment below `position` was read.
  void readable(uint64_t segment, uint64_t position);
  /// Returns an error if the log's directory is gone, as after an unmount: then no file is missing from it.
  Result<> check_directory();
  /// Makes the next record begin a new segment.
  void seal();
  bool released(uint64_t first, uint64_t last) const override { return contains(released_, first, last); }

 private:
  friend class LogCursor;
  /// The part of a group for one segment.
  struct Part {
    uint64_t segment = 0;
    bool is_new = false;
    uint64_t begins = 0;  // of a new one, as in its header
    uint64_t offset = 0;  // where it begins to write records
    uint64_t end = 0;     // behind the last one
    std::vector<Mark> marks;
    std::vector<uint64_t> record_ends;  // the first and the last record of a batch include its head and its foot
    std::shared_ptr<port::File> file;
    std::string buffer;  // not written yet; it ends at `end`
    Result<> write_out();
  };
  struct Group {
    std::vector<Part> parts;
    DurableEnd end;                      // before the group; flush() advances it
    std::shared_ptr<port::File> active;  // active_ when it began
    Leftovers::Sizes leftovers;          // to clean up
    uint64_t segment_bytes = 0;
    bool cleaned = false;
    bool touched = false;  // flush() was called
  };

  Result<Part*> part_for(Group& group, size_t row);
  size_t encode_into(Part& part, Group& group, size_t from);
  Result<> write_group(Group& group);
  Result<> finish(Part& part);
  void free_tail();
  void retire_released();
  void retire(Segments::iterator segment);

  const SegmentLogOptions options_;
  port::Files& files_;
  port::KeyedStore& store_;
  Segments segments_;
  DurableEnd end_;
  LogTail tail_;
  bool owes_filler_ = false;  // for lost records; it precedes the next one
  ReservedSequences reserved_{options_};
  uint64_t floor_;
  uint64_t end_byte_ = 0;
  Ranges released_;  // above floor_
  struct Quarantined {
    uint64_t records;
    uint64_t looked_after;
  } quarantined_;
  std::set<std::pair<uint64_t, uint64_t>> damage_;  // segment, offset
  struct ReadError {
    uint64_t position;
    std::string text;
  };
  std::map<uint64_t, ReadError> unreadable_;  // by segment
  const port::FileStat directory_;            // of options_.directory, as it was opened
  bool seal_ = false;                         // seal() was called while a group was being written
  bool doomed_ = false;  // begin() was called again before finished(): that second group fails with the first one
  std::unique_ptr<Group> group_;        // the disk thread's between begin() and finished()
  std::shared_ptr<port::File> active_;  // file of end_.segment, while it may be appended to
  Leftovers leftovers_;
  Watchers<> watchers_;
  const std::shared_ptr<Cursors> cursors_ = std::make_shared<Cursors>();  // shared with them: some outlive the log
};

class LogCursor final : public SegmentLog::Cursor {
 public:
  LogCursor(LogImpl& log, uint64_t position, std::optional<uint64_t> events_before,
            std::optional<SegmentLog::Place> end)
      : log_(log),
        end_(end),
        all_(log.cursors_),
        position_(position),
        events_(events_before.value_or(0)),
        events_given_(events_before.has_value()) {
    all_->insert(this);
  }
  ~LogCursor() override { all_->erase(this); }
  LogCursor(const LogCursor&) = delete;
  LogCursor& operator=(const LogCursor&) = delete;
  /// Closes the descriptor of a deleted segment without records from `end` on. Otherwise its bytes would stay on a disk
  /// that may be full.
  void let_go(uint64_t segment, uint64_t end);
  Result<std::optional<Record>> next(SegmentLog::Reach reach) override;
  std::optional<SegmentLog::Place> pass_unreadable() override;
  uint64_t position() const override { return held_ ? held_->first : position_; }

 private:
  struct Damaged {
    uint64_t segment = 0;
    uint64_t offset = 0;
    uint64_t bytes = 0;
    std::string reason;
  };
  SegmentLog::Place end() const;
  Result<std::optional<Record>> read_next();
  std::optional<Record> read_tail(SegmentLog::Reach reach);
  Result<bool> ensure_open();
  Result<> open_at(LogImpl::Segments::iterator segment);
  bool leave_segment(std::string reason);
  std::optional<Record> take(const SegmentReader::Item& item);
  Record gap(uint64_t until, uint64_t events_after, WallTime accepted_at, uint64_t end_offset);
  uint64_t byte_at(uint64_t offset) const;

  LogImpl& log_;
  const std::optional<SegmentLog::Place> end_;
  const std::shared_ptr<LogImpl::Cursors> all_;
  uint64_t position_;
  uint64_t events_;  // before position_
  bool events_given_;
  uint64_t segment_ = 0;         // being read; 0: none yet
  uint64_t base_ = 0;            // its Segment::base
  uint64_t bound_ = UINT64_MAX;  // records from here on are in a later segment
  std::unique_ptr<port::File> file_;
  std::optional<SegmentReader> reader_;
  std::optional<Record> held_;     // a gap for which on_damaged has failed
  std::optional<Damaged> damage_;  // found, its loss not known yet
  WallTime last_accepted_{};
  uint64_t unreadable_ = 0;  // segment with the latest read error
};

}  // namespace ph::spool
