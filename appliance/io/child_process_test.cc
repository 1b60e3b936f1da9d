#include "io/child_process.h"

#include <gtest/gtest.h>

#include <cerrno>
#include <csignal>

namespace ph::io {
namespace {

constexpr ErrorCode kNoChild{"test.no_child"};

ChildProcess start_script(const std::string& script, const ChildOptions& options = {}) {
  return ChildProcess::start({"sh", "-c", script}, options, kNoChild).value();
}

TEST(ChildProcess, tells_an_exit_code_from_a_signal) {
  EXPECT_EQ(start_script("exit 137").wait().signal, 0);
  const auto killed = start_script("kill -9 $$").wait();
  EXPECT_EQ(killed.code, 137);
  EXPECT_EQ(killed.signal, SIGKILL);
}

TEST(ChildProcess, names_a_missing_program) {
  const auto child = ChildProcess::start({"/no/program"}, {}, kNoChild);
  ASSERT_FALSE(child);
  EXPECT_EQ(child.error().os_error, ENOENT);
  EXPECT_EQ(child.error().detail, "/no/program: No such file or directory");
}

TEST(ChildProcess, has_its_environment_and_directory) {
  EXPECT_EQ(start_script("test $HOME$PWD = x/proc", {.environment = {"HOME=x"}, .directory = "/proc"}).wait().code, 0);
}

TEST(ChildProcess, inherits_descriptors_only_on_request) {
  const Descriptor open(::dup(STDERR_FILENO));
  const std::string script = "test -L /proc/self/fd/" + std::to_string(open.get());
  EXPECT_EQ(start_script(script).wait().code, 1);
  EXPECT_EQ(start_script(script, {.inherits_descriptors = true}).wait().code, 0);
}

TEST(ChildProcess, ends_with_its_object) {
  const pid_t pid = start_script("exec sleep 600").pid();
  EXPECT_EQ(::kill(pid, 0), -1);
}

}  // namespace
}  // namespace ph::io
