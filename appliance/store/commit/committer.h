// Committer: the group commit of the event plane. All data that must be on disk before an acknowledgement goes through
// it: many batches, few syncs.
//
// A group has the requests that arrived since the previous one began. It runs in three steps:
//   on the loop        each dirty participant passes on its pending writes (begin) and adds its store entries
//   on the disk thread each participant writes and syncs its files (flush); then one synced store batch commits the
//                      entries of all participants and requests
//   on the loop        finished() of each participant, then the callbacks of the requests, in order
// With DeferredSyncs, small appends need no sync of their files, and the requests decide when the store is synced
// (Sync, Sharing; docs/commits.md of this floor). A power cut removes whole unsynced groups, the last ones first. A
// group succeeds or fails as a whole. A failed group also fails the requests that arrived while it was written, because
// later entries depend on earlier ones (the ranges of a stream, a cursor). No event of a failed group was acknowledged;
// files are reverted to their stored state. A group that would use the reserve of a disk fails before it writes a byte
// (disk_reserve.h). Entries alone do not count, because moving cursors is the way in which a full disk becomes empty.
// A failed write of the store is different: the batch may be durable nevertheless, because the store reads its log
// again. It is therefore repeated every kStoreRetry until it succeeds. Until then no request is acknowledged, which is
// the back-pressure.
//
// Threads: call all members on the loop; only flush() runs on the disk thread. At most one group is in flight.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "base/histogram.h"
#include "base/result.h"
#include "port/keyed_store.h"
#include "port/loop.h"
#include "store/commit/copy_barrier.h"
#include "store/commit/disk_reserve.h"
#include "store/commit/sync_budget.h"

namespace ph::commit {

class DeferredSyncs;

/// The deadline of a request. A group has the earliest one of its requests.
enum class Sync : uint8_t {
  awaited,  // a client or peer waits: the group begins at once, and is synced before `done`
  soon,     // synced before `done`, but the group may wait some milliseconds for an awaited request
  later,    // no acknowledgement depends on it. At `done` it survives the process; the sync follows within a second
};

/// The terms of a request whose sender is not held up if the acknowledgement waits for a sync that others share.
struct Sharing {
  Duration wait_max = Duration::max();  // the sender's own limit, besides that of the budget
  bool batches = false;                 // the write may wait for company, too, for some milliseconds
  bool shows = true;                    // readers may see the writes before they are written
  size_t events = 1;                    // that wait with this request
  port::Task readable{};                // runs if readers can see the writes, and `done` has to wait for a later sync
};

/// Bytes that a flush() will add to a file system.
struct Growth {
  DiskReserve* reserve = nullptr;
  uint64_t bytes = 0;
};

class Participant {
 public:
  virtual ~Participant() = default;
  /// Loop: passes pending writes to flush(), and adds the store entries that make them valid.
  virtual void begin(port::WriteBatch& entries) = 0;
  /// Loop, right after begin(): returns the bytes that accepting the pending events adds. If they would use the
  /// reserve, the group fails before anything is written. Maintenance and deletions do not count.
  virtual Growth growth() const { return {}; }
  /// Disk thread: writes and syncs the data of begin(). After a failure no part of it may count as written.
  virtual Result<> flush() = 0;
  /// Disk thread, after a successful flush(): adds entries that need the result, such as the inode of a new file.
  virtual void add_flushed(port::WriteBatch& entries) { (void)entries; }
  /// Disk thread, after add_flushed(), if no request needs the sync: returns true if finished() may precede it. The
  /// group can no longer fail, and a result of false makes it synced.
  virtual bool may_finish_unsynced(port::WriteBatch& /*entries*/) { return false; }
  /// Loop: the group is durable, or has failed and must be reverted. If another participant failed, flush() may not
  /// have been called.
  virtual void finished(const Result<>& outcome) = 0;
  /// Loop: lets readers see the pending writes before they are written. Returns true if nobody then waits for the
  /// write. Each request calls either this or hide_pending().
  virtual bool show_pending() { return false; }
  /// Loop: no reader may see the pending writes before finished(), nor later ones.
  virtual void hide_pending() {}

  /// Loop: returns true while a group is written or will be written with this participant. Do not destroy the
  /// participant until then, unless the loop has ended.
  bool committing() const { return groups_ > 0; }

 protected:
  /// Returns null before the first group, and if the committer has none.
  DeferredSyncs* deferred_syncs() const { return deferred_; }

 private:
  friend class Committer;
  DeferredSyncs* deferred_ = nullptr;
  size_t groups_ = 0;
};

class Committer {
 public:
  static constexpr Duration kStoreRetry = std::chrono::seconds(1);
  static constexpr Duration kUnsyncedMax = std::chrono::seconds(1);
  static constexpr Duration kUnwrittenMax = std::chrono::milliseconds(100);
  /// `store_reserve` belongs to the file system of the store; entries that are written together with growth count for
  /// it. Unless `deferred` is enabled, each request counts as Sync::awaited.
  Committer(port::Loop& loop, port::DiskQueue& disk, port::KeyedStore& store, DiskReserve* store_reserve = nullptr,
            DeferredSyncs* deferred = nullptr);
  ~Committer();

