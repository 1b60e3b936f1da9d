#include "host/journal/intake.h"

#include <gtest/gtest.h>
#include <stdlib.h>

#include <filesystem>
#include <fstream>
#include <sstream>

namespace ph::host {
namespace {

namespace fs = std::filesystem;

class JournalIntakeTest : public testing::Test {
 protected:
  void SetUp() override {
    std::string pattern = (fs::temp_directory_path() / "posthouse-journal-XXXXXX").string();
    ASSERT_NE(::mkdtemp(pattern.data()), nullptr);
    base = pattern;
  }
  void TearDown() override { fs::remove_all(base); }

  JournalIntake open() {
    JournalIntake out(base / "spool", base / "state/position.json");
    EXPECT_TRUE(out.open());
    return out;
  }
  static std::string cursor(uint64_t number, const std::string& id = "a") {
    std::ostringstream out;
    out << "s=" << id << ";i=" << std::hex << number << ";b=1f;m=2e;t=3d;x=4c";
    return out.str();
  }
  /// As systemd 252 prints it, without __SEQNUM.
  static std::string entry(uint64_t number, const std::string& unit = "cron.service", const std::string& id = "a") {
    return R"({"__CURSOR":")" + cursor(number, id) + R"(","_SYSTEMD_UNIT":")" + unit + R"(","MESSAGE":"m)" +
           std::to_string(number) + "\"}";
  }
  fs::path source() const { return base / "spool/journal/journal.log"; }
  std::string written() const {
    std::ostringstream text;
    text << std::ifstream(source()).rdbuf();
    return text.str();
  }

  fs::path base;
};

TEST_F(JournalIntakeTest, entries_become_lines_and_the_position_survives) {
  JournalIntake intake = open();
  EXPECT_EQ(intake.cursor(), "");
  intake.add(entry(1));
  intake.add(entry(2));
  ASSERT_TRUE(intake.commit());
  EXPECT_EQ(written(), entry(1) + "\n" + entry(2) + "\n");
  EXPECT_EQ(open().cursor(), cursor(2));
  EXPECT_EQ(intake.dropped(), 0u);
}

TEST_F(JournalIntakeTest, an_interrupted_commit_writes_no_entry_twice) {
  fs::create_directories(base / "spool/journal");
  std::ofstream(source()) << entry(1) << "\n";
  EXPECT_EQ(open().cursor(), cursor(1)) << "the first commit was interrupted before it saved a position";
  {
    JournalIntake killed = open();
    killed.add(entry(2));
    ASSERT_TRUE(killed.commit());
  }
  std::ofstream(source(), std::ios::app) << entry(3) << "\n";
  EXPECT_EQ(open().cursor(), cursor(3));
  fs::rename(source(), base / "rotated");
  EXPECT_EQ(open().cursor(), cursor(2)) << "the saved position holds without the file";
  std::ofstream(source()) << entry(4) << "\n{\"MESSAGE\":\"2 journal entries are missing\"}\n";
  EXPECT_EQ(open().cursor(), cursor(4));
  std::ofstream(source()) << entry(4) << "\n" << entry(5).substr(0, 20);
  JournalIntake after_cut = open();
  EXPECT_EQ(after_cut.cursor(), cursor(4)) << "a line that was cut does not count";
  after_cut.add(entry(5));
  ASSERT_TRUE(after_cut.commit());
  EXPECT_TRUE(written().ends_with("\n" + entry(5) + "\n")) << written();
}

TEST_F(JournalIntakeTest, entries_of_the_node_itself_make_no_events) {
  JournalIntake intake = open();
  intake.add(entry(1, "posthouse.service"));
  intake.add(entry(2, "posthouse-journal.service"));
  EXPECT_EQ(intake.buffered(), 0u);
  EXPECT_EQ(intake.cursor(), cursor(2));
  intake.add(entry(3, "posthouse-helper@1.service"));
  EXPECT_GT(intake.buffered(), 0u) << "actions of administrators are events";
  EXPECT_EQ(intake.dropped(), 0u);
}

TEST_F(JournalIntakeTest, missing_entries_are_counted_and_reported_in_their_place) {
  JournalIntake intake = open();
  intake.add(entry(10));
  intake.add(entry(15));
  EXPECT_EQ(intake.dropped(), 4u);
  intake.add(entry(1, "cron.service", "after-a-new-installation"));
  intake.add("not JSON");
  intake.add_oversize();
  EXPECT_EQ(intake.dropped(), 6u);
  ASSERT_TRUE(intake.commit());
  const std::string text = written();
  const size_t report = text.find("\"POSTHOUSE_DROPPED\":\"4\"");
  EXPECT_TRUE(text.find("m10") < report && report < text.find("m15")) << text;
  EXPECT_EQ(open().dropped(), 6u);
}

TEST_F(JournalIntakeTest, waiting_bytes_include_files_that_the_agent_has_rotated) {
  JournalIntake intake = open();
  intake.add(entry(1));
  ASSERT_TRUE(intake.commit());
  const uint64_t one = intake.waiting_bytes();
  EXPECT_EQ(one, entry(1).size() + 1);
  fs::create_directories(base / "spool/.posthouse");
  fs::rename(source(), base / "spool/.posthouse/0123456789abcdef-journal");
  std::ofstream(base / "spool/.posthouse/0123456789abcdef-clicks") << "of another category";
  EXPECT_EQ(intake.waiting_bytes(), one);
}

TEST_F(JournalIntakeTest, a_small_disk_limits_the_waiting_bytes) {
  const JournalIntake intake = open();
  const uint64_t disk = fs::space(base).capacity;
  EXPECT_EQ(intake.waiting_bytes_max(), std::min<uint64_t>(kJournalWaitingMax, disk / 8));
}

TEST_F(JournalIntakeTest, a_failed_write_keeps_the_entries) {
  JournalIntake intake = open();
  intake.add(entry(1));
  fs::remove_all(base / "spool");
  EXPECT_FALSE(intake.commit());
  fs::create_directories(base / "spool/journal");
  ASSERT_TRUE(intake.commit());
  EXPECT_EQ(written(), entry(1) + "\n");
}

}  // namespace
}  // namespace ph::host
