#include "io/deleted_files.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>

#include <string>
#include <thread>
#include <tuple>

#include "io/write_lease.h"

namespace ph::io {
namespace {

DeletedFiles& deleted_files() {
  static DeletedFiles deleted(2ms);
  return deleted;
}

struct stat& latest_deletion() {
  thread_local struct stat latest{};
  return latest;
}

bool is_large_and_deleted(const Descriptor& file, struct stat& found) {
  constexpr blkcnt_t kBlocksMin = 2048;  // 1 MiB
  return ::fstat(file.get(), &found) == 0 && found.st_nlink == 0 && found.st_blocks >= kBlocksMin;
}

}  // namespace

void DeletedFiles::add_unchanged(Descriptor reader) {
  (void)thread_.run({}, [file = std::move(reader)]() mutable { file.close(); });
}

void DeletedFiles::add(Descriptor reader, off_t size) {
  const auto bytes = static_cast<uint64_t>(size);
  waiting_bytes_ += bytes;
  const bool queued = thread_.run({}, [this, file = std::move(reader), size, bytes]() mutable {
    shrink(std::move(file), size);
    waiting_bytes_ -= bytes;
  });
  if (!queued) waiting_bytes_ -= bytes;
}

void DeletedFiles::shrink(Descriptor reader, off_t size) const {
  const std::string path = "/proc/self/fd/" + std::to_string(reader.get());
  (void)::fcntl(reader.get(), F_SETLEASE, F_UNLCK);  // a lease of the reader would refuse the open()
  const Descriptor writer(::open(path.c_str(), O_WRONLY | O_NONBLOCK | O_CLOEXEC));
  reader.close();
  // Another reader must still find all bytes. No reader can follow the lease, because the file has no name.
  if (!writer.open() || take_write_lease(writer.get()) != port::Lease::granted) return;
  for (size -= kStepBytes; size > 0 && has_time(writer) && ::ftruncate(writer.get(), size) == 0; size -= kStepBytes)
    std::this_thread::sleep_for(pause_);
}

bool DeletedFiles::has_time(const Descriptor& file) const {
  struct statvfs disk{};
  return !ending_ && thread_.waiting() < kFilesMax / 2 && ::fstatvfs(file.get(), &disk) == 0 &&
         waiting_bytes_ <= disk.f_bavail * disk.f_frsize / 16;
}

void close_reader(Descriptor file) {
  struct stat found{};
  if (is_large_and_deleted(file, found)) deleted_files().add(std::move(file), found.st_size);
}

void close_foreign_reader(Descriptor file) {
  struct stat found{};
  if (!is_large_and_deleted(file, found)) return;
  // The time tells the file from a later one with the same inode.
  const auto key = [](const struct stat& s) {
    return std::tuple(s.st_dev, s.st_ino, s.st_mtim.tv_sec, s.st_mtim.tv_nsec);
  };
  if (key(found) == key(latest_deletion()))
    deleted_files().add(std::move(file), found.st_size);
  else
    deleted_files().add_unchanged(std::move(file));
}

void note_deletion(int directory, const char* name) {
  if (::fstatat(directory, name, &latest_deletion(), AT_SYMLINK_NOFOLLOW) != 0) latest_deletion() = {};
}

}  // namespace ph::io
