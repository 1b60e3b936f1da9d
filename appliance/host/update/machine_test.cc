#include "host/update/machine.h"

#include <gtest/gtest.h>

#include <filesystem>

#include "host/update/update_file.h"
#include "support/test_files.h"

namespace ph::update {
namespace {

/// A root directory with the files of the kernel that name the disk below dm-verity.
class FindMachine : public ::testing::Test {
 protected:
  void SetUp() override {
    for (const char* folder :
         {"usr/lib/posthouse", "etc", "proc", "sys/dev/block", "sys/devices/virtual/block/dm-0/slaves",
          "sys/devices/pci0/block/vda/vda3", "sys/devices/pci0/block/vda/vda4", "sys/devices/pci0/block/vdb/vdb3"})
      std::filesystem::create_directories(root_ / folder);
    io::write_file(root_ / "usr/lib/posthouse/appliance", "");
    io::write_file(root_ / "etc/os-release", "ID=posthouse\nIMAGE_ID=posthouse\nIMAGE_VERSION=\"0.2.0\"\n");
    io::write_file(root_ / "proc/cmdline", "console=ttyS0 roothash=" + std::string(64, 'a') + " quiet\n");
    std::filesystem::create_directory_symlink("../../devices/virtual/block/dm-0", root_ / "sys/dev/block/254:0");
    use("vda/vda3");
    use("vda/vda4");
  }

  /// Puts a partition below the root file system.
  void use(const std::string& partition) {
    std::filesystem::create_directory_symlink("../../../../pci0/block/" + partition,
                                              root_ / "sys/devices/virtual/block/dm-0/slaves/" + partition.substr(4));
  }

  io::TemporaryDirectory root_;
};

TEST_F(FindMachine, reads_version_and_disk) {
  const auto machine = find_machine(root_.path());
  ASSERT_TRUE(machine) << machine.error().to_string();
  EXPECT_EQ(machine->version, "0.2.0");
  EXPECT_EQ(machine->root_hash, std::string(64, 'a'));
  EXPECT_EQ(machine->disk, "/dev/vda");
}

TEST_F(FindMachine, reads_the_other_version_from_complete_labels) {
  const Machine machine{.version = "0.2.0", .disk = "/dev/vda"};
  const auto label = [&](const std::string& partition, const std::string& text) {
    std::filesystem::create_directories(root_ / ("sys/class/block/vda/" + partition));
    io::write_file(root_ / ("sys/class/block/vda/" + partition + "/uevent"), "MAJOR=254\nPARTNAME=" + text + "\n");
  };
  label("vda3", "posthouse_0.2.0");
  label("vda4", "posthouse_0.2.0_verity");
  label("vda5", "posthouse_0.3.0");
  EXPECT_EQ(other_version(machine, root_.path()), "");
  label("vda6", "posthouse_0.3.0_verity");
  EXPECT_EQ(other_version(machine, root_.path()), "0.3.0");
}

TEST_F(FindMachine, refuses_another_system) {
  std::filesystem::remove(root_ / "usr/lib/posthouse/appliance");
  EXPECT_EQ(find_machine(root_.path()).error().code, machine_errors::no_appliance);
}

TEST_F(FindMachine, refuses_a_root_on_two_disks) {
  use("vdb/vdb3");
  EXPECT_EQ(find_machine(root_.path()).error().code, disk_errors::bad_table);
}

TEST(FindSlots, needs_the_running_root_hash_in_one_slot) {
  const std::string a(32, 'a'), b(32, 'b');
  const Machine machine{.architecture = "arm64", .root_hash = a + b};
  const auto part = [](unsigned number, std::string_view type, const std::string& half) {
    return Partition{.number = number, .type = std::string(type), .uuid = uuid_of(half)};
  };
  PartitionTable table{"",
                       {part(3, root_type("arm64"), b), part(4, verity_type("arm64"), b),
                        part(5, root_type("arm64"), a), part(6, verity_type("arm64"), b)}};
  const auto slots = find_slots(table, machine);
  ASSERT_TRUE(slots);
  EXPECT_EQ(slots->running.root.number, 5U);
  EXPECT_EQ(slots->other.verity.number, 4U);
  table.partitions[2].uuid = uuid_of(b);
  EXPECT_FALSE(find_slots(table, machine));
  table.partitions.pop_back();
  EXPECT_FALSE(find_slots(table, machine));
}

}  // namespace
}  // namespace ph::update
