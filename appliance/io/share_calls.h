// ShareCalls: runs the system calls on one file share in threads of their own (docs/file_shares.md).
//
// A call on a share whose server is gone returns only when the server does. A caller on a fiber sleeps meanwhile, and
// any other one blocks its thread. A caller with limited patience gives up after a while. Its call is then overdue, and
// until that ends, each further call of such callers fails at once. So an outage costs them a single wait.
#pragma once

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "base/result.h"
#include "base/time.h"
#include "io/fiber.h"
#include "port/shares.h"

namespace ph::io {

/// All threads may use it. Its threads own it until they end, because no call can interrupt them.
class ShareCalls : public std::enable_shared_from_this<ShareCalls> {
 public:
  using Job = std::move_only_function<void()>;
  using Patience = std::atomic<port::Patience>;  // it may change during a call
  /// Decides when a caller with limited patience gives up.
  enum class Kind : uint8_t {
    read,    // after 2 s
    write,   // when the share answers no other call either: a sync of much data is slow on a healthy share, too
    change,  // of a directory: never, because its outcome must be known. It begins only after the share has answered
  };

  /// Outside of a fiber, the patience of `loop_thread` is always limited.
  ShareCalls(std::string mount_point, std::thread::id loop_thread)
      : mount_point_(std::move(mount_point)), loop_thread_(loop_thread) {}

  /// Returns the Result of `work`, which must own all that it uses. Errors: also file.failed with ETIMEDOUT.
  template <class Work>
  auto call(Work work, Kind kind, const Patience& patience) -> decltype(work()) {
    const auto outcome = std::make_shared<std::optional<decltype(work())>>();
    PH_TRY(run([outcome, owned = std::move(work)]() mutable { outcome->emplace(owned()); }, kind, patience));
    return std::move(**outcome);
  }
  /// Destroys an open file without waiting, because to close it is a call too.
  void dispose(std::shared_ptr<void> handle);
  /// Returns true if a wait of the caller would stop the event loop.
  bool stops_loop() const { return !Fiber::current() && std::this_thread::get_id() == loop_thread_; }
  /// Returns the latest answer for a directory of the settings, and asks again without waiting.
  Result<port::DiskSpace> latest_space(const std::string& path);
  /// Returns nullopt if the share answers in time.
  std::optional<port::SlowShare> slowness();
  /// Lets all present and later calls fail, because the process ends.
  void end();
  const std::string& mount_point() const { return mount_point_; }

 private:
  using Clock = std::chrono::steady_clock;
  using Lock = std::unique_lock<std::mutex>;
  struct Call {
    Job job;
    Kind kind = Kind::read;
    std::shared_ptr<Fiber::Bell> bell{};  // of its caller
    Clock::time_point begun_at{};
    bool done = false;
    bool overdue = false;
  };
  struct Space {
    std::optional<Result<port::DiskSpace>> latest;
    bool asked = false;
  };
  Result<> run(Job job, Kind kind, const Patience& patience);
  std::shared_ptr<Call> add(Job job, Kind kind);
  std::shared_ptr<Call> add_probe();
  bool ends_in_time(Lock& lock, Call& call);
  std::unexpected<Error> give_up(const std::shared_ptr<Call>& call);
  void serve();
  void note_end(Call& call);
  std::unexpected<Error> no_answer() const;

  const std::string mount_point_;
  const std::thread::id loop_thread_;
  std::mutex mutex_;
  std::condition_variable added_;
  std::condition_variable done_;
  std::deque<std::shared_ptr<Call>> queue_;     // one for each waiting caller and each closed handle
  std::vector<std::shared_ptr<Call>> running_;  // the oldest first
  std::map<std::string, Space> spaces_;
  size_t threads_ = 0;
  size_t idle_ = 0;
  size_t overdue_ = 0;
  size_t overdue_writes_ = 0;  // no call begins meanwhile, or it could be overwritten
  Duration slow_time_{};       // of the recent slow calls
  Clock::time_point slow_call_at_;
  Clock::time_point slow_until_;
  bool ended_ = false;
};

}  // namespace ph::io
