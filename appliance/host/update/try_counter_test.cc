// The side of the system. tests/machine/test_raspberry_pi.py has that of U-Boot.
#include "host/update/try_counter.h"

#include <gtest/gtest.h>

#include <filesystem>

#include "host/update/boot_files.h"
#include "support/test_files.h"

namespace ph::update {
namespace {

class TryCounting : public testing::Test {
 protected:
  TryCounting() {
    io::write_file(folder_ / "posthouse_1.0.efi", "old");
    io::write_file(folder_ / "tries.txt", "");
  }
  void install(const std::string& version) {
    io::write_file(boot_.prepare(version, "1.0").value(), "new");
    ASSERT_TRUE(boot_.activate(version));
  }
  /// U-Boot sorts the names, and ends the text with a zero.
  void use_all_tries() {
    io::write_file(folder_ / "tries.txt",
                   std::string("fallback=posthouse_1.0.efi\ntrial=posthouse_2.0+3.efi\ntries=0\n") + '\0');
  }
  TryCounter counter() const { return read_try_counter(folder_.path()).value(); }
  std::string next() const { return next_version(boot_.list().value()); }

  io::TemporaryDirectory folder_;
  const BootFiles boot_{folder_.path()};
  const TryCounter fresh_{"posthouse_2.0+3.efi", kTries, "posthouse_1.0.efi"};
};

TEST_F(TryCounting, lasts_from_the_installation_to_the_health_gate) {
  install("2.0");
  EXPECT_EQ(counter(), fresh_);
  ASSERT_TRUE(boot_.bless("2.0"));
  EXPECT_EQ(counter(), TryCounter());
}

TEST_F(TryCounting, excludes_a_version_until_it_gets_new_tries) {
  install("2.0");
  use_all_tries();
  EXPECT_EQ(next(), "1.0");
  ASSERT_TRUE(boot_.bless("1.0"));
  EXPECT_EQ(next(), "1.0");
  ASSERT_TRUE(boot_.arm("2.0"));
  EXPECT_EQ(counter(), fresh_);
  use_all_tries();
  install("2.0");
  EXPECT_EQ(counter(), fresh_);
}

TEST_F(TryCounting, returns_from_a_downgrade_to_the_excluded_version) {
  install("0.9");
  ASSERT_TRUE(boot_.exclude("1.0"));
  EXPECT_EQ(counter(), (TryCounter{"posthouse_0.9+3.efi", kTries, "posthouse_1.0+0.efi"}));
}

TEST_F(TryCounting, replaces_a_damaged_file_and_creates_none) {
  io::write_file(folder_ / "tries.txt", "trial=posthouse_1.0.efi\ntri");
  EXPECT_FALSE(boot_.find("1.0").value()->excluded());
  install("2.0");
  EXPECT_EQ(counter(), fresh_);
  std::filesystem::remove(folder_ / "tries.txt");
  install("3.0");
  EXPECT_FALSE(read_try_counter(folder_.path()));
}

}  // namespace
}  // namespace ph::update
