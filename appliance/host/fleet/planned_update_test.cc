#include "host/fleet/planned_update.h"

#include <gmock/gmock.h>

#include "core/fleet/messages.h"
#include "host/fleet/request_line.h"
#include "support/test_machine.h"

namespace ph::host {
namespace {

using testing::HasSubstr;

class PlannedUpdate : public update::TestMachine {
 protected:
  /// Serves a new update file, and returns its entry of a plan.
  fleet::PlanUpdate offer(const update::UpdateFile& file = {}) {
    bytes_ = io::read_file(make_update(file));
    return {update::sha256(bytes_.substr(0, update::kHeaderBytes + load_fixed<uint32_t>(&bytes_[12]))), file.version};
  }
  void expect_no_other_version() {
    expect_running_untouched();
    EXPECT_EQ(slots().other.version(), "");
    EXPECT_EQ(std::ranges::count_if(boot_names(), [](const std::string& name) { return name.ends_with(".efi"); }), 1);
  }

  UpdateDownload download_;
  std::string bytes_;
  bool old_manager_ = false;
  std::function<void()> before_small_piece_;
  size_t fetched_ = 0, cut_at_ = SIZE_MAX;
  const FetchPiece fetch_ = [this](uint64_t offset, uint64_t wanted) -> Result<std::string> {
    if (wanted > 0 && before_small_piece_) std::exchange(before_small_piece_, {})();
    if (offset >= cut_at_) return fail(kNoManager);
    std::string piece = bytes_.substr(offset, fleet::PieceRequest{.bytes = old_manager_ ? 0 : wanted}.update_bytes());
    fetched_ += piece.size();
    return piece;
  };
};

TEST_F(PlannedUpdate, continues_after_an_interruption_and_cannot_start_before_its_activation) {
  const fleet::PlanUpdate planned = offer();
  cut_at_ = 2'200'000;
  EXPECT_EQ(download_.stage(machine_, planned, fetch_).error().code, kNoManager);
  cut_at_ = SIZE_MAX;
  EXPECT_EQ(download_.stage(machine_, planned, fetch_), update::UpdateFile().root_hash);
  expect_no_other_version();
  ASSERT_TRUE(download_.activate(machine_, planned, fetch_));
  expect_installed();
  EXPECT_LT(fetched_, bytes_.size() + 400'000);
}

TEST_F(PlannedUpdate, refuses_software_that_is_unplanned_damaged_unsigned_or_older) {
  const fleet::PlanUpdate planned = offer();
  bytes_[100'000] ^= 1;
  EXPECT_EQ(download_.activate(machine_, planned, fetch_).error().code, update::install_errors::damaged);
  offer({.version = "1.2.0"});
  download_ = {};
  EXPECT_THAT(download_.activate(machine_, planned, fetch_).error().detail, HasSubstr("another update"));
  EXPECT_THAT(download_.activate(machine_, offer({.key = "foreign"}), fetch_).error().detail,
              HasSubstr("bad_signature"));
  EXPECT_THAT(download_.activate(machine_, offer({.version = "0.9.0"}), fetch_).error().detail, HasSubstr("older"));
  expect_no_other_version();
}

TEST_F(PlannedUpdate, downloads_only_what_the_running_version_lacks_also_across_interruptions) {
  const fleet::PlanUpdate planned = offer({.like_running = true});
  for (const size_t cut : {550'000UL, 2'650'000UL}) {
    cut_at_ = cut;
    EXPECT_EQ(download_.stage(machine_, planned, fetch_).error().code, kNoManager);
  }
  cut_at_ = SIZE_MAX;
  ASSERT_TRUE(download_.stage(machine_, planned, fetch_));
  expect_no_other_version();
  ASSERT_TRUE(download_.activate(machine_, planned, fetch_));
  expect_installed();
  EXPECT_LT(fetched_, update::kTestSmallMax + 3 * fleet::kUpdatePiece);
}

TEST_F(PlannedUpdate, is_small_through_a_release_that_sends_only_full_pieces) {
  old_manager_ = true;
  ASSERT_TRUE(download_.activate(machine_, offer({.like_running = true}), fetch_));
  expect_installed();
  EXPECT_LT(fetched_, bytes_.size() / 3);
}

TEST_F(PlannedUpdate, continues_with_the_whole_update_if_the_base_is_damaged_after_the_search) {
  before_small_piece_ = [this] {
    ASSERT_TRUE(update::Region::of_partition(machine_.disk, slots().running.root)->write(3'000'000, std::string("x")));
  };
  ASSERT_TRUE(download_.activate(machine_, offer({.like_running = true}), fetch_));
  expect_installed();
  EXPECT_GT(fetched_, bytes_.size() / 2);
}

TEST(NextUpdate, takes_only_the_versions_that_the_newest_one_requires) {
  const fleet::Plan plan{
      .updates = {{"", "1.10.0", "arm64", "1.2.0"}, {"", "1.1.0", "arm64", "1.0.0"}, {"", "1.2.0", "arm64", "1.0.0"}}};
  const auto after = [&](const char* version, const char* architecture = "arm64") {
    const auto next = next_update(plan, {.version = version, .architecture = architecture});
    return next ? next->value_or(fleet::PlanUpdate{}).version : next.error().detail;
  };
  EXPECT_EQ(after("1.0.0"), "1.2.0");
  EXPECT_EQ(after("1.2.0"), "1.10.0");
  EXPECT_EQ(after("1.10.0"), "");
  EXPECT_THAT(after("0.9.0"), HasSubstr("needs version 1.0.0 first"));
  EXPECT_THAT(after("1.0.0", "x86-64"), HasSubstr("no update for x86-64"));
}

}  // namespace
}  // namespace ph::host
