// The agent on a disk that fails for a while, and with files that get other names: nothing counts as gone or replaced
// that only cannot be read.

#include <gtest/gtest.h>

#include "support/agent_bench.h"

namespace ph::agent {
namespace {

using test::AgentBench;
using test::FileOp;
using test::lines_of;
using test::numbered;
using namespace std::chrono_literals;

Error read_error(const std::string& path) {
  return {port::file_errors::failed, path + ": Input/output error"};
}

TEST(AgentFault, failed_reads_are_repeated_and_never_taken_for_another_content) {
  // Every read in turn is the one that fails first.
  for (int good = 0; good < 6; ++good) {
    AgentBench b;
    b.options.rotate_age = 1h;
    const std::string lines = numbered("L", 1, 1000);
    b.append("x.log", lines);
    b.start();
    b.pass(1s);
    b.append("x.log", numbered("M", 1, 100));
    int left = good;
    b.files.fault = [&](FileOp op, const std::string& path) -> std::optional<Error> {
      if (op != FileOp::read || --left >= 0) return std::nullopt;
      return read_error(path);
    };
    b.pass(5s);
    b.files.fault = nullptr;
    b.pass(100s);
    EXPECT_EQ(b.far().lines, lines_of("x", lines + numbered("M", 1, 100))) << good;
    EXPECT_EQ(b.far().duplicates, 0u) << good;
    EXPECT_EQ(b.agent->stats().truncated, 0u) << good;
    EXPECT_EQ(b.agent->stats().dropped_bytes, 0u) << good;
  }
}

TEST(AgentFault, a_file_that_cannot_be_looked_at_is_not_gone) {
  AgentBench b;
  b.options.rotate_age = 1h;
  b.options.descriptors_max = 1;
  b.append("x.log", numbered("L", 1, 10));
  b.append("y.log", numbered("L", 1, 10));
  b.start();
  b.pass(1s);
  b.files.fault = [&](FileOp op, const std::string& path) -> std::optional<Error> {
    if (op != FileOp::stat || path == b.at("y.log")) return std::nullopt;
    return read_error(path);
  };
  b.pass(100s);
  b.files.fault = nullptr;
  b.append("x.log", "more\n");
  b.pass(40s);
  EXPECT_EQ(b.far().lines.size(), 21u);
  EXPECT_EQ(b.far().duplicates, 0u);
  EXPECT_EQ(b.agent->stats().vanished, 0u);
}

TEST(AgentFault, the_last_lines_of_a_deleted_file_survive_a_read_error) {
  AgentBench b;
  b.append("x.log", numbered("L", 1, 2000));
  b.start();
  ASSERT_TRUE(b.puller().pull(4096));
  b.files.unlink(b.at("x.log")).value();
  b.notice();
  b.files.fault = [&](FileOp op, const std::string& path) -> std::optional<Error> {
    if (op != FileOp::read) return std::nullopt;
    return read_error(path);
  };
  b.pass(5s);
  b.files.fault = nullptr;
  b.pass(20s);
  EXPECT_EQ(b.far().lines, lines_of("x", numbered("L", 1, 2000)));
  EXPECT_EQ(b.agent->stats().dropped_bytes, 0u);
}

TEST(AgentFault, a_tailed_file_is_followed_to_a_dotfile_while_its_writer_holds_it) {
  AgentBench b;
  b.options.mode = settings::AgentMode::tail;
  b.append("x.log", "one\n");
  b.start();
  b.pass(1s);
  auto held = b.files.inode(b.at("x.log"));
  b.files.rename(b.at("x.log"), b.at(".nfs0001")).value();
  b.pass(10s);
  b.files.append(held, "two\n");
  b.pass(40s);
  b.restart();
  b.files.append(held, "three\n");
  b.pass(40s);
  EXPECT_EQ(b.far().lines, lines_of("x", "one\ntwo\nthree\n"));
  EXPECT_EQ(b.agent->stats().descriptors, 0u) << "the agent does not keep the file alive";
}

TEST(AgentFault, a_spooled_file_that_its_producer_hides_is_read_and_not_deleted) {
  AgentBench b;
  b.options.rotate_age = 1s;
  b.append("x.log", "one\n");
  b.start();
  b.files.rename(b.at("x.log"), b.at(".x.log")).value();
  b.pass(100s);
  EXPECT_EQ(b.far().lines, lines_of("x", "one\n"));
  EXPECT_EQ(b.left(), std::vector<std::string>{".x.log"});
}

}  // namespace
}  // namespace ph::agent
