// ParkedQueues: the LogSource of one target of a log, and one more log with its LogSource for each destination that
// refuses events. All their cursors are written in one batch. Event plane's loop; decisions: ../docs/parked_queues.md.
//
// These events are acknowledged, so each must be on disk in one of the two logs at any time, and be delivered from only
// one. If the main cursor passed a block before its copy was synced, a power cut would lose it. If the end of the queue
// were stored before that cursor, a crash would deliver it twice. A block therefore goes through these stages:
//
//   stage    begins when                          main cursor    after a crash, it comes from
//   parked   park() has it in memory              before it      the main log
//   passed   the output has settled its position  before it      the main log
//   synced   its copy is on disk                  behind it, in  the main log; the copy lies behind the stored end of
//                                                 memory only    its queue, and is cut off
//   moved    one batch has stored the new end     behind it      its queue, which only now returns it
//            of the queue and the main cursor
//
// park() takes the first row that applies. If it returns false, the block remains the task of the output.
//
//   block                                              result  effect
//   has no readable header, or is not of the main log  false   none
//   is a gap                                           (1)     none: it has nothing to deliver, and is counted already
//   needs a new queue, but kQueuesMax exist (2)        false   logged once
//   needs a new queue, but the reserve is half gone    false   none
//   is parked already, and not yet synced              true    none
//   any other                                          true    it is parked; its queue is created if necessary
//
//   (1) true if its destination has a queue   (2) except for the destination "#", which takes all further MQTT topics
#pragma once

#include <algorithm>
#include <deque>
#include <list>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <tuple>
#include <vector>

#include "store/spool/log_source.h"
#include "store/spool/parked_logs.h"

namespace ph::spool {

struct ParkingContext {
  SegmentLog& log;
  LogRetention& retention;
  port::Loop& loop;
  port::DiskQueue& disk;
  port::Files& files;
  port::KeyedStore& store;
  port::DeadLetters& dead_letters;
  std::string directory;  // <data_dir>/spool
  uint64_t segment_bytes = 0;
  std::function<bool()> intake_waits = [] { return false; };
  /// Runs if the copies of these records of `log` may be damaged.
  std::function<Result<>(link::Range)> on_damaged = [](link::Range) { return Result<>(); };
  commit::DiskReserve* reserve = nullptr;

  bool may_add_queue() const { return reserve == nullptr || !reserve->exhausted(); }
};

class ParkedQueues {
 public:
  static constexpr size_t kQueuesMax = 256;
  static constexpr uint64_t kPendingBytesMax = uint64_t{16} << 20;  // then the main stream pauses
  static constexpr size_t kHoldsMax = 4096;                         // shared by the queues; then the last one grows

  /// Records of the main log whose far acknowledgement waits until the queue has delivered all positions below `end`.
  struct Hold {
    uint64_t end;
    link::Range records;
    bool awaited = false;  // by somebody with ack = "far"
  };
  struct Queue {
    std::string name;
    StreamId stream;  // until `source` exists
    ParkedEntry entry;
    std::shared_ptr<SegmentLog> log;  // null before the first copy
    std::shared_ptr<LogRetention> retention;
    std::unique_ptr<LogSource> source;
    std::deque<Hold> holds;
    std::set<uint64_t> subjects;  // of the events that this run has parked: subject_of()
    uint64_t end = 0;             // of the synced records, whose commit may still be open
    uint64_t pending_bytes = 0;   // parked, and not readable yet
    uint64_t copied_bytes = 0;    // of those, synced in the present copy
    bool paused = false;
    bool changed = false;  // since the last batch
    bool closing = false;
    mutable std::optional<port::TargetCounters> cached;

    const port::TargetCounters& counters() const;
    bool empty() const {
      return pending_bytes == 0 && (!source || (source->settled() == end && counters().queued == 0));
    }
    /// Returns true if it would also be empty after a crash: a log is released when its cursor is durable.
    bool drained() const { return empty() && (!source || retention->needed_from() >= end); }
    bool awaited() const { return std::ranges::any_of(holds, &Hold::awaited); }
    StreamId id() const { return source ? source->stream_id() : stream; }
    /// Pauses the queue, which continues at `from`.
    void take_back(uint64_t from);
    /// Adds its state to a write of the main source.
    LogSourceOptions::Written stage(port::WriteBatch& batch);
  };

