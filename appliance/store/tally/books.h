// Books: the counts of a node by flow, from which it makes tallies (core/tally/docs/README.md). Each book has one
// writer, which stores it in the same batch as the cursor or the events that it counts. So the counts are exact after a
// crash, and cost no sync. Event plane's loop.
//
// Store entry v/c/<u8 kind><sized queue><sized target><flow>:
//   u8 version 1; varint since, changed and newest (ms); then for each count that is not 0: u8 index, varint value
// Store entry v/full: empty; exists once a flow was forgotten
#pragma once

#include <array>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "base/ids.h"
#include "core/tally/tally.h"
#include "port/keyed_store.h"
#include "port/loop.h"
#include "store/commit/committer.h"

namespace ph::tally {

/// The values are stored. The first ones are the kOwnPolicies of kPolicies.
enum class Count : uint8_t {
  filter,
  spool_full,
  too_old,
  expired,
  dead_letter,
  drop_queued,
  sent,
  lost,     // left a spool without an outcome, as a damaged record does
  skipped,  // in a log, but not for this target; modulo 2^64, so negative for records of an older release
  taken,
  stored,  // of the arrivals that were taken: for a target of this node
  duplicate,
  adopted,
  vanished_bytes,  // of source files, before they were read
  discarded,       // of the sent events: by their target
  count_,
};

class Book;
class Books;
struct FlowEntries;

/// The counts of one flow in one book.
struct Entry {
  Book* book = nullptr;
  FlowEntries* flow = nullptr;
  std::array<uint64_t, static_cast<size_t>(Count::count_)> counts{};
  uint64_t since_ms = 0;
  uint64_t changed_ms = 0;
  uint64_t newest_ms = 0;  // when the origin accepted the latest event
  // Not stored:
  std::vector<Head> heads;    // the latest one last
  uint64_t duplicate_ms = 0;  // as `newest_ms`, for the duplicates since the start
  uint64_t in_flight = 0;     // of source files
  uint64_t unread_bytes = 0;
  uint64_t line_bytes = 0;  // mean size of the latest lines
  bool dirty = false;

  uint64_t operator[](Count count) const { return counts[static_cast<size_t>(count)]; }
  /// Returns the events that no longer wait in a spool.
  uint64_t done() const;
  uint64_t newest_duplicate_ms() const { return duplicate_ms > 0 ? duplicate_ms : newest_ms; }
  void add(Count count, uint64_t events);
  void set_head(StreamId stream, uint64_t end);
};

struct FlowEntries {
  Flow flow;
  std::vector<Entry*> entries;
  bool changed = false;
};

class Book {
 public:
  enum class Kind : char { arrivals = 'r', log = 'l', spool = 's', retries = 't', files = 'f' };
  /// Returns true when the events that a source had at one moment have left it for good.
  using Barrier = std::function<bool()>;
  /// Set by an open source of events.
  struct Source {
    std::function<Barrier(bool received)> barrier;  // for received watermarks, or else for own ones
    std::function<void()> refresh;                  // of files: sets `in_flight` and `unread_bytes`
    std::function<uint64_t()> queued;               // of a spool: the events of all flows
    std::function<bool()> parks;                    // of a spool: it has parked queues
    const Book* log = nullptr;                      // of a spool
    bool orphaned = false;                          // of a spool: its events wait until an operator gives them a route
    bool removed = false;  // of a spool whose route is gone; `log` then has only the drops of its filters
    bool exact = true;     // false while the log has waiting events that its book does not explain
  };

  Book(Books& books, Kind kind, std::string queue, std::string target, std::string prefix);
  Kind kind() const { return kind_; }
  const std::string& queue() const { return queue_; }
  const std::string& target() const { return target_; }
  const std::map<Flow, Entry, std::less<>>& entries() const { return entries_; }
  const Entry* find(ByteView flow) const;
  /// Returns null if there is no room for a new flow. An entry lives as long as the books.
  Entry* entry(ByteView origin, ByteView category);
  /// Does nothing if there is no room for a new flow.
  void count_discarded(const NodeId& origin, ByteView category, uint64_t events) {
    if (Entry* const of_flow = entry(origin.bytes(), category)) of_flow->add(Count::discarded, events);
  }
  /// Returns the sum of one count over all flows.
  uint64_t total(Count count) const { return total_[count]; }
  uint64_t total_done() const { return total_.done(); }
  /// Reports a change of a member that is not stored.
  void touch(const Entry& entry);

  /// Adds the changed entries to a batch. Call not_written() if it fails and is not repeated.
  void stage(port::WriteBatch& batch);
  void not_written();

  Source source;
  bool has_letters = false;  // the route has dead letters on disk

 private:
  friend struct Entry;
  friend class Books;
  Books& books_;
  const Kind kind_;
  const std::string queue_;
  const std::string target_;
  const std::string prefix_;
  std::map<Flow, Entry, std::less<>> entries_;
  Entry* last_ = nullptr;  // most blocks have the flow of the block before
  Entry total_;
  std::vector<Entry*> dirty_;
};

class Books final : public commit::Participant {
 public:
  /// Further flows are not counted. A start then forgets the flows that have been quiet for the longest time.
  static constexpr size_t kFlowsMax = 65'536;
  static constexpr size_t kFlowsOfOriginMax = 16'384;

  Books(NodeId self, port::Loop& loop, commit::Committer& committer);
  /// Call it first. Errors: of the store.
  Result<> load(port::KeyedStore& store);
  ByteView self() const { return self_.bytes(); }
  uint64_t now_ms() const;

  Book& book(Book::Kind kind, const std::string& queue = {}, const std::string& target = {});
  const std::map<std::string, Book>& all() const { return books_; }
  const std::map<Flow, FlowEntries, std::less<>>& flows() const { return flows_; }
  /// Counts events in the next group commit, and takes that back if the group fails.
  void add_to_group(Entry& entry, Count count, uint64_t events);
  /// Makes the entry of a flow in a book, and stores it without counts in the next group commit. Its counts may not be
  /// stored by that group, because they belong to the batch of the book's own writer.
  void introduce(Book& book, const Flow& flow);
  /// Returns the flows that have changed since the last call.
  std::vector<Flow> take_changed();
  uint64_t failed_groups() const { return failed_groups_; }
  /// Returns the number of times since the start that a flow had no room.
  uint64_t refused() const { return refused_; }
  /// Returns true if a flow that is new here may have had events before.
  bool has_forgotten() const { return has_forgotten_; }

  // commit::Participant
  void begin(port::WriteBatch& entries) override;
  Result<> flush() override { return {}; }
  bool may_finish_unsynced(port::WriteBatch&) override { return true; }
  void finished(const Result<>& outcome) override;

 private:
  friend class Book;
  struct Addition {
    Entry* entry;
    Count count;
    uint64_t events;
  };
  FlowEntries* admit(const Flow& flow);
  void load_entry(ByteView key, ByteView value);

  const NodeId self_;
  port::Loop& loop_;
  commit::Committer& committer_;
  std::map<std::string, Book> books_;  // by prefix
  std::map<Flow, FlowEntries, std::less<>> flows_;
  std::map<std::string, size_t> flows_of_origin_;
  std::vector<FlowEntries*> changed_;
  std::vector<Addition> additions_;
  port::WriteBatch introductions_;
  std::deque<std::vector<Addition>> groups_;  // a failed group takes the next one with it
  uint64_t failed_groups_ = 0;
  uint64_t refused_ = 0;
  bool has_forgotten_ = false;
};

}  // namespace ph::tally
