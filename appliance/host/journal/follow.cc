#include "host/journal/follow.h"

#include <poll.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <thread>
#include <vector>

#include "base/log.h"
#include "host/helper/descriptor.h"
#include "io/child_process.h"
#include "io/clock.h"

namespace ph::host {
namespace {

constexpr size_t kReadMax = 64UL * 1024;
constexpr size_t kBufferMax = 4UL * 1024 * 1024;
constexpr Duration kCommitInterval = 1s;
constexpr Duration kRetryInterval = 1s;  // during a pause, and after a failed commit

struct Follower {
  io::ChildProcess process;
  Descriptor output;
};

/// Starts journalctl. It ends by itself when its output is closed.
Result<Follower> start_journalctl(const std::string& cursor, const std::string& directory) {
  std::vector<std::string> arguments{"journalctl", "--output=json", "--all", "--follow", "--no-tail", "--quiet"};
  if (!directory.empty()) arguments.push_back("--directory=" + directory);
  if (!cursor.empty())
    arguments.push_back("--after-cursor=" + cursor);
  else if (directory.empty())
    arguments.emplace_back("--boot");
  PH_ASSIGN(io::Pipe pipe, io::make_pipe(journal_errors::failed));
  PH_ASSIGN(auto child, io::ChildProcess::start(arguments, {.output = pipe.in.get()}, journal_errors::failed));
  return Follower{std::move(child), std::move(pipe.out)};
}

/// Splits the output of journalctl into entries.
class EntryLines {
 public:
  explicit EntryLines(JournalIntake& intake) : intake_(intake) {}
  void add(std::string_view bytes) {
    for (size_t end = bytes.find('\n'); end != bytes.npos; end = bytes.find('\n')) {
      append(bytes.substr(0, end));
      if (oversize_)
        intake_.add_oversize();
      else
        intake_.add(line_);
      line_.clear();
      oversize_ = false;
      bytes.remove_prefix(end + 1);
    }
    append(bytes);
  }

 private:
  void append(std::string_view bytes) {
    oversize_ = oversize_ || line_.size() + bytes.size() > kJournalEntryMax;
    if (oversize_)
      line_.clear();
    else
      line_ += bytes;
  }
  JournalIntake& intake_;
  std::string line_;
  bool oversize_ = false;
};

/// Waits while the undelivered entries have their maximum size.
void wait_for_room(const JournalIntake& intake) {
  const uint64_t bytes_max = intake.waiting_bytes_max();
  if (intake.waiting_bytes() < bytes_max) return;
  log_warn("journal_paused", {{"waiting_bytes_max", bytes_max}});
  while (intake.waiting_bytes() >= bytes_max) std::this_thread::sleep_for(kRetryInterval);
  log_info("journal_continued");
}

/// Commits the entries, however long that takes: on a full disk the following ones stay in the journal.
void commit(JournalIntake& intake) {
  for (;;) {
    const auto done = intake.commit();
    if (done) return;
    log_warn("journal_write_failed", {{"error", done.error().to_string()}});
    std::this_thread::sleep_for(kRetryInterval);
  }
}

}  // namespace

Error follow_journal(JournalIntake& intake, const std::string& directory) {
  auto follower = start_journalctl(intake.cursor(), directory);
  if (!follower) return follower.error();
  EntryLines lines(intake);
  std::array<char, kReadMax> bytes{};
  Instant committed = io::steady_now();
  for (;;) {
    const Duration left = committed + kCommitInterval - io::steady_now();
    if (left <= Duration::zero() || intake.buffered() >= kBufferMax) {
      commit(intake);
      wait_for_room(intake);
      committed = io::steady_now();
      continue;
    }
    pollfd ready{follower->output.get(), POLLIN, 0};
    const auto timeout = std::chrono::ceil<std::chrono::milliseconds>(left).count();
    if (::poll(&ready, 1, intake.buffered() > 0 ? static_cast<int>(timeout) : -1) <= 0) continue;
    const ssize_t got = ::read(follower->output.get(), bytes.data(), bytes.size());
    if (got < 0 && errno == EINTR) continue;
    if (got <= 0) break;
    lines.add({bytes.data(), static_cast<size_t>(got)});
  }
  commit(intake);
  return {journal_errors::failed, "journalctl ended with status " + std::to_string(follower->process.wait().code), 0};
}

}  // namespace ph::host
