#include "host/inventory/inventory.h"

#include <gtest/gtest.h>

#include <filesystem>

#include "host/helper/command.h"
#include "host/inventory/file_set.h"
#include "support/test_files.h"

namespace ph::host {
namespace {

class TravellingFiles : public testing::Test {
 protected:
  TravellingFiles() {
    std::filesystem::create_directory(home_ / "gw");
    io::write_file(home_ / "gw/gw.toml", text_);
    io::write_file(home_ / "gw/secret", "s3");
    io::write_file(home_ / "gw/._secret", "attributes");
  }
  std::string archive(const std::string& format = "gnu") const {
    return run_checked({"tar", "-c", "--format", format, "-C", home_.path(), "."}).value();
  }
  Result<Bundle> read(std::string bytes) const { return read_bundle(std::move(bytes), "", etc_.path()); }
  size_t errors(FileSet files) const { return check_with_files(text_, "gw", etc_.path(), files).errors(); }

  io::TemporaryDirectory home_, etc_;
  std::string text_ = "[[listener]]\nbind = '127.0.0.1:1883'\n[broker.jwt]\naudience = 'mqtt'\nsecret_file = '" +
                      etc_ / "jwt/secret'\n";
};

TEST_F(TravellingFiles, get_their_places_from_the_configuration) {
  for (const char* format : {"gnu", "pax", "ustar", "v7"}) {
    const auto bundle = read(archive(format));
    ASSERT_TRUE(bundle) << bundle.error().to_string();
    EXPECT_EQ(bundle->configuration, text_);
    EXPECT_EQ(bundle->files, (FileSet{{"jwt/secret", "s3"}}));
  }
}

TEST_F(TravellingFiles, an_incomplete_archive_an_unnamed_file_and_a_link_are_refused) {
  const std::string whole = archive();
  for (size_t size = 128; size < whole.find_last_not_of('\0') + 512; size += 128)
    EXPECT_FALSE(read(whole.substr(0, size))) << size;
  io::write_file(home_ / "ca.key", "key");
  EXPECT_TRUE(read(archive()).error().detail.contains("ca.key: the configuration names no such file"));
  std::filesystem::create_symlink("ca.key", home_ / "link");
  EXPECT_TRUE(read(archive()).error().detail.contains("link is not a regular file"));
}

TEST_F(TravellingFiles, are_checked_without_being_stored) {
  EXPECT_EQ(errors({{"jwt/secret", "s3"}}), 0U);
  EXPECT_EQ(errors({{"jwt/secret", "\n"}}), 1U);
  EXPECT_EQ(errors({{"jwt/secret", std::string(kNodeFilesMax, 's')}}), 1U);
  EXPECT_TRUE(std::filesystem::is_empty(etc_.path()));
}

TEST_F(TravellingFiles, stay_in_their_directory) {
  std::filesystem::create_directory_symlink(home_.path(), etc_ / "link");
  for (const char* name : {"", "../x", "a/../../x", "a//b", "a/", "link/x", "revisions/state.json", "queues.json",
                           "posthouse.toml", "posthouse.toml.new/x", "tls/.current/node.key", "a\nb"})
    EXPECT_EQ(errors({{name, "x"}}), 1U) << name;
}

TEST(MachineFiles, have_fixed_places) {
  const MachinePlaces places{"", "/data", true};
  EXPECT_EQ(machine_file(places, "fleet/node.key").value().path, "/data/fleet/node.key");
  for (const char* name : {"", "network/../a.network", "network/a", "ssh/config", "/authorized_keys", "reset"})
    EXPECT_FALSE(machine_file(places, name)) << name;
  EXPECT_FALSE(machine_file({"", "/data", false}, "authorized_keys"));
}

}  // namespace
}  // namespace ph::host
