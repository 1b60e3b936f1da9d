// TableStore: the regular tables of a node (docs/README.md). Each node has one, on the event plane's loop.
//
// Reads use the node's copy and never wait. On a single node the copy is the authority, and a write is one synced
// batch. In a cluster an engine is the authority, and the copy follows it by whole revisions.
//
// A table is a prefix of keys, such as "members/". Keys that begin with '!' belong to this room. Use revisions only in
// conditions, and do not store them: they change when a node joins, after a recovery, and when a single node restarts.
//
// Each `done` runs later on the loop, never inside the call and never after the destructor. Callbacks may call all
// members.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "port/keyed_store.h"
#include "port/loop.h"
#include "store/table/table_types.h"

namespace ph::table {

class Copy;
class Follower;
class Writer;

/// Pairs of key and row, in the order of the keys.
struct RowRange {
  Rows::const_iterator first, last;
  auto begin() const { return first; }
  auto end() const { return last; }
  bool empty() const { return first == last; }
};

class TableStore {
 public:
  TableStore(port::Loop& loop, port::DiskQueue& disk, port::KeyedStore& store);
  ~TableStore();
  /// Reads the stored copy. Call it first. Errors: of the store.
  Result<> load();

  // --- reads. Pointers and ranges are valid until the caller returns to the loop or calls leave().

  /// Returns null if there is no such row.
  const Row* find(ByteView key) const;
  /// Returns the revision of a row for Transaction::expect(); 0 if there is no such row.
  uint64_t revision_of(ByteView key) const;
  RowRange scan(ByteView prefix) const;
  /// Calls `changed` after one or more whole revisions have changed rows with the prefix, until the handle is
  /// destroyed. `keys` is sorted, and includes deleted rows.
  [[nodiscard]] std::shared_ptr<void> watch(std::string prefix, std::function<void(const Keys& keys)> changed);

  // --- writes. In a cluster they end within kWriteTimeout, and concurrent ones have no order.

  /// Commits the transaction at most once. After success and after table.conflict, the copy has all revisions up to
  /// this outcome, and the watches have run. Errors: table.*, and on a single node those of the store.
  void write(Transaction transaction, Done done);
  /// Like write(), but runs `plan` later, and again after each conflict. Returns an error of `plan` only if the copy
  /// had all writes that were committed before this call.
  void update(Plan plan, Done done);
  /// Succeeds when the copy has all writes that were committed before this call. It costs one write.
  void sync(Done done) { write({}, std::move(done)); }

  // --- the cluster

  /// Returns true if the tables belong to a cluster, from the first attach() that succeeds until leave(). It is stored.
  bool shared() const;
  /// Returns true if the copy has all writes that were committed more than kCurrentFor ago; always on a single node.
  bool current() const;
  /// Returns the time since which each check has found a quorum; nullopt unless an engine is attached and current().
  std::optional<Instant> quorum_since() const;
  /// Returns the reason why the copy is not current.
  std::string trouble() const;
  /// Follows `engine` instead of the previous one. Retries until detach(). `done` may be null; it runs when the copy is
  /// current and on disk, unless the engine was detached before.
  void attach(std::unique_ptr<port::TableEngine> engine, Attach mode, port::Task done = nullptr);
  /// Drops the engine. If shared(), writes fail with table.no_quorum until the next attach().
  void detach();
  /// Drops the engine and all rows without kRecordPrefix. The node is a single node again. Errors: of the store.
  void leave(Done done);

  /// Returns the engine; null unless one is attached and current().
  port::TableEngine* engine() const;
  /// Returns the revisions after `after` for a replicant, until they have `bytes` or more. Errors: table.compacted;
  /// table.unavailable if the copy is not current or has another history.
  Result<std::vector<port::TableRevision>> revisions_after(ByteView history, uint64_t after, size_t bytes) const;
  Counters counters() const;
  /// Returns a checksum of all rows. It is equal on nodes with equal copies.
  uint64_t digest() const;

 private:
  bool single() const { return !follower_ && !shared(); }
  void submit(Plan plan, bool replan, Done done);

  port::Loop& loop_;
  Counters counters_;
  std::unique_ptr<Copy> copy_;
  std::unique_ptr<Writer> writer_;
  std::unique_ptr<Follower> follower_;
  std::vector<std::unique_ptr<Follower>> detached_;  // their callbacks may be on the stack
  std::unique_ptr<port::Timer> destroy_detached_;
  size_t writes_ = 0;
  std::shared_ptr<void> alive_ = std::make_shared<bool>();
};

/// Returns a transaction that puts or deletes a row, on the condition that the row is still as in the copy.
inline Transaction replace_row(const TableStore& tables, const std::string& key, std::optional<std::string> value) {
  return {{{key, tables.revision_of(key)}}, {{key, std::move(value)}}};
}

}  // namespace ph::table
