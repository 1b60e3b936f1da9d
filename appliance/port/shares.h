// Shares: the file systems whose calls wait for a server, and the means to use them without a stop of the event loop
// (io/docs/file_shares.md). Code for local disks needs none of this. Event plane's loop, unless a member says
// otherwise.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "port/files.h"
#include "port/loop.h"

namespace ph::port {

/// The loop of the code that uses a share. Its tasks and timers run on the thread of the event loop, one at a time and
/// in order. While a task waits for a call of files(), the event loop goes on, and only the later tasks wait.
///
/// Other code may read the state of the strand's objects at any time, but changes it only in a task. A task must not
/// hold a lock during a call, nor call back into code that is not written for such a pause.
class Strand : public Loop {
 public:
  /// Begins the task at once, unless the strand is busy.
  virtual void run(Task task) = 0;
  /// Returns true from the beginning of a task until the end of the last one.
  virtual bool busy() const = 0;
  /// Stops the event loop until the strand is not busy, and returns true then. All such waits together take at most
  /// 50 ms of each second.
  virtual bool wait_briefly() = 0;
  /// The same with a limit of its own, for a start.
  virtual void wait(Duration most) = 0;
  /// Any thread may use the result.
  virtual Files& files() = 0;
  /// Returns a disk thread of its own. A job begins only after the earlier jobs of the node's disk thread.
  virtual DiskQueue& own_disk() = 0;
  /// Returns the node's disk thread, for jobs that use no share. Those of run_aside() go to own_disk().
  virtual DiskQueue& node_disk() = 0;
  virtual Result<std::unique_ptr<Watcher>> make_watcher(WatchFn watch) = 0;
};

/// Runs `work` on the strand, and returns its result if that takes only a moment. Otherwise it still runs.
template <class Work>
auto ask_briefly(Strand& strand, Work work) -> std::optional<decltype(work())> {
  const auto result = std::make_shared<std::optional<decltype(work())>>();
  strand.run([result, owned = std::move(work)]() mutable { result->emplace(owned()); });
  if (!*result) (void)strand.wait_briefly();
  return std::move(*result);
}

/// Shares are named by their mount points.
struct SharePlace {
  std::string path;                // without symbolic links, up to the share
  std::string share;               // empty: the path is local
  std::vector<std::string> below;  // shares that are mounted below the path
};

struct SlowShare {
  std::string mount_point;
  Duration waiting{};      // the age of the oldest unanswered call
  bool in_change = false;  // a call that creates, renames or deletes has waited for seconds
};

enum class Patience : uint8_t {
  endless,
  limited,  // a call fails with ETIMEDOUT if the share does not answer, unless it changes a directory
  none,     // each new call fails, and those that wait give up, unless they have begun to change a directory
};

class Shares {
 public:
  virtual ~Shares() = default;
  /// Makes no call on a share. The one with the node's data directory counts as a local disk.
  virtual SharePlace locate(const std::string& path) = 0;
  /// Returns files with limited patience, for any thread. On the event loop, space() of a share returns its previous
  /// answer without a wait. Other calls would stop the loop.
  virtual Files& files() = 0;
  /// Returns the strand of this name, which lives as long as this object.
  virtual Strand& strand(const std::string& name, Patience patience) = 0;
  /// Ends the patience of all strands after a moment, so that their users can stop. strand() sets it again.
  virtual void end_patience() = 0;
  /// Returns true while any strand is busy. Its users must not be destroyed then, unless the loop has ended.
  virtual bool busy() const = 0;
  virtual std::vector<SlowShare> slow() = 0;
};

}  // namespace ph::port
