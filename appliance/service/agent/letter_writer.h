// LetterWriter: writes the dead letters of one target, and repeats failed writes. The counters and cursors of the
// target are stored only while no letter is pending (ledger.h). Owned by an AgentSource.
#pragma once

#include <cstddef>
#include <functional>
#include <memory>
#include <vector>

#include "port/dead_letters.h"
#include "port/loop.h"
#include "service/agent/agent_run.h"
#include "service/agent/generation_table.h"

namespace ph::agent {

class LetterWriter {
 public:
  struct Parts {
    const AgentRun& run;
    port::Loop& loop;
    port::DiskQueue& disk;
    port::DeadLetters& dead_letters;
    AgentStats& stats;
  };

  /// `all_written` runs when the last pending letter is on disk.
  LetterWriter(const Parts& parts, std::function<void()> all_written)
      : parts_(parts), all_written_(std::move(all_written)), retry_(parts.loop.make_timer()) {}

  void write(port::DeadLetter letter);
  /// Returns the number of letters that are not on disk yet.
  size_t pending() const { return pending_; }
  /// Runs `task` when no letter is pending: now, if there is none.
  void when_written(port::Task task);

 private:
  void write(std::shared_ptr<port::DeadLetter> letter);

  const Parts parts_;
  std::function<void()> all_written_;
  size_t pending_ = 0;
  std::vector<port::Task> waiters_;
  std::vector<std::shared_ptr<port::DeadLetter>> failed_;
  std::unique_ptr<port::Timer> retry_;
};

}  // namespace ph::agent