  ParkedQueues(LogSourceOptions options, ParkingContext context);
  /// Call it first. May sync. Errors: of the store, file.*, spool.*.
  Result<> load();

  const ParkingContext& context() const { return context_; }
  LogSource& main() const { return *main_; }
  void wake_output() { main_->signals().wake(); }
  void count_duplicates(uint64_t events) { main_->queue().count_duplicates(events); }
  void count_discarded(const NodeId& origin, const std::string& category, uint64_t events);
  std::list<Queue>& all() { return queues_; }
  const std::list<Queue>& all() const { return queues_; }
  /// Both return null if there is no such queue.
  Queue* of_stream(StreamId stream);
  Queue* of_destination(const std::string& destination) const;

  /// Returns true if a queue has events of this category, or for MQTT of this topic. Lines have no topic.
  bool has_events_like(ByteView category, ByteView topic) const;
  uint64_t bytes() const;

  /// Returns true if all positions of a source below `end` are settled, late ranges included.
  static bool settled_below(LogSource& source, uint64_t end);

  bool park(StreamId stream, link::Range at, const Slice& block, const std::string& destination);
  /// Takes the output's progress in a stream of the main log; 0: unchanged. It stops before blocks without a copy.
  void advance_main(StreamId stream, uint64_t settled, uint64_t far);
  void far_ahead_main(StreamId stream, uint64_t first, uint64_t last);
  /// Gives the far acknowledgements for the events that the queue has delivered.
  void release_holds(Queue& queue);
  /// `durable` runs when the progress so far is on disk. With `last`, it also runs after a failure.
  void persist(port::Task durable, bool last);
  /// Runs the task when the present state of all cursors is on disk. A failed write is repeated.
  void when_durable(port::Task task);
  /// Returns true if the main stream must pause, for lack of memory or disk space for further copies.
  bool congested() const { return pending_bytes_ >= kPendingBytesMax || (disk_short_ && !by_destination_.empty()); }
  /// Returns true while another object must not open the logs.
  bool writing() const { return jobs_ > 0 || !ends_.empty(); }
  port::TargetCounters counters() const;

 private:
  struct Pending {
    Queue* queue;
    link::Range at;
    Slice block;
    uint64_t events;
    WallTime accepted_at;
    uint64_t sequence = 0;  // in the queue
  };
  using PendingBlocks = std::map<std::tuple<StreamId, uint64_t, uint64_t>, Pending>;  // position here, at the origin
  struct Progress {
    uint64_t settled = 0;
    uint64_t far = 0;
  };
  SegmentLogOptions log_options(Queue& queue) const;
  Result<> open_source(Queue& queue);
  Queue* add(const std::string& destination);
  void run(std::function<Result<>()> job, std::function<void(const Result<>&)> done);
  void move_main(StreamId stream, Progress to);
  void report_holds();
  void begin_copy();
  void end();
  void continue_copy();
  void copy_failed(const Error& error);
  void commit_copy();
  LogSourceOptions::Written stage(port::WriteBatch& batch);
  uint64_t sum(uint64_t port::TargetCounters::* counter) const;
  void drop_oldest();
  void tick();
  void close(Queue& queue);

  const LogSourceOptions options_;
  const ParkingContext context_;
  std::list<Queue> queues_;
  std::map<std::string, Queue*> by_destination_;
  std::unique_ptr<LogSource> main_;
  PendingBlocks pending_;
  uint64_t pending_bytes_ = 0;
  std::map<StreamId, Progress> reported_;                             // while blocks are pending
  std::map<std::string, std::vector<PendingBlocks::iterator>> copy_;  // the blocks of the present copy, by log
  bool copying_ = false;
  port::WriteBatch synced_ends_;  // of the present copy
  port::WriteBatch ends_;         // the same, from the move of the main cursor until both are durable
  std::vector<port::Task> after_copy_, after_next_copy_;
  port::Task stopped_;
  bool ended_ = false;
  size_t jobs_ = 0;
  bool disk_short_ = false;
  bool limit_logged_ = false;
  std::unique_ptr<port::Timer> copy_timer_, tick_timer_;
  std::shared_ptr<void> watch_;
  std::shared_ptr<void> token_ = std::make_shared<bool>();
};

}  // namespace ph::spool
