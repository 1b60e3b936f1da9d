#include "host/revisions/revert_timer.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <thread>
#include <vector>

#include "host/revisions/revision_log.h"
#include "io/child_process.h"
#include "io/clock.h"

namespace ph::host {
namespace {

constexpr ErrorCode kNoTimer{"config.no_timer"};
constexpr Duration kPendingPoll = 1s;

}  // namespace

Result<> RevertTimer::start(bool logs) const {
  std::vector<std::string> words = {own_program(),
                                    "config",
                                    "revert",
                                    "--revision=" + std::to_string(revision),
                                    "--after=" + std::to_string(delay.count()),
                                    "--config=" + config};
  const io::Descriptor null(::open("/dev/null", O_RDWR | O_CLOEXEC));
  if (!null.open()) return fail_errno(kNoTimer, "/dev/null", errno);
  const io::ChildOptions how{.input = null.get(), .output = null.get(), .errors = logs ? -1 : null.get()};
  PH_ASSIGN(auto child, io::ChildProcess::start(words, how, kNoTimer));
  if (child.wait().code != 0) return fail(kNoTimer, words[0] + " did not start the timer for the confirmation");
  return {};
}

Result<bool> RevertTimer::wait() const {
  const Instant deadline = io::steady_now() + delay;
  ::setsid();  // before the caller continues, so that the end of its terminal does not end the timer
  const pid_t child = ::fork();
  if (child < 0) return fail_errno(kNoTimer, "fork", errno);
  if (child > 0) ::_exit(0);
  for (;;) {
    const auto pending = RevisionLog::read(revisions_of(config)).pending();
    if (!pending || pending->revision != revision) return false;
    const Duration left = deadline - io::steady_now();
    if (left <= Duration::zero()) return true;
    std::this_thread::sleep_for(std::min(left, kPendingPoll));
  }
}

std::string revisions_of(const std::string& config) {
  return (std::filesystem::path(config).parent_path() / "revisions").string();
}

std::string own_program() {
  std::error_code failed;
  std::string path = std::filesystem::read_symlink("/proc/self/exe", failed).string();
  if (const size_t at = path.rfind(" (deleted)"); at != std::string::npos) path.resize(at);
  return failed ? "/usr/bin/posthouse" : path;
}

}  // namespace ph::host
