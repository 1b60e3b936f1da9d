// AgentRun: the facts of one run of an agent, from open() to its destruction, and what it knows of the run before.
// The agent owns and changes it. Its parts only read it.
#pragma once

#include <cstdint>
#include <memory>
#include <set>
#include <utility>

#include "base/ids.h"
#include "port/loop.h"

namespace ph::agent {

struct LastRun {
  bool targets_known = false;  // each of its cursors has a record
  bool stopped_cleanly = false;
  bool examined = false;                // its generations were compared with the source files
  std::set<StreamId> of_other_parts{};  // its generations that other agents load; only until the start
};

struct AgentRun {
  NodeId node;
  uint64_t boot = 0;  // hash of RunOptions::boot_id; 0: unknown
  LastRun last{};
  bool running = false;                                        // start() is through and stop() was not called
  bool stopped = false;                                        // stop() was called
  std::shared_ptr<bool> alive = std::make_shared<bool>(true);  // posted tasks outlive the agent at shutdown
};

/// Runs `task` on the loop unless the agent is gone by then.
inline void post_if_alive(port::Loop& loop, const AgentRun& run, port::Task task) {
  loop.post([alive = run.alive, work = std::move(task)]() mutable {
    if (*alive) work();
  });
}

}  // namespace ph::agent
