#include "host/system/volumes.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sched.h>
#include <sys/mount.h>

#include <filesystem>
#include <thread>

#include "host/helper/command.h"
#include "support/test_files.h"

namespace ph::host {
namespace {

using testing::ElementsAre;
using testing::IsEmpty;

constexpr std::string_view kDevices = R"({"blockdevices": [
  {"path": "/dev/sr0", "label": "cidata", "fstype": "iso9660", "partlabel": null},
  {"path": "/dev/sr1", "label": "config-2", "fstype": "iso9660", "partlabel": null},
  {"path": "/dev/vdc", "label": "CONFIG-2", "fstype": "vfat", "partlabel": null},
  {"path": "/dev/vda", "label": null, "fstype": null, "partlabel": null, "children": [
    {"path": "/dev/vda2", "label": "POSTHOUSE", "fstype": "vfat", "partlabel": "POSTHOUSE"},
    {"path": "/dev/vda7", "label": null, "fstype": "crypto_LUKS", "partlabel": "posthouse-data", "children": [
      {"path": "/dev/mapper/data", "label": null, "fstype": "ext4", "partlabel": null}]}]},
  {"path": "/dev/vdb", "label": null, "fstype": null, "partlabel": null, "children": [
    {"path": "/dev/vdb2", "label": "POSTHOUSE", "fstype": "vfat", "partlabel": "POSTHOUSE"},
    {"path": "/dev/vdb7", "label": null, "fstype": "ext4", "partlabel": "posthouse-data"}]},
  {"path": "/dev/sdc", "label": null, "fstype": null, "partlabel": null, "children": [
    {"path": "/dev/sdc1", "label": "POSTHOUSE", "fstype": "vfat", "partlabel": null}]},
  {"path": "/dev/sdd", "label": "POSTHOUSE", "fstype": "ext4", "partlabel": null},
  {"path": "/dev/sde", "label": "POSTHOUSE", "fstype": "vfat", "partlabel": null, "children": [
    {"path": "/dev/sde1", "label": "POSTHOUSE", "fstype": "vfat", "partlabel": null}]}
]})";

TEST(Volumes, exclude_the_partition_of_another_installation) {
  EXPECT_THAT(settings_volumes(kDevices, "/dev/vda2"),
              ElementsAre(Volume{"/dev/sr0", "iso9660", "volume cidata (/dev/sr0)", true},
                          Volume{"/dev/sr1", "iso9660", "volume config-2 (/dev/sr1)", true},
                          Volume{"/dev/vdc", "vfat", "volume config-2 (/dev/vdc)", true},
                          Volume{"/dev/sdc1", "vfat", "volume POSTHOUSE (/dev/sdc1)"},
                          Volume{"/dev/sde", "vfat", "volume POSTHOUSE (/dev/sde)"},
                          Volume{"/dev/vda2", "vfat", "settings partition (/dev/vda2)"}));
  EXPECT_THAT(settings_volumes("{}", ""), IsEmpty());
  EXPECT_THAT(settings_volumes("lsblk: failed", ""), IsEmpty());
}

TEST(Volumes, are_mounted_read_only_until_a_key_is_erased) {
  const io::TemporaryDirectory directory;
  const std::string image = directory / "image";
  io::write_file(image, "");
  std::filesystem::resize_file(image, 4 << 20);
  const auto formatted = run_command({"mkfs.ext4", "-q", image});
  const auto attached = run_checked({"losetup", "--find", "--show", image});
  if (!formatted || formatted->exit != 0 || !attached) GTEST_SKIP() << "needs root, for a loop device";
  const std::string device = attached->substr(0, attached->find('\n'));
  bool isolated = false;
  std::thread([&] {
    isolated = ::unshare(CLONE_NEWNS) == 0 && ::mount(nullptr, "/", nullptr, MS_REC | MS_PRIVATE, nullptr) == 0 &&
               ::mount("tmpfs", "/run", "tmpfs", 0, nullptr) == 0;
    if (!isolated) return;
    std::string place;
    {
      const auto volume = MountedVolume::mount({device, "ext4", "a stick"});
      ASSERT_TRUE(volume) << volume.error().to_string();
      place = volume->directory();
      EXPECT_TRUE(std::filesystem::exists(place + "/lost+found"));
      io::write_file(place + "/new", "x");
      EXPECT_FALSE(std::filesystem::exists(place + "/new"));
      ASSERT_TRUE(volume->make_writable());
      io::write_file(place + "/new", "x");
      EXPECT_TRUE(std::filesystem::exists(place + "/new"));
    }
    EXPECT_FALSE(std::filesystem::exists(place + "/lost+found"));
    EXPECT_FALSE(MountedVolume::mount({device, "iso9660", "a stick"}));
  }).join();
  EXPECT_TRUE(run_checked({"losetup", "--detach", device}));
  if (!isolated) GTEST_SKIP() << "needs root, to mount";
}

}  // namespace
}  // namespace ph::host