  /// Marks `participant` as having pending writes. Repeated calls within a group have no effect.
  void touch(Participant& participant);
  /// Removes a participant that no group contains yet, because it is destroyed. Its pending writes are lost.
  void forget(Participant& participant);
  /// Requests a commit of `entries` together with the pending writes of `needs`. `done` gets the result.
  void request(std::vector<Participant*> needs, port::WriteBatch entries,
               std::move_only_function<void(const Result<>&)> done, Sync sync = Sync::awaited);
  /// Does the same as request() with Sync::awaited. But while the disk is synced more often than the budget permits,
  /// the writes are shown to their readers, or else written, and `done` waits for the next sync.
  void request_shared(std::vector<Participant*> needs, port::WriteBatch entries,
                      std::move_only_function<void(const Result<>&)> done, Sharing sharing);
  /// Does the same as request() with Sync::later. If the writes can be shown to their readers, they wait kUnwrittenMax
  /// for company.
  void request_shown(std::vector<Participant*> needs, port::WriteBatch entries,
                     std::move_only_function<void(const Result<>&)> done);
  /// Sets the budget: one sync in this time, which is also the longest wait for it. Zero, the default: nothing waits.
  void set_sync_interval(Duration interval) { budget_.set_interval(interval); }
  /// Requests a commit of `entries` that depend on no file and no other entry. They are written even if the rest of
  /// their group fails. `done` runs when they are durable, in the order of the requests.
  void request_alone(port::WriteBatch entries, std::move_only_function<void()> done, Sync sync = Sync::awaited);
  /// Does the same, but `done` may wait for a shared sync, as with request_shared().
  void request_alone_shared(port::WriteBatch entries, port::Task done);
  /// Runs `done` when the writes that the store has now are durable. They share the next sync, within kUnsyncedMax.
  void after_next_sync(port::Task done);
  /// Runs `task` when the requests that now wait for a shared sync have their answers. It neither causes nor hastens a
  /// sync. The task runs at once if none waits, or if a sender has had no time to share a sync within the last second:
  /// that sender may be waiting for the task, too, as one with ack = "far" does for a cursor.
  void after_sharers(port::Task task);
  /// Begins the next sync now, if writes wait for it.
  void hurry();
  /// Runs `done` when all that a reader can have seen is durable: at once, or after a sync that begins now. It does not
  /// wait for a disk that fails.
  void when_synced(port::Task done);
  /// Returns the barrier that the acknowledgement of a durable event has to pass.
  CopyBarrier& copies() { return copies_; }
  /// Returns true while a group is written, or waits for further requests or for a shared sync.
  bool busy() const { return busy_ || linger_->pending() || !sharers_.requests.empty(); }
  uint64_t groups() const { return groups_; }
  uint64_t store_failures() const { return failures_.of_store; }
  /// Returns how long groups took, from their begin until they were durable or failed.
  const DurationHistogram& durations() const { return durations_; }
  /// Returns the reason why the last group failed, or still waits for its store write; nullopt after a success.
  const std::optional<Error>& trouble() const { return failures_.trouble; }

 private:
  struct Request {
    std::vector<Participant*> needs{};
    port::WriteBatch entries;
    std::move_only_function<void(const Result<>&)> done;
    bool alone = false;
    Sync sync = Sync::awaited;
    std::optional<Instant> shares_until{};  // set by request_shared(), unless the sync is free
    port::Task readable{};
    size_t events = 1;       // Sharing::events
    bool shown = false;      // readers do not wait for its write
    bool needs_disk = true;  // false: it is alone and empty, and no earlier one waits for a shared sync
  };
  struct Group;
  Duration shared_wait(size_t events) const;
  bool show(const std::vector<Participant*>& needs, bool permitted);
  void add(Request request, Instant start_by);
  void report_shown();
  void schedule();
  void choose_sync(Group& group);
  void sync_by(Instant deadline);
  void note_written(const Group& group);
  void report(Group& group);
  void hold(Request request);
  void launch();
  void complete(std::shared_ptr<Group> group);
  std::shared_ptr<Group> gather();

  port::Loop& loop_;
  port::DiskQueue& disk_;
  port::KeyedStore& store_;
  DiskReserve* store_reserve_;
  DeferredSyncs* deferred_;
  CopyBarrier copies_;
  std::vector<Participant*> dirty_;
  std::vector<Request> requests_;
  bool busy_ = false;
  bool scheduled_ = false;
  /// The group that gathers requests_.
  struct NextGroup {
    Instant start_by = Instant::max();  // the earliest wish of a request
    bool spaced = false;                // one wishes `linger_until_`
    std::optional<Instant> since;       // the first request that is shown
    size_t events = 0;
    size_t riders = 0;    // requests of request_alone() that wait for it
    size_t reported = 0;  // leading requests that report_shown() has passed
    bool has_sharers = false;
  } next_;
  Instant linger_until_{};
  std::unique_ptr<port::Timer> linger_;
  /// The sync that unsynced writes wait for.
  struct NextSync {
    bool owed = false;
    bool due = false;
    bool skipped = false;  // by the group that is being written
    Instant previous{};
    std::vector<port::Task> tasks;
    std::unique_ptr<port::Timer> timer;
  } next_sync_;
  /// The requests of request_shared() that are written, and wait for that sync.
  struct Sharers {
    std::vector<Request> requests;
    std::vector<port::Task> followers;  // of after_sharers()
    size_t alone = 0;   // those of request_alone_shared() that are unanswered, whether they are written or not
    size_t events = 0;  // of `requests`
    Instant deadline{};
    Instant hurried_until{};  // for after_sharers()
    std::unique_ptr<port::Timer> timer;
  } sharers_;
  SyncBudget budget_;
  uint64_t groups_ = 0;
  Instant launched_at_{};
  DurationHistogram durations_;
  struct Failures {
    std::optional<Error> trouble;
    uint64_t of_store = 0;
    Instant shows_from{};  // until then, no write is shown
    std::unique_ptr<port::Timer> retry;
  } failures_;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);  // posted tasks may run after the destructor
};

}  // namespace ph::commit
