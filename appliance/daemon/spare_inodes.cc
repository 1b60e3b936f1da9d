#include "daemon/spare_inodes.h"

#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <map>
#include <utility>

#include "base/log.h"
#include "base/release_features.h"
#include "io/clock.h"
#include "io/level_store.h"
#include "io/posix_files.h"
#include "store/chunk/committed_chunks.h"
#include "store/chunk/consumers.h"

namespace ph {
namespace {

constexpr uint64_t kStartInodes = 32;

/// Returns UINT64_MAX if the number is unknown or has no limit.
uint64_t free_inodes(port::Files& files, const std::string& directory) {
  const auto space = files.space(directory);
  return space && space->inodes > 0 ? space->inodes_available : UINT64_MAX;
}

/// Opens a copy of the store in `to`. Links would let LevelDB overwrite files of the original.
Result<std::unique_ptr<io::LevelStore>> open_store_copy(port::Files& files, const std::string& data_dir,
                                                        const std::string& to) {
  namespace fs = std::filesystem;
  for (const char* part : {"/store", "/store.journal"}) {
    const auto entries = files.list(data_dir + part);
    if (!entries && entries.error().code == port::file_errors::not_found) continue;
    if (!entries) return std::unexpected(entries.error());
    PH_TRY(files.make_directories(to + part));
    for (const port::DirectoryEntry& entry : *entries) {
      std::error_code failed;
      const fs::path from = fs::absolute(data_dir + part, failed) / entry.name, copy = fs::path(to + part) / entry.name;
      fs::copy(from, copy, failed);
      if (failed) return io::file_error(from.string(), failed.value());
    }
  }
  return io::LevelStore::open(to + "/store");
}

/// Deletes the oldest closed chunks that have expired or are under a size limit, but none that a consumer needs. Until
/// that rule begins, a size limit is no consent to deletions for inodes, so only expired chunks go.
Result<> delete_oldest_chunks(port::Files& files, io::LevelStore& store, const settings::Files& receiver) {
  PH_ASSIGN(const DataLevel level, store.data_level());
  std::multimap<WallTime, std::string> oldest;
  PH_ASSIGN(const auto categories, files.list(receiver.dir));
  for (const port::DirectoryEntry& category : categories) {
    const settings::Category& own = settings::options_of(receiver, category.name);
    const std::optional<Duration> age = own.retain_age ? own.retain_age : receiver.retain_age;
    const bool by_size =
        level_has(level, ReleaseFeature::retention_for_inodes) && (own.retain_size || receiver.retain_size);
    const auto chunks = chunk::CommittedChunks::open({files, store, receiver.dir, category.name});
    if (!chunks || (!by_size && !age)) continue;
    PH_ASSIGN(const auto needed, chunk::read_first_needed(store, category.name));
    PH_ASSIGN(const auto names, chunks->files_from({}, kStartInodes));
    for (const std::string& name : names) {
      const auto found = chunks->find(name).value_or(std::nullopt);
      if (!found || !found->closed || (needed && found->end() > *needed)) break;
      if (!by_size && io::wall_now() - found->written_at <= *age) break;
      oldest.emplace(found->written_at, receiver.dir + "/" + category.name + "/" + name);
      if (oldest.size() > kStartInodes) oldest.erase(std::prev(oldest.end()));
    }
  }
  for (const auto& [written_at, path] : oldest) {
    PH_TRY(files.unlink(path));
    log_warn("chunk_deleted_for_start", {{"file", path}, {"reason", "no free inode"}});
  }
  return {};
}

/// The positions of the consumers are in the store, which can be opened only on another file system.
Result<> apply_retention(port::Files& files, const std::string& data_dir, const settings::Files& receiver) {
  PH_ASSIGN(const auto data, files.stat(data_dir + "/."));
  PH_ASSIGN(const auto events, files.stat(receiver.dir + "/."));
  if (!data || !events || data->device != events->device) return {};
  for (std::string scratch : {"/tmp/posthouse-XXXXXX", "/dev/shm/posthouse-XXXXXX"}) {
    if (free_inodes(files, scratch.substr(0, scratch.rfind('/'))) < kStartInodes || !::mkdtemp(scratch.data()))
      continue;
    Result<> outcome = [&]() -> Result<> {
      PH_ASSIGN(const auto store, open_store_copy(files, data_dir, scratch));
      return delete_oldest_chunks(files, *store, receiver);
    }();
    std::error_code ignored;
    std::filesystem::remove_all(scratch, ignored);
    return outcome;
  }
  return fail(port::file_errors::no_space, "neither /tmp nor /dev/shm takes a copy of the store");
}

}  // namespace

SpareInodes::SpareInodes(port::Files& files, std::string data_dir)
    : files_(files), data_dir_(std::move(data_dir)), directory_(data_dir_ + "/spare-inodes") {}

void SpareInodes::refill() {
  for (; made_ < kStartInodes; ++made_) {
    if (free_inodes(files_, data_dir_) <= kStartInodes / 2 || (made_ == 0 && !files_.make_directories(directory_)))
      return;
    if (!files_.open(directory_ + "/" + std::to_string(made_), port::OpenMode::write_create)) return;
  }
}

void SpareInodes::release() {
  if (free_inodes(files_, data_dir_) >= kStartInodes) return;
  uint64_t released = made_ = 0;
  for (uint64_t n = 0; n < kStartInodes; ++n) released += files_.unlink(directory_ + "/" + std::to_string(n)) ? 1 : 0;
  if (released > 0) log_warn("spare_inodes_released", {{"directory", directory_}, {"inodes", released}});
}

void free_inodes_for_start(const settings::Settings& settings) {
  io::PosixFiles files;
  const std::string& data_dir = settings.node.data_dir;
  SpareInodes(files, data_dir).release();
  if (free_inodes(files, data_dir) >= kStartInodes / 2 || !settings.receiver || settings.receiver->dir.empty()) return;
  files.share(settings.receiver->dir);
  if (const Result<> applied = apply_retention(files, data_dir, *settings.receiver); !applied)
    log_warn("inodes_not_freed", {{"error", applied.error().to_string()}});
}

}  // namespace ph
