#include "io/control_group.h"

#include <gtest/gtest.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>

namespace ph::io {
namespace {

class ControlGroup : public testing::Test {
 protected:
  ControlGroup() { EXPECT_NE(::mkdtemp(root_.data()), nullptr); }
  ~ControlGroup() override { std::filesystem::remove_all(root_); }

  void write(const std::string& name, const std::string& text) const {
    const std::filesystem::path path = root_ + "/" + name;
    std::filesystem::create_directories(path.parent_path());
    std::ofstream(path) << text << "\n";
  }
  GroupLimits limits(const std::string& groups) const {
    write("groups", groups);
    return group_limits(root_ + "/groups", root_);
  }

 private:
  std::string root_ = (std::filesystem::temp_directory_path() / "posthouse-groups-XXXXXX").string();
};

TEST_F(ControlGroup, version_2_has_the_lowest_limits_of_group_and_ancestors) {
  write("pods/memory.max", "1000000");
  write("pods/cpu.max", "800000 100000");
  write("pods/a:b/memory.max", "max");
  write("pods/a:b/cpu.max", "250000 100000");
  write("pods/other/memory.max", "5");
  const GroupLimits found = limits("0::/pods/a:b");
  EXPECT_EQ(found.memory_bytes, 1000000U);
  EXPECT_EQ(found.processors, 3U);
}

TEST_F(ControlGroup, version_1_in_a_container_has_its_limits_at_the_top) {
  write("memory/memory.limit_in_bytes", "268435456");
  write("cpu/cpu.cfs_quota_us", "5000");
  write("cpu/cpu.cfs_period_us", "100000");
  const GroupLimits found = limits("5:memory:/engine/17\n3:cpuset:/\n2:cpu,cpuacct:/engine/17\n0::/");
  EXPECT_EQ(found.memory_bytes, 268435456U);
  EXPECT_EQ(found.processors, 1U);
}

TEST_F(ControlGroup, unlimited_and_malformed_values_are_no_limits) {
  write("cpu.max", "max 100000");
  write("a/cpu.max", "100000 0");
  write("memory.max", "");
  write("cpu/cpu.cfs_quota_us", "-1");
  write("cpu/cpu.cfs_period_us", "100000");
  const GroupLimits found = limits("2:cpu:/\n0::/a\n1:memory:no path\nrest");
  EXPECT_EQ(found.memory_bytes, std::nullopt);
  EXPECT_EQ(found.processors, std::nullopt);
}

}  // namespace
}  // namespace ph::io
