// Copy: all rows of the regular tables in memory, and their image in the node's store. Owned by the TableStore.
//
// On a single node a change reaches the disk first and memory second. In a cluster the order is reversed: the change is
// already durable in the engine, and a full disk must not keep a revoked right valid. The image is always the state
// after a whole revision.
#pragma once

#include <deque>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "base/watchers.h"
#include "store/table/table_store.h"

namespace ph::table {

/// Returns the key of the row that exists only in this history. A condition on it keeps a delayed transaction out of a
/// later history, whose revisions may have the same numbers.
inline std::string fence_key(ByteView history) {
  return "!fence/" + std::string(history);
}

class Copy {
 public:
  Copy(port::Loop& loop, port::DiskQueue& disk, port::KeyedStore& store, Counters& counters)
      : loop_(loop), disk_(disk), store_(store), counters_(counters), retry_(loop.make_timer()) {}
  Result<> load();

  const Rows& rows() const { return rows_; }
  const Row* find(ByteView key) const;
  uint64_t revision_of(ByteView key) const;
  RowRange scan(ByteView prefix) const;
  ByteView history() const;
  /// Returns 0 if the rows are not the state of any revision, so that they need a snapshot.
  uint64_t revision() const { return revision_; }
  bool shared() const { return shared_; }
  uint64_t bytes() const { return bytes_; }
  uint64_t digest() const { return digest_; }
  Watchers<const Keys&>& watchers() { return watchers_; }

  /// Commits a transaction of a single node. `plan` runs when all earlier ones have ended.
  void commit(Plan plan, Done done);
  /// Runs `done` when all earlier commits have ended and the image is written.
  void flush(Done done);
  /// Applies revisions of the engine. Requires ascending numbers above revision().
  void apply(const std::vector<port::TableRevision>& revisions);
  /// Replaces all rows by a snapshot of the engine. Only differences reach the disk and the watchers.
  void replace(Rows rows, uint64_t revision);
  /// Makes this the copy of a single node.
  void unshare();

 private:
  struct Job {
    Plan plan;
    Done done;
  };
  void set(const std::string& key, std::optional<Row> row);
  void apply_changes(const std::vector<port::TableChange>& changes, Keys& keys);
  void notify(Keys keys);
  void save_and_notify(Keys keys);
  void schedule();
  void write_next();
  Result<Transaction> decide(Plan& plan) const;
  port::WriteBatch image_of(const std::set<std::string>& keys) const;

  port::Loop& loop_;
  port::DiskQueue& disk_;
  port::KeyedStore& store_;
  Counters& counters_;
  Rows rows_;
  uint64_t revision_ = 1;
  uint64_t bytes_ = 0;
  uint64_t digest_ = 0;
  bool shared_ = false;
  Watchers<const Keys&> watchers_;
  std::set<std::string> unsaved_;  // keys whose image differs from memory
  std::deque<Job> jobs_;
  bool writing_ = false;  // write_next() is posted, or its batch is on the disk thread
  std::unique_ptr<port::Timer> retry_;
  std::shared_ptr<void> alive_ = std::make_shared<bool>();
};

}  // namespace ph::table
