#include "host/update/bootable_disk.h"

#include <gmock/gmock.h>

#include "support/test_machine.h"

namespace ph::update {
namespace {

class ClearDisk : public testing::Test {
 protected:
  static constexpr uint64_t kBytes = 2 * kBoardLoaderEnd;

  /// Returns a disk with one partition, and with `loader` at both ends of the loader's range.
  std::string disk(const std::string& name, uint64_t partition_at, const std::string& loader) {
    std::string path = folder_ / name;
    const auto file = Region::of_file(path, kBytes);
    must_run({"sfdisk", "--quiet", path}, "label: gpt\nstart=" + std::to_string(partition_at / 512) + "\n");
    EXPECT_TRUE(file->write(kBoardLoaderBegin, loader) && file->write(kBoardLoaderEnd - loader.size(), loader));
    return path;
  }

  /// Returns the loader's range of a disk that had the loader "old", after clear_disk().
  std::string cleared(const std::string& source) {
    const std::string target = disk("target", kBoardLoaderEnd, "old");
    const auto region = Region::of_disk(target);
    EXPECT_TRUE(clear_disk(*region, source, *read_partitions(source)));
    EXPECT_FALSE(read_partitions(target));
    std::string range(kBoardLoaderEnd - kBoardLoaderBegin, '\0');
    EXPECT_TRUE(region->read(kBoardLoaderBegin, range));
    return range;
  }

  io::TemporaryDirectory folder_;
};

TEST_F(ClearDisk, copies_the_loader_of_a_board) {
  const std::string range = cleared(disk("card", kBoardLoaderEnd, "new"));
  EXPECT_TRUE(range.starts_with("new") && range.ends_with("new"));
}

TEST_F(ClearDisk, keeps_the_loader_that_has_started_a_stick) {
  const std::string range = cleared(disk("stick", kBoardLoaderEnd, ""));
  EXPECT_TRUE(range.starts_with("old") && range.ends_with("old"));
}

TEST_F(ClearDisk, leaves_no_head_of_a_loader_that_the_partitions_overwrite) {
  EXPECT_EQ(cleared(disk("stick", 1 << 20, "new")).front(), '\0');
}

TEST(BootEntries, only_those_of_earlier_installations_are_unused) {
  EXPECT_THAT(unused_boot_entries("BootCurrent: 0002\nTimeout: 0 seconds\nBootOrder: 0002,000A,0000\n"
                                  "Boot0000* debian\tHD(1,GPT)/posthouse\n"
                                  "Boot0001* posthouse rescue\tHD(1,GPT)\n"
                                  "Boot0002* posthouse\tHD(1,GPT)\n"
                                  "Boot0003  posthouse\n"
                                  "Boot000A* posthouse\tHD(1,GPT)\n"),
              testing::ElementsAre("0003", "000A"));
}

}  // namespace
}  // namespace ph::update
