#include "store/commit/deferred_syncs.h"

#include <algorithm>

#include "base/log.h"

namespace ph::commit {
namespace {

// A shorter copy fits into one page of the journal with the other entries of its sync, so it has nothing to gain.
constexpr size_t kCompressedCopyMin = 2048;
constexpr int kCopyLevel = -1;

uint64_t memory_of(const WriteCopy& copy) {
  constexpr uint64_t kEntryBytes = 128;
  return kEntryBytes + copy.bytes.size();
}

/// Returns the part of `path` below `directory`; empty if it is elsewhere.
ByteView part_below(ByteView path, ByteView directory) {
  while (directory.ends_with('/')) directory.remove_suffix(1);
  if (!path.starts_with(directory) || !path.substr(directory.size()).starts_with('/')) return {};
  if (path.substr(directory.size()).contains("/../")) return {};
  return path.substr(std::min(path.find_first_not_of('/', directory.size()), path.size()));
}

/// Returns true if a file that is named below `directory` is there: on its disk, and not behind a symbolic link.
Result<bool> is_stored_in(port::Files& files, const std::string& directory, const std::string& path, uint64_t device) {
  PH_ASSIGN(const auto top, files.stat(directory));
  if (top && top->device != device) return false;
  for (size_t end = path.find('/', directory.size() + 1); end != path.npos; end = path.find('/', end + 1)) {
    if (path[end - 1] == '/') continue;
    PH_ASSIGN(const auto parent, files.stat(path.substr(0, end)));
    if (!parent || parent->kind != port::FileKind::directory) return false;
  }
  return true;
}

}  // namespace

DeferredSyncs::DeferredSyncs(port::Loop& loop, port::DiskQueue& disk, port::Files& files, port::KeyedStore& store,
                             std::string data_dir, size_t descriptors_max)
    : disk_(disk),
      files_(files),
      store_(store),
      data_dir_(std::move(data_dir)),
      files_max_(std::min(kFilesMax, descriptors_max)),
      timer_(loop.make_timer()) {}

Result<> DeferredSyncs::recover() {
  PH_ASSIGN(next_number_, restore_files(files_, store_, data_dir_));
  // The other parts take all entries for durable, but a killed process may have left unsynced ones.
  return store_.write({}, true);
}

void DeferredSyncs::checkpoint(bool sync_store) {
  timer_->cancel();
  disk_.run(
      [this, sync_store] {
        const Result<> synced = sync_all(sync_store);
        failing_ = !synced;
        if (!synced) log_error("checkpoint_failed", {{"error", synced.error().to_string()}});
      },
      [] {});
}

void DeferredSyncs::group_ended() {
  if (bytes_ >= kCheckpointBytes && !failing_) return checkpoint();
  if ((bytes_ > 0 || failing_) && !timer_->pending()) timer_->start(kCheckpointAfter, [this] { checkpoint(); });
}

void DeferredSyncs::permit_compression(bool permitted) {
  if (compresses_.exchange(permitted) && !permitted) checkpoint(/*sync_store=*/true);
}

StreamCompressor* DeferredSyncs::compressor_for(const WriteCopy& copy) {
  if (!compresses_ || copy.bytes.size() < kCompressedCopyMin) return nullptr;
  if (!zstd_) zstd_ = StreamCompressor::make(CompressedFormat::zstd, kCopyLevel);
  return zstd_.get();
}

bool DeferredSyncs::defer(const std::string& path, port::File& file, uint64_t offset, uint64_t end,
                          std::string last_write) {
  PH_ASSERT(offset > 0 && offset <= end, "the first bytes of a file are synced with its name");
  // While checkpoints fail, the syncs of the owners show whether the disk can store events.
  if (failing_ || end - offset > kAppendMax || bytes_ >= kBytesMax) return false;
  // A file that can outlast the data directory must not depend on a copy in it.
  if (part_below(path, data_dir_).empty()) return false;
  auto bytes = last_write.size() == end - offset ? Result<std::string>(std::move(last_write))
                                                 : read_exactly(file, offset, end - offset);
  if (!bytes) return false;
  const auto tracked = track(path, file, offset);
  if (!tracked) return false;
  group_.emplace_back(*tracked, WriteCopy{next_number_++, offset, std::move(*bytes)});
  bytes_ += memory_of(group_.back().second);
  return true;
}

Result<DeferredSyncs::ByPath::iterator> DeferredSyncs::track(const std::string& path, port::File& file,
                                                             uint64_t offset) {
  // By name, because a start finds the file in this way.
  PH_ASSIGN(const auto named, files_.stat(path));
  PH_ASSIGN(const port::FileStat written, file.stat());
  if (!named || named->inode != written.inode) return fail(port::file_errors::not_found, path);
  if (const auto known = unsynced_.find(path); known != unsynced_.end()) {
    if (known->second.failed || !known->second.identity.has_inode_of(written))
      return fail(port::file_errors::failed, path);
    return known;
  }
  if (unsynced_.size() >= files_max_) return fail(port::file_errors::failed, path);
  PH_ASSIGN(const bool inside, is_stored_in(files_, data_dir_, path, written.device));
  if (!inside) return fail(port::file_errors::failed, path);
  PH_ASSIGN(auto own, files_.open(path, port::OpenMode::write_create));
  PH_ASSIGN(const FileIdentity identity, identify(*own, offset));
  if (!identity.has_inode_of(written)) return fail(port::file_errors::not_found, path);
  return unsynced_.emplace(path, Unsynced{std::move(own), identity, {}, false}).first;
}

void DeferredSyncs::commit(port::WriteBatch& entries, bool synced) {
  for (auto& [file, copy] : group_) {
    // Relative, so that a copy of the data directory restores its own files.
    const ByteView path = part_below(file->first, data_dir_);
    entries.put(copy_key(copy.number), encode_copy(path, file->second.identity, copy, compressor_for(copy)));
    file->second.copies.push_back(std::move(copy));
  }
  group_.clear();
  if (!entries.empty()) store_unsynced_ = !synced;
}

void DeferredSyncs::abandon() {
  for (const auto& [file, copy] : group_) bytes_ -= memory_of(copy);
  group_.clear();
  std::erase_if(unsynced_, [](const auto& file) { return file.second.copies.empty(); });
}

Result<> DeferredSyncs::sync(const std::vector<ByPath::iterator>& some) {
  std::vector<port::File*> open;
  for (const auto& each : some) {
    Unsynced& unsynced = each->second;
    if (std::exchange(unsynced.failed, true)) PH_TRY(write_again(*unsynced.file, unsynced.copies));
    open.push_back(unsynced.file.get());
  }
  PH_TRY(files_.sync_together(open, {}));
  for (const auto& each : some) {
    for (const WriteCopy& copy : each->second.copies) {
      removals_.remove(copy_key(copy.number));
      bytes_ -= memory_of(copy);
    }
    unsynced_.erase(each);
  }
  return {};
}

Result<> DeferredSyncs::sync_all(bool sync_store) {
  PH_ASSERT(group_.empty(), "a checkpoint runs between groups");
  std::vector<ByPath::iterator> all;
  for (auto each = unsynced_.begin(); each != unsynced_.end(); ++each) all.push_back(each);
  PH_TRY(sync(all));
  return remove_copies(sync_store && (store_unsynced_ || !removals_.empty()));
}

Result<> DeferredSyncs::sync_within(const std::set<std::string>& directories) {
  if (directories.empty()) return {};
  const auto is_within = [&](const std::string& path) { return directories.contains(path.substr(0, path.rfind('/'))); };
  for (const auto& [file, copy] : group_) PH_ASSERT(!is_within(file->first), "the group has not written there yet");
  std::vector<ByPath::iterator> some;
  for (auto each = unsynced_.begin(); each != unsynced_.end(); ++each)
    if (is_within(each->first)) some.push_back(each);
  PH_TRY(sync(some));
  return remove_copies(store_unsynced_);
}

/// The removal itself needs no sync: a copy that a power cut brings back has the bytes that the file has.
Result<> DeferredSyncs::remove_copies(bool synced) {
  if (removals_.empty() && !synced) return {};
  PH_TRY(store_.write(removals_, synced));
  removals_ = {};
  store_unsynced_ = store_unsynced_ && !synced;
  return {};
}

}  // namespace ph::commit
