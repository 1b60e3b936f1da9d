#include "io/deleted_files.h"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <sys/mman.h>
#include <sys/stat.h>

#include <thread>

#include "io/write_lease.h"

namespace ph::io {
namespace {

constexpr off_t kDeletedBytes = 6 * DeletedFiles::kStepBytes;

/// A file in /dev/shm, because the temporary directory of a container has no leases.
class LargeFile {
 public:
  LargeFile() {
    const Descriptor file(::mkstemp(path_.data()));
    EXPECT_EQ(::posix_fallocate(file.get(), 0, kDeletedBytes), 0);
    handle_ = open(O_PATH);  // which does not prevent a lease
  }
  ~LargeFile() { ::unlink(path_.c_str()); }

  Descriptor open(int flags = O_RDONLY) const { return Descriptor(::open(path_.c_str(), flags | O_CLOEXEC)); }
  Descriptor open_and_delete() const {
    Descriptor reader = open();
    EXPECT_EQ(::unlink(path_.c_str()), 0);
    return reader;
  }
  const std::string& path() const { return path_; }
  off_t size() const {
    struct stat found{};
    EXPECT_EQ(::fstat(handle_.get(), &found), 0);
    return found.st_size;
  }
  bool shrinks_to(off_t bytes) const {
    for (int waited = 0; waited < 30'000 && size() > bytes; ++waited) std::this_thread::sleep_for(1ms);
    return size() <= bytes;
  }

 private:
  std::string path_ = "/dev/shm/posthouse-test-XXXXXX";
  Descriptor handle_;
};

/// Returns true when the thread has passed all earlier files.
bool earlier_files_are_closed() {
  const LargeFile last;
  close_reader(last.open_and_delete());
  return last.shrinks_to(DeletedFiles::kStepBytes);
}

TEST(DeletedFiles, a_file_shrinks_although_its_reader_had_a_lease) {
  const LargeFile file;
  Descriptor reader = file.open_and_delete();
  ASSERT_EQ(take_write_lease(reader.get()), port::Lease::granted);
  close_reader(std::move(reader));
  EXPECT_TRUE(file.shrinks_to(DeletedFiles::kStepBytes));
}

TEST(DeletedFiles, a_file_of_another_program_shrinks_only_if_this_process_has_deleted_it) {
  const LargeFile tailed, spooled;
  note_deletion(AT_FDCWD, spooled.path().c_str());
  close_foreign_reader(tailed.open_and_delete());
  close_foreign_reader(spooled.open_and_delete());
  ASSERT_TRUE(spooled.shrinks_to(DeletedFiles::kStepBytes));
  EXPECT_EQ(tailed.size(), kDeletedBytes);
}

TEST(DeletedFiles, a_file_with_a_name_stays_whole) {
  const LargeFile file;
  close_reader(file.open());
  ASSERT_TRUE(earlier_files_are_closed());
  EXPECT_EQ(file.size(), kDeletedBytes);
}

TEST(DeletedFiles, a_file_with_another_reader_or_writer_stays_whole) {
  for (const int flags : {O_RDONLY, O_WRONLY}) {
    const LargeFile file;
    const Descriptor other = file.open(flags);
    close_reader(file.open_and_delete());
    ASSERT_TRUE(earlier_files_are_closed());
    EXPECT_EQ(file.size(), kDeletedBytes);
  }
}

TEST(DeletedFiles, a_mapped_file_stays_whole) {
  const LargeFile file;
  void* const mapping = ::mmap(nullptr, kDeletedBytes, PROT_READ, MAP_SHARED, file.open().get(), 0);
  ASSERT_NE(mapping, MAP_FAILED);
  close_reader(file.open_and_delete());
  EXPECT_TRUE(earlier_files_are_closed());
  EXPECT_EQ(file.size(), kDeletedBytes);
  ::munmap(mapping, kDeletedBytes);
}

TEST(DeletedFiles, a_file_that_holds_much_of_the_disk_is_closed_without_steps) {
  const LargeFile huge;
  constexpr off_t kHugeBytes = off_t{1} << 50;
  ASSERT_EQ(::ftruncate(huge.open(O_WRONLY).get(), kHugeBytes), 0);
  close_reader(huge.open_and_delete());
  ASSERT_TRUE(earlier_files_are_closed());
  EXPECT_EQ(huge.size(), kHugeBytes);
}

TEST(DeletedFiles, the_destructor_does_not_wait_for_the_remaining_steps) {
  const LargeFile file;
  {
    DeletedFiles deleted(1s);
    deleted.add(file.open_and_delete(), kDeletedBytes);
    ASSERT_TRUE(file.shrinks_to(kDeletedBytes - 1));
  }
  EXPECT_GT(file.size(), DeletedFiles::kStepBytes);
}

}  // namespace
}  // namespace ph::io
