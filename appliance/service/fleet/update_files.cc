#include "service/fleet/update_files.h"

#include <map>

#include "port/read_range.h"

namespace ph::fleet {
namespace {

/// A sync of events must not wait for the unwritten pages of a whole update.
constexpr uint64_t kUnsyncedMax = 1024UL * 1024;

}  // namespace

uint64_t UpdateFiles::size(const std::string& name) const {
  const auto found = files.stat(directory + "/" + name);
  return found && *found ? (*found)->size : 0;
}

Result<std::string> UpdateFiles::read(const std::string& name, uint64_t offset, uint64_t bytes) const {
  PH_ASSIGN(const auto file, files.open(directory + "/" + name, port::OpenMode::read));
  return port::read_range(*file, offset, bytes);
}

Result<> UpdateFiles::make_room(const std::string& name, uint64_t bytes) const {
  PH_TRY(files.make_directories(directory));
  PH_ASSIGN(const auto entries, files.list(directory));
  uint64_t total = bytes;
  std::multimap<int64_t, std::string> unused;  // by the time of their last write
  for (const port::DirectoryEntry& entry : entries) {
    PH_ASSIGN(const auto found, files.stat(directory + "/" + entry.name));
    if (!found) continue;
    total += found->size;
    const bool young = std::chrono::abs(now.time_since_epoch() - Duration(found->modified_ns)) < kYoung;
    if (entry.name != name && !young && !needed.contains(entry.name)) unused.emplace(found->modified_ns, entry.name);
  }
  for (auto oldest = unused.begin(); oldest != unused.end() && total > bytes_max; ++oldest) {
    total -= size(oldest->second);
    remove(oldest->second);
  }
  if (total > bytes_max)
    return fail(port::file_errors::no_space, "the updates of rollouts and of the last hour exceed fleet.updates_max");
  return reserve.admit_spare(bytes);
}

Result<> UpdateFiles::append(const std::string& digest, uint64_t offset, ByteView bytes) const {
  const std::string name = partial(digest);
  if (offset == 0) remove(name);
  if (size(name) != offset) return fail(port::file_errors::failed, "another transfer has changed the file");
  PH_TRY(make_room(name, bytes.size()));
  PH_ASSIGN(const auto file, files.open(directory + "/" + name, port::OpenMode::write_create));
  Result<> written = file->write_at(offset, bytes);
  if (written && offset / kUnsyncedMax != (offset + bytes.size()) / kUnsyncedMax) written = file->sync();
  if (!written) remove(name);
  return written;
}

Result<> UpdateFiles::complete(const std::string& digest) const {
  const std::string path = directory + "/" + partial(digest);
  PH_ASSIGN(const auto file, files.open(path, port::OpenMode::read));
  PH_TRY(file->sync());
  PH_TRY(files.rename(path, directory + "/" + digest));
  return files.sync_directory(directory);
}

}  // namespace ph::fleet
