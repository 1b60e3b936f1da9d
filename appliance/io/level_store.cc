#include "io/level_store.h"

#include <leveldb/cache.h>
#include <leveldb/db.h>
#include <leveldb/options.h>
#include <leveldb/write_batch.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <map>

#include "base/coding.h"
#include "base/counted.h"
#include "base/log.h"
#include "io/data_level_marker.h"
#include "io/level_env.h"
#include "io/posix_files.h"
#include "io/spare_space.h"

namespace ph::io {
namespace {

constexpr size_t kWriteBufferBytes = 1024 * 1024;
// Batches that are not in a synced table are in at most two memtables, each of which is full except for its last batch.
// The journal keeps the same amount again, so that it also covers a table whose entry in the manifest is lost.
constexpr uint64_t kTabledAfter = 8 * kWriteBufferBytes;
// That needs batches that fill memtables, which held entries do not. So each period of this many bytes in the journal
// fills a memtable, or ends with a flush of it. A transient entry goes to LevelDB at the end of its second period.
constexpr uint64_t kPeriodBytes = 2 * kWriteBufferBytes;
constexpr uint64_t kMarkerBytes = uint64_t{3} * 4096;  // the blocks of a new marker
constexpr size_t kFindingsMax = 8;
constexpr std::string_view kCommitKey = "!/commit";
constexpr size_t kCacheBytes = 1024 * 1024;
constexpr int kOpenFilesMax = 74;  // LevelDB keeps ten for itself
constexpr uint64_t kRoomToReopen =
    6ULL * 1024 * 1024;  // recovery writes a new manifest and the content of the log: some write buffers
static_assert(kRoomToReopen < kSpareSpaceBytes);

leveldb::Slice slice(ByteView bytes) {
  return {bytes.data(), bytes.size()};
}
ByteView view(const leveldb::Slice& bytes) {
  return {bytes.data(), bytes.size()};
}

Error store_error(const std::string& directory, const leveldb::Status& status) {
  std::string text = status.ToString();
  if (status.IsCorruption() || status.IsInvalidArgument())
    return Error{store_errors::damaged, directory + ": " + text, 0};
  // LevelDB reports the kernel's reasons as text only.
  if (text.find("/LOCK: ") != text.npos)
    return Error{store_errors::locked, directory + ": another posthouse uses this data_dir", 0};
  if (text.find("No space left") != text.npos || text.find("quota exceeded") != text.npos)
    return Error{store_errors::no_space, directory + ": " + text, 0};
  const bool disk_fails = text.find(std::strerror(EIO)) != text.npos;
  return Error{store_errors::failed, directory + ": " + text, disk_fails ? EIO : 0};
}

std::unexpected<Error> journal_error(const std::string& directory, const Error& error) {
  ErrorCode code = error.code == port::file_errors::no_space ? store_errors::no_space : store_errors::failed;
  return fail(code, directory + ".journal: " + error.detail, error.os_error);
}

leveldb::ReadOptions verified(bool keep_blocks) {
  leveldb::ReadOptions options;
  options.verify_checksums = true;
  options.fill_cache = keep_blocks;
  return options;
}

/// Files of a store without the file CURRENT that names its state: LevelDB would begin anew over them.
Result<> check_not_beheaded(const std::string& directory) {
  PosixFiles files;
  auto entries = files.list(directory);
  if (!entries) {
    if (entries.error().code == port::file_errors::not_found) return {};
    return fail(store_errors::failed, entries.error().detail, entries.error().os_error);
  }
  PH_ASSIGN(const std::string path, leveldb_path(directory + "/CURRENT"));
  const std::string current = path.substr(directory.size() + 1);
  bool data = false;
  for (const auto& entry : *entries) {
    if (entry.name == current) return {};
    data |= entry.name.starts_with("MANIFEST-") || entry.name.ends_with(".ldb") || entry.name.ends_with(".sst") ||
            entry.name.ends_with(".log");
  }
  if (data) return fail(store_errors::damaged, directory + ": the file " + current + " is missing among its data");
  return {};
}

/// Returns true if an open store was deleted, moved or unmounted. LevelDB goes on writing to its descriptors.
bool store_is_gone(const std::string& directory) {
  const auto current = PosixFiles().stat(directory + "/CURRENT");
  return current && !*current;
}

}  // namespace

LevelStore::LevelStore(std::string directory)
    : directory_(std::move(directory)),
      env_(std::make_unique<LevelEnv>()),
      cache_(leveldb::NewLRUCache(kCacheBytes)),
      journal_(directory_ + ".journal", kTabledAfter, kWriteBufferBytes) {
  PosixFiles().keep_private(directory_);  // also files of an earlier version
}

LevelStore::~LevelStore() {
  database_.reset();
}  // before its cache

Result<std::unique_ptr<LevelStore>> LevelStore::open(const std::string& directory) {
  PH_TRY(check_not_beheaded(directory));
  std::unique_ptr<LevelStore> store(new LevelStore(directory));
  PH_TRY(store->open_whole());
  return store;
}

Result<std::unique_ptr<LevelStore>> LevelStore::open_in(const std::string& data_dir) {
  // A directory that has only lost its store is not new: the repair of a store must not finalize an upgrade.
  bool is_new = true;
  for (const char* name : {"/store/CURRENT", "/store.journal", "/spool", "/staged", "/dead-letters"}) {
    PH_ASSIGN(const auto found, PosixFiles().stat(data_dir + name));
    is_new = is_new && !found;
  }
  PH_ASSIGN(auto store, open(store_directory(data_dir)));
  PH_ASSIGN(const DataLevel level, store->data_level());
  // This program writes no format below the previous level, so the marker must exclude older releases first.
  if (is_new || level < kPreviousLevel) PH_TRY(store->set_data_level(is_new ? kCurrentLevel : level));
  return store;
}

Result<DataLevel> LevelStore::data_level() const {
  return read_data_level(directory_);
}

Result<> LevelStore::set_data_level(DataLevel level) {
  const std::lock_guard writer(writing_);  // excludes reopen()
  if (write_failed_) PH_TRY(reopen());     // a closed store has no lock
  return with_spare_space(directory_, kMarkerBytes, [&] { return write_data_level(directory_, level); });
}

std::vector<StoreFinding> LevelStore::findings() const {
  std::lock_guard lock(findings_mutex_);
  return findings_;
}

std::optional<Error> LevelStore::trouble() const {
  std::lock_guard lock(findings_mutex_);
  return trouble_;
}

std::unexpected<Error> LevelStore::read_failed(const leveldb::Status& status) {
  Error error = store_error(directory_, status);
  if (error.code == store_errors::failed) error.code = store_errors::unreadable;
  if (error.code == store_errors::damaged) found("store_damaged", error.detail);
  return std::unexpected(std::move(error));
}

void LevelStore::found(std::string_view code, std::string detail) {
  log_error(code, {{"detail", detail}});
  std::lock_guard lock(findings_mutex_);
  if (std::ranges::any_of(findings_, [&](const auto& f) { return f.code == code && f.detail == detail; })) return;
  findings_.push_back({code, std::move(detail)});
  if (findings_.size() > kFindingsMax) findings_.erase(findings_.begin());
}

/// Opens LevelDB first: its lock proves that no other process uses the journal.
Result<> LevelStore::open_whole() {
  Result<> opened = open_database();
  if (!opened && opened.error().code != store_errors::damaged) return opened;
  PH_ASSIGN(JournalContent journal, journal_.read());
  if (!opened) {
    if (journal.run.empty()) return opened;
    PH_TRY(open_without_log(opened.error()));
  }
  if (journal.damaged)
    found("store_journal_damaged", counted(journal.damaged, "place") + ", the last: " + journal.damaged_at);
  Result<> current = bring_up_to_date(journal);
  if (!current) database_.reset();
  return current;
}

/// Opens the store without LevelDB's logs, because the journal has their content.
Result<> LevelStore::open_without_log(const Error& why) {
  PosixFiles files;
  std::string aside = directory_ + ".damaged";
  files.keep_private(aside);
  PH_TRY(files.make_directories(aside));
  PH_ASSIGN(auto entries, files.list(directory_));
  std::vector<std::string> moved;
  Result<> opened;
  for (const auto& entry : entries) {
    if (!entry.name.ends_with(".log")) continue;
    opened = files.rename(directory_ + "/" + entry.name, aside + "/" + entry.name);
    if (!opened) break;
    moved.push_back(entry.name);
  }
  if (opened) opened = open_database();
  if (!opened) {  // it was not the log: everything back to where it was
    for (const auto& name : moved) (void)files.rename(aside + "/" + name, directory_ + "/" + name);
    return opened.error().code == store_errors::damaged ? std::unexpected(why) : opened;
  }
  (void)files.sync_directory(directory_);
  found("store_log_damaged", why.detail + "; the journal has what it held, the log was set aside in " + aside);
  return {};
}

Result<> LevelStore::bring_up_to_date(const JournalContent& journal) {
  PH_ASSIGN(uint64_t have, committed());
  bool covered = !journal.run.empty() && journal.first <= have + 1 && journal.last == journal.highest;
  if (have < journal.highest && !covered)
    return fail(store_errors::damaged, directory_ + ": the store is at batch " + std::to_string(have) +
                                           ", its journal says that there were " + std::to_string(journal.highest) +
                                           " and does not hold those between");
  if (covered && have <= journal.last) {  // otherwise the store has newer batches than the journal
    PH_ASSIGN(size_t restored, restore(journal, have, {}));
    if (restored) found("store_keys_restored", directory_ + ": " + counted(restored, "key") + " missing or old");
  } else {
    PH_TRY(restore(journal, have, port::kTransientKeys));
  }
  if (have < journal.highest) {
    uint64_t missing = journal.highest - have;
    log_warn("store_replayed", {{"path", directory_}, {"batches", missing}});
    // The page cache outlives the process, so a killed process can only lose the batches since its last sync.
    if (have + 1 < journal.last_chain && journal.boot != 0 && journal.boot == StoreJournal::boot() &&
        findings().empty())
      found("store_log_damaged",
            directory_ + ": " + std::to_string(missing) + " batches were missing although the machine did not restart");
    port::WriteBatch rest;
    for (uint64_t number = have + 1; number <= journal.last; ++number)
      for (const auto& entry : journal.run[number - journal.first].entries()) {
        if (entry.value)
          rest.put(entry.key, *entry.value);
        else
          rest.remove(entry.key);
      }
    number_ = journal.last;
    PH_TRY(apply(rest, true));
  }
  number_ = std::max(have, journal.highest);
  PH_TRY(journal_.begin(number_ + 1));
  if (have > journal.highest && journal.highest > 0) {
    // Its end is torn: the store has more. It was opened, so all of that is in tables.
    log_info("store_journal_shorter", {{"path", directory_}, {"batches", have - journal.highest}});
    journal_.drop_older();
  }
  return {};
}

/// Compares the result of the journal's batches up to `committed` with the store, and corrects differences, because
/// LevelDB silently skips a zeroed page of its log. Returns the number of corrected keys, without the transient
/// ones, which LevelDB usually lacks.
Result<size_t> LevelStore::restore(const JournalContent& journal, uint64_t committed, ByteView prefix) {
  std::map<std::string_view, const std::optional<std::string>*> latest;
  for (uint64_t number = journal.first; number <= std::min(journal.last, committed); ++number)
    for (const auto& entry : journal.run[number - journal.first].entries())
      if (entry.key.starts_with(prefix)) latest[entry.key] = &entry.value;
  port::WriteBatch differing;
  for (const auto& [key, value] : latest) {
    PH_ASSIGN(auto stored, read(key));
    if (stored == *value) continue;
    if (*value)
      differing.put(std::string(key), **value);
    else
      differing.remove(std::string(key));
  }
  if (differing.empty()) return 0;
  number_ = committed;
  PH_TRY(apply(differing, true));
  return std::ranges::count_if(differing.entries(),
                               [](const auto& e) { return !e.key.starts_with(port::kTransientKeys); });
}

Result<uint64_t> LevelStore::committed() {
  PH_ASSIGN(auto value, read(kCommitKey));
  if (!value) return 0;
  if (value->size() != 8)
    return fail(store_errors::damaged, directory_ + ": the number of the last batch is no number");
  return load_fixed<uint64_t>(value->data());
}

Result<> LevelStore::open_database() {
  leveldb::Options options;
  options.env = env_.get();
  options.create_if_missing = true;
  options.paranoid_checks = true;
  options.write_buffer_size = kWriteBufferBytes;
  options.block_cache = cache_.get();
  options.max_open_files = kOpenFilesMax;
  leveldb::DB* database = nullptr;
  auto status = leveldb::DB::Open(options, directory_, &database);
  if (!status.ok()) return std::unexpected(store_error(directory_, status));
  database_.reset(database);
  return {};
}

Result<> LevelStore::reopen() {
  // A new store would lack the records to which the running node refers.
  if (store_is_gone(directory_))
    return fail(store_errors::failed,
                directory_ + ": the store is gone; is its file system mounted? If it is, restart the node");
  PosixFiles files;
  auto space = files.space(directory_);
  if (!space || space->available + spare_space_left(directory_) < kRoomToReopen)
    return fail(store_errors::no_space, directory_ + ": waits for " + std::to_string(kRoomToReopen >> 20) +
                                            " MiB of free space to reopen after a failed write");
  std::unique_lock lock(mutex_);
  database_.reset();
  auto opened = open_whole();
  if (!opened) {
    log_error("store_reopen_failed", {{"error", opened.error().to_string()}});
    return opened;
  }
  // The journal may have lost unsynced batches that the process has seen.
  if (number_ < held_number_) PH_TRY(write_held());
  held_.clear();
  period_ = {journal_.counted(), 0};
  write_failed_ = false;
  log_warn("store_reopened", {{"path", directory_}});
  return {};
}

Result<std::optional<std::string>> LevelStore::get(ByteView key) {
  std::shared_lock lock(mutex_);
  if (auto held = held_.find(key)) return std::move(*held);
  return read(key);
}

Result<std::optional<std::string>> LevelStore::read(ByteView key) {
  if (!database_) return fail(store_errors::failed, directory_ + ": closed by a failed write");
  std::string value;
  auto status = database_->Get(verified(true), slice(key), &value);
  if (status.IsNotFound()) return std::nullopt;
  if (!status.ok()) return read_failed(status);
  return value;
}

Result<> LevelStore::scan_from(ByteView prefix, ByteView from, const std::function<bool(ByteView, ByteView)>& visit) {
  std::shared_lock lock(mutex_);
  if (!database_) return fail(store_errors::failed, directory_ + ": closed by a failed write");
  std::unique_ptr<leveldb::Iterator> at;
  const HeldEntries::Map held = held_.copy(prefix, from, [&] { at.reset(database_->NewIterator(verified(false))); });
  auto next = held.begin();
  for (at->Seek(slice(from)); at->Valid() && view(at->key()).starts_with(prefix); at->Next()) {
    const ByteView key = view(at->key());
    for (; next != held.end() && next->first <= key; ++next)
      if (next->second && !visit(next->first, *next->second)) return {};
    if (key != kCommitKey && !held.contains(key) && !visit(key, view(at->value()))) return {};
  }
  if (!at->status().ok()) return read_failed(at->status());
  for (; next != held.end(); ++next)
    if (next->second && !visit(next->first, *next->second)) break;
  return {};
}

/// Returns the first and the last number that follow a prefix in keys; 0 and 0 if there are no keys.
std::pair<uint64_t, uint64_t> LevelStore::numbers_of(ByteView prefix) {
  std::shared_lock lock(mutex_);
  if (!database_) return {};
  const std::unique_ptr<leveldb::Iterator> at(database_->NewIterator(verified(false)));
  const auto number = [&] {
    const std::string key = at->Valid() && view(at->key()).starts_with(prefix) ? at->key().ToString() : std::string();
    uint64_t out = 0;
    for (size_t i = 0; i < 8; ++i)
      out = out << 8 | (prefix.size() + i < key.size() ? static_cast<uint8_t>(key[prefix.size() + i]) : 0);
    return out;
  };
  at->Seek(slice(prefix));
  const uint64_t first = number();
  at->Seek(slice(std::string(prefix) + '\xff'));
  if (at->Valid())
    at->Prev();
  else
    at->SeekToLast();
  return {first, std::max(first, number())};
}

void LevelStore::compact(ByteView prefix, const std::atomic<bool>& stop) {
  const auto [first, last] = numbers_of(prefix);
  std::string from(prefix);
  for (uint64_t part = 1; part <= kCompactParts && !stop; ++part) {
    std::string to(prefix);
    if (part < kCompactParts)
      put_key(to, first + (last - first) / kCompactParts * part);
    else
      to += '\xff';
    const std::shared_lock lock(mutex_);
    if (!database_) return;
    const leveldb::Slice begin = slice(from), end = slice(to);
    database_->CompactRange(&begin, &end);
    from = std::move(to);
  }
}

Result<> LevelStore::write(const port::WriteBatch& batch, bool synced) {
  std::lock_guard writer(writing_);
  if (synced && !write_failed_ && (store_is_gone(directory_) || journal_.is_displaced())) {
    write_failed_ = true;
    held_number_ = number_ + 1;  // only the journal had the held entries, so reopen() has to write them
  }
  Result<> written = write_failed_ ? reopen() : Result<>();
  if (written) written = write_numbered(batch, synced);
  std::lock_guard lock(findings_mutex_);
  trouble_ = written ? std::nullopt : std::optional(written.error());
  return written;
}

Result<> LevelStore::write_numbered(const port::WriteBatch& batch, bool synced) {
  write_failed_ = true;  // until it is done: a failure may leave half of it anywhere
  const bool period_ends = journal_.counted() - period_.began >= kPeriodBytes;
  const bool aged = period_ends && held_.age();
  const bool holds = held_.concerns(batch);
  synced = synced || (period_ends && holds);
  if (auto kept = journal_.append(number_ + 1, batch, synced); !kept) return journal_error(directory_, kept.error());
  if (synced)
    if (auto kept = journal_.sync(); !kept) return journal_error(directory_, kept.error());
  ++number_;
  std::shared_lock lock(mutex_);
  if (holds) held_number_ = number_;
  if (!holds) {
    PH_TRY(apply(batch, false));
  } else if (const port::WriteBatch due = held_.add(batch, synced); synced) {
    PH_TRY(apply(due, false));
    held_.applied();
  }
  if (period_ends && spare_space_in_use(directory_)) {  // which is too small for a journal of the usual length
    PH_TRY(write_held());
    write_failed_ = true;
    flush_memtable();
    PH_TRY(apply({}, true));  // fails if the flush has failed
    PH_TRY(journal_.begin(number_ + 1));
    journal_.drop_older();
  } else if (period_ends && (aged || period_.applied_bytes < kWriteBufferBytes)) {
    flush_memtable();
  }
  if (period_ends) period_ = {journal_.counted(), 0};
  write_failed_ = false;
  return {};
}

/// Writes all held entries to the journal and to LevelDB, as one more batch.
Result<> LevelStore::write_held() {
  if (held_.empty()) return {};
  write_failed_ = true;
  const port::WriteBatch all = held_.all();
  Result<> kept = journal_.append(number_ + 1, all);
  if (kept) kept = journal_.sync();
  if (!kept) return journal_error(directory_, kept.error());
  ++number_;
  PH_TRY(apply(all, false));
  held_.clear();
  write_failed_ = false;
  return {};
}

/// A compaction begins with the memtable, and no table has the empty key. After a failure the next write fails.
void LevelStore::flush_memtable() {
  const leveldb::Slice none;
  database_->CompactRange(&none, &none);
}

Result<> LevelStore::apply(const port::WriteBatch& batch, bool synced) {
  leveldb::WriteBatch updates;
  for (const auto& entry : batch.entries()) {
    if (entry.value)
      updates.Put(slice(entry.key), slice(*entry.value));
    else
      updates.Delete(slice(entry.key));
  }
  std::string number;
  put_fixed(number, number_);
  updates.Put(slice(kCommitKey), slice(number));
  period_.applied_bytes += updates.ApproximateSize();
  leveldb::WriteOptions options;
  options.sync = synced;
  auto status = database_->Write(options, &updates);
  if (!status.ok()) return std::unexpected(store_error(directory_, status));
  return {};
}

}  // namespace ph::io
