#include "store/chunk/known_directory.h"

#include "base/coding.h"
#include "base/stored_records.h"

namespace ph::chunk {
namespace {

constexpr std::string_view kDirectoryKey = stored::prefix("chunk_directory");
constexpr uint8_t kDirectoryVersion = stored::version("chunk_directory");

/// Returns the record of the directory that the path leads to, also through a symbolic link.
Result<std::string> directory_record(port::Files& files, const std::string& path) {
  PH_ASSIGN(const auto opened, files.open_directory(path));
  PH_ASSIGN(const port::FileStat directory, opened->stat());
  std::string out(1, static_cast<char>(kDirectoryVersion));
  put_sized(out, path);
  put_varint(out, directory.inode);
  put_varint(out, static_cast<uint64_t>(directory.birth_ns));
  return out;
}

}  // namespace

Result<bool> KnownDirectory::replaced() const {
  PH_ASSIGN(const auto record, store_.get(kDirectoryKey));
  if (!record) return false;
  Reader in(*record);
  const bool known_version = in.fixed<uint8_t>() == kDirectoryVersion;
  const ByteView path = in.sized();
  if (!known_version || !in.ok()) {
    stored::skipping("chunk_directory", kDirectoryKey);
    return false;
  }
  if (path != path_) return false;
  PH_ASSIGN(const std::string present, directory_record(files_, path_));
  return *record != present;
}

Result<> KnownDirectory::adopt() {
  PH_ASSIGN(unstored_, directory_record(files_, path_));
  PH_ASSIGN(const auto entry, files_.stat(path_));
  device_ = entry ? entry->device : 0;
  return {};
}

bool KnownDirectory::check_is_due(Instant now) {
  if (device_ || now < next_check_) return false;
  next_check_ = now + 1s;
  return true;
}

void KnownDirectory::store() {
  if (unstored_.empty()) return;
  const auto record = store_.get(kDirectoryKey);
  port::WriteBatch batch;
  batch.put(std::string(kDirectoryKey), unstored_);
  // The commit of the first event syncs it.
  if ((record && *record == unstored_) || store_.write(batch, false)) unstored_.clear();
}

}  // namespace ph::chunk
