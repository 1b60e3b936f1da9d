#include "host/update/new_data_disk.h"

#include "support/test_machine.h"

namespace ph::update {
namespace {

class NewDataDisk : public TestMachine {
 protected:
  static constexpr uint64_t kBytes = kDataBytesMin + (64ULL << 20);

  void SetUp() override {
    TestMachine::SetUp();
    target_ = files_ / "target";
    ASSERT_TRUE(Region::of_file(target_, kBytes));
    std::filesystem::create_directories(files_ / "data/node");
  }

  Result<std::string> write(bool overwrite = false) {
    return write_data_disk(machine_, target_, {overwrite, {files_ / "data", {}}, stop_}, [](std::string_view) {});
  }

  std::string target_;
  std::function<Result<>()> stop_ = [this] {
    io::write_file(files_ / "data/node/1", "the last event");
    return Result<>();
  };
};

TEST_F(NewDataDisk, has_the_last_event_before_the_node_stopped) {
  const auto id = write();
  ASSERT_TRUE(id) << id.error().to_string();
  const Partition made = read_partitions(target_).value().partitions.at(0);
  EXPECT_EQ(made.uuid, *id);
  EXPECT_EQ(made.type, kDataDiskType);
  EXPECT_EQ(made.label, kUnusedCopyLabel);
  const std::string file_system = target_ + "?offset=" + std::to_string(made.offset);
  EXPECT_EQ(host::run_checked({"debugfs", "-R", "cat /node/1", file_system}).value(), "the last event");
  expect_running_untouched();
}

TEST_F(NewDataDisk, overwrites_a_partition_table_only_if_told_to) {
  must_run({"sfdisk", "--quiet", target_}, "label: gpt\nsize=20MiB\n");
  const std::string before = read_partitions(target_)->disk_id;
  EXPECT_EQ(write().error().code, copy_errors::has_data);
  EXPECT_EQ(read_partitions(target_)->disk_id, before);
  EXPECT_FALSE(std::filesystem::exists(files_ / "data/node/1")) << "a refusal has stopped the node";
  EXPECT_TRUE(write(true));
}

TEST_F(NewDataDisk, refuses_data_without_a_signature) {
  for (const uint64_t offset : {uint64_t{5000}, kBytes - 1}) {
    ASSERT_TRUE(Region::of_disk(target_)->write(offset, std::string("x")));
    EXPECT_EQ(write().error().code, copy_errors::has_data) << offset;
    ASSERT_TRUE(Region::of_disk(target_)->write(offset, std::string(1, '\0')));
  }
}

TEST_F(NewDataDisk, refuses_the_system_disk_and_a_small_one) {
  std::filesystem::resize_file(target_, 4096);
  EXPECT_EQ(write(true).error().code, copy_errors::too_small);
  target_ = machine_.disk;
  EXPECT_EQ(write(true).error().code, disk_errors::in_use);
  expect_running_untouched();
}

TEST_F(NewDataDisk, is_blank_after_a_failed_copy) {
  std::filesystem::remove_all(files_ / "data");
  stop_ = [] { return Result<>(); };
  EXPECT_FALSE(write());
  EXPECT_FALSE(read_partitions(target_));
  std::filesystem::create_directories(files_ / "data");
  EXPECT_TRUE(write());
}

}  // namespace
}  // namespace ph::update
