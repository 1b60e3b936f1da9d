// HeldEntries: the entries of a LevelStore that are in its journal and in memory, but not in LevelDB
// (docs/store_journal.md). Most of them are removed or replaced here, and are never written a second time.
//   transient  keys of port::kTransientKeys, until they are removed or old
//   unsynced   the other entries of unsynced batches, which may depend on transient ones. LevelDB's log can reach the
//              disk before the journal, so it gets them only after the journal's sync
//
// Threads: one writer at a time; all threads may call find() and copy().
#pragma once

#include <functional>
#include <map>
#include <mutex>
#include <optional>
#include <string>

#include "port/keyed_store.h"

namespace ph::io {

class HeldEntries {
 public:
  using Value = std::optional<std::string>;  // nullopt: removed
  using Map = std::map<std::string, Value, std::less<>>;

  /// Returns true if the batch must pass add(), and must not go straight to LevelDB.
  bool concerns(const port::WriteBatch& batch) const;
  /// Holds the entries of a batch. Returns those that LevelDB gets now; call applied() when it has them.
  port::WriteBatch add(const port::WriteBatch& batch, bool synced);
  void applied();
  /// Makes the transient entries that were already here at the previous call part of the next synced batch. Returns
  /// true if there are any.
  bool age();
  bool empty() const { return unsynced_.empty() && young_.empty() && old_.empty(); }
  port::WriteBatch all() const;
  void clear();

  /// Returns nullopt if LevelDB has the state of the key.
  std::optional<Value> find(ByteView key) const;
  /// Returns the entries with `prefix` from `from` on. They do not change while `meanwhile` takes a view of LevelDB.
  Map copy(ByteView prefix, ByteView from, const std::function<void()>& meanwhile) const;

 private:
  mutable std::mutex mutex_;
  bool behind_ = false;  // LevelDB lacks the latest batch
  Map unsynced_;
  Map young_, old_;  // transient; a key is in one of the three maps
};

}  // namespace ph::io
