// CopyBarrier: holds acknowledgements until a second node has the events of mirrored logs (service/mirror). It outlives
// the logs, so an acknowledgement also waits over a change of the settings. Event plane's loop.
//
// Bound: the window of each sender limits the acknowledgements that wait.
#pragma once

#include <cstdint>
#include <deque>
#include <vector>

#include "port/loop.h"

namespace ph::commit {

class CopyBarrier {
 public:
  class Log {
   public:
    virtual ~Log() = default;
    virtual uint64_t durable_end() const = 0;
    /// Returns true if the records below `end` may be acknowledged.
    virtual bool covers(uint64_t end) const = 0;
  };

  /// Returns true if wait() would run a task at once.
  bool open() const;
  /// Runs `task` when each log covers the records that are durable now. Tasks run in the order of the calls.
  void wait(port::Task task);
  /// Runs the tasks whose records are covered. Call it when the result of a covers() may have changed.
  void release();

  /// Sets the logs. Waiting tasks then need all durable records of these.
  void attach(std::vector<const Log*> logs);
  /// Forgets the logs. If there were any, all tasks wait until the next attach().
  void detach();

 private:
  struct Group {
    std::vector<uint64_t> ends;  // one for each log
    std::vector<port::Task> tasks;
  };

  std::vector<uint64_t> ends() const;
  bool covered(const Group& group) const;

  std::vector<const Log*> logs_;
  std::deque<Group> groups_;
  bool detached_ = false;
};

}  // namespace ph::commit
