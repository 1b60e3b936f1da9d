#include "host/update/copy.h"

#include "support/test_machine.h"

namespace ph::update {
namespace {

class CopySystem : public TestMachine {
 protected:
  void SetUp() override {
    TestMachine::SetUp();
    target_ = files_ / "target";
    std::ofstream(target_).close();
    std::filesystem::resize_file(target_, kDataBytesMin + (64ULL << 20));
    std::filesystem::create_directories(files_ / "var/spool");
    io::write_file(files_ / "var/posthouse.toml", "[node]\n");
  }

  Result<> copy(bool overwrite = false) {
    return copy_system(machine_, target_, {overwrite, {files_ / "var", {files_ / "var/posthouse.toml"}}, stop_},
                       [](std::string_view) {});
  }

  std::string target_;
  std::function<Result<>()> stop_ = [] { return Result<>(); };
};

TEST_F(CopySystem, makes_a_disk_that_starts_by_itself) {
  const auto copied = copy();
  ASSERT_TRUE(copied) << copied.error().to_string();
  const auto source = read_partitions(machine_.disk), target = read_partitions(target_);
  ASSERT_TRUE(source && target);
  EXPECT_NE(target->disk_id, source->disk_id);
  ASSERT_EQ(target->partitions.size(), 6U);
  for (size_t i = 0; i + 1 < target->partitions.size(); ++i) {
    const Partition &from = source->partitions[i], &to = target->partitions[i];
    EXPECT_EQ(std::tie(to.type, to.label, to.attributes, to.bytes),
              std::tie(from.type, from.label, from.attributes, from.bytes));
    EXPECT_EQ(to.uuid == from.uuid, from.type != kBootPartitionType) << to.label;
  }
  Machine installed = machine_;
  installed.disk = target_;
  const auto slots = find_slots(*target, installed);
  ASSERT_TRUE(slots) << slots.error().to_string();
  EXPECT_EQ(slots->running.version(), "1.0.0");
  std::string root(kTestRootBytes, '\0');
  ASSERT_TRUE(Region::to_read(target_, slots->running.root)->read(0, root));
  EXPECT_TRUE(root == noise(kTestRootBytes, 2));
  expect_running_untouched();
}

TEST_F(CopySystem, refuses_a_disk_with_data) {
  must_run({"sfdisk", "--quiet", target_}, "label: gpt\nsize=20MiB\n");
  const auto before = read_partitions(target_);
  const auto refused = copy();
  ASSERT_FALSE(refused);
  EXPECT_EQ(refused.error().code, copy_errors::has_data);
  EXPECT_NE(refused.error().detail.find("gpt"), std::string::npos) << refused.error().detail;
  EXPECT_EQ(read_partitions(target_)->disk_id, before->disk_id);
  const auto copied = copy(true);
  EXPECT_TRUE(copied) << copied.error().to_string();
  EXPECT_EQ(read_partitions(target_)->partitions.size(), 6U);
}

TEST_F(CopySystem, refuses_its_own_disk_and_a_small_one) {
  std::filesystem::resize_file(target_, kDataBytesMin);
  EXPECT_EQ(copy().error().code, copy_errors::too_small);
  std::filesystem::remove(target_);
  std::filesystem::create_symlink(machine_.disk, target_);
  EXPECT_EQ(copy(true).error().code, disk_errors::in_use);
  expect_running_untouched();
}

TEST_F(CopySystem, has_the_last_event_before_the_node_stopped) {
  stop_ = [this] {
    io::write_file(files_ / "var/spool/1", "event");
    return Result<>();
  };
  ASSERT_TRUE(copy());
  const Partition data = read_partitions(target_)->partitions.back();
  EXPECT_EQ(data.label, "posthouse-data");
  EXPECT_GE(data.bytes, kDataBytesMin);
  EXPECT_EQ(
      host::run_checked({"debugfs", "-R", "cat /spool/1", target_ + "?offset=" + std::to_string(data.offset)}).value(),
      "event");
}

TEST_F(CopySystem, cannot_start_without_its_data) {
  stop_ = [this] {
    std::filesystem::remove_all(files_ / "var");
    return Result<>();
  };
  EXPECT_FALSE(copy());
  EXPECT_FALSE(read_partitions(target_));
}

TEST_F(CopySystem, leaves_a_disk_alone_that_is_too_small_for_the_data) {
  must_run({"sfdisk", "--quiet", target_}, "label: gpt\nsize=20MiB\n");
  std::filesystem::resize_file(files_ / "var/posthouse.toml", kDataBytesMin);
  EXPECT_EQ(copy(true).error().code, copy_errors::too_small);
  EXPECT_TRUE(read_partitions(target_));
}

TEST(FindDisk, accepts_only_names_of_disks) {
  for (const char* bad :
       {"", "/etc/passwd", "../sda", "/dev/../etc/passwd", "sda;reboot", "nosuchdisk", "/dev/mapper/root"})
    EXPECT_EQ(find_disk(bad).error().code, copy_errors::no_disk) << bad;
}

}  // namespace
}  // namespace ph::update
