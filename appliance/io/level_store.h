// LevelStore: port::KeyedStore with LevelDB. Only for small state (cursors, ranges, sizes, counters), so its caches are
// small.
//
// A batch is durable when it is in posthouse's own synced journal (store_journal.h). LevelDB gets it unsynced, and is
// updated from the journal when it is opened. Batches that LevelDB's log loses in a power failure, or because of damage
// that LevelDB mistakes for one, are thereby restored; docs/store_journal.md lists the covered cases. Other damage is
// never skipped: paranoid checks are on, every read verifies its checksum, and a store that is damaged, or older than
// its journal, does not open ("store.damaged" with the path).
//
// LevelDB gets some entries later or never (held_entries.h).
//
// After a failed write the log may end in half a record, and later records could not be read. The store therefore
// closes for writing after the first failure, and the next write opens it again when the disk has space. Reads continue
// meanwhile.
//
// Key "!/commit": u64 LE, the number of the last batch. Hidden from scan().
//
// All threads may use it. Only write() waits for the disk (synced, or while LevelDB compacts).
#pragma once

#include <atomic>
#include <memory>
#include <mutex>
#include <shared_mutex>
#include <string>
#include <utility>
#include <vector>

#include "base/data_level.h"
#include "io/held_entries.h"
#include "io/store_journal.h"
#include "port/keyed_store.h"

namespace leveldb {
class Cache;
class DB;
class Status;
}  // namespace leveldb

namespace ph::io {
class LevelEnv;

namespace store_errors {
inline constexpr ErrorCode damaged{"store.damaged"};        // do not truncate, do not start empty: repair or restore
inline constexpr ErrorCode unreadable{"store.unreadable"};  // the disk fails to read it: try again
inline constexpr ErrorCode locked{"store.locked"};          // another process has it
inline constexpr ErrorCode no_space{"store.no_space"};      // nothing of the batch counts; try again
inline constexpr ErrorCode newer_version{"store.newer_version"};
inline constexpr ErrorCode failed{"store.failed"};
}  // namespace store_errors

/// Damage found since the store was opened. It was repaired, except for "store_damaged"; the disk should be checked.
struct StoreFinding {
  std::string_view code;  // "store_damaged", "store_log_damaged", "store_keys_restored", "store_journal_damaged"
  std::string detail;
};

inline std::string store_directory(const std::string& data_dir) {
  return data_dir + "/store";
}

class LevelStore final : public port::KeyedStore {
 public:
  /// Opens the store in `directory`, made (with its parent existing) when missing, and its journal in
  /// `directory`.journal. Logs of LevelDB that are set aside go to `directory`.damaged. No other user can read them.
  static Result<std::unique_ptr<LevelStore>> open(const std::string& directory);
  /// Opens the store of a data directory. A new directory gets the current data level, and one below the previous
  /// level is raised to it.
  static Result<std::unique_ptr<LevelStore>> open_in(const std::string& data_dir);
  ~LevelStore() override;

  /// Errors of both: those of data_level_marker.h.
  Result<DataLevel> data_level() const;
  Result<> set_data_level(DataLevel level);

  Result<std::optional<std::string>> get(ByteView key) override;
  Result<> scan_from(ByteView prefix, ByteView from,
                     const std::function<bool(ByteView key, ByteView value)>& visit) override;
  Result<> write(const port::WriteBatch& batch, bool synced) override;

  /// Returns the space of deleted and replaced entries to the file system, in kCompactParts steps. Takes seconds for
  /// each remaining GB. Other threads can continue, except that a store with a failed write opens again between two
  /// steps. Stops early when `stop` is set. The keys must have a number of 8 bytes, big-endian, after the prefix.
  void compact(ByteView prefix, const std::atomic<bool>& stop);
  static constexpr uint64_t kCompactParts = 64;

  std::vector<StoreFinding> findings() const;
  /// Why the last write failed; nothing once one succeeded.
  std::optional<Error> trouble() const;

 private:
  explicit LevelStore(std::string directory);
  Result<> open_whole();
  Result<> open_database();
  Result<> open_without_log(const Error& why);
  Result<> bring_up_to_date(const JournalContent& journal);
  Result<size_t> restore(const JournalContent& journal, uint64_t committed, ByteView prefix);
  Result<uint64_t> committed();
  Result<std::optional<std::string>> read(ByteView key);
  Result<> write_numbered(const port::WriteBatch& batch, bool synced);
  Result<> write_held();
  void flush_memtable();
  std::unexpected<Error> read_failed(const leveldb::Status& status);
  Result<> apply(const port::WriteBatch& batch, bool synced);
  void found(std::string_view code, std::string detail);
  Result<> reopen();
  std::pair<uint64_t, uint64_t> numbers_of(ByteView prefix);

  const std::string directory_;
  std::unique_ptr<LevelEnv> env_;
  std::unique_ptr<leveldb::Cache> cache_;
  std::mutex writing_;         // one writer at a time: nothing may follow a write that failed
  bool write_failed_ = false;  // under writing_
  StoreJournal journal_;       // under writing_
  uint64_t number_ = 0;        // of the last batch; under writing_
  HeldEntries held_;
  uint64_t held_number_ = 0;  // of the last batch that passed held_; under writing_
  struct Period {
    uint64_t began = 0;  // StoreJournal::counted()
    uint64_t applied_bytes = 0;
  } period_;                 // under writing_
  std::shared_mutex mutex_;  // shared: use of database_; exclusive: its replacement
  std::unique_ptr<leveldb::DB> database_;
  mutable std::mutex findings_mutex_;
  std::vector<StoreFinding> findings_;  // as trouble_ under findings_mutex_
  std::optional<Error> trouble_;
};

}  // namespace ph::io
