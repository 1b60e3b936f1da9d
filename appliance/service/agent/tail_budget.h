// TailBudget: limits the disk space that the agent takes for the waiting lines of tailed files (docs/tail_copies.md).
// Owned by TailCopyFiles.
//
// A rotation deletes old logs to make room. If the agent kept them open through an outage, the disk would fill, and the
// writes of the application would fail. So on each file system, the deleted files that only the agent holds and the
// tail copies share one budget: half of the space that would be free without them. Beyond it, the oldest lines are
// given up, and count as dropped.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "service/agent/agent_run.h"
#include "service/agent/generation_table.h"

namespace ph::agent {

class Disposal;
class SourceReader;
class TailCopier;
class TailCopyFiles;

class TailBudget {
 public:
  struct Parts {
    const AgentOptions& options;
    const AgentRun& run;
    port::Loop& loop;
    TailStats& tail_stats;
    GenerationTable& table;
    SourceReader& reader;
    Disposal& disposal;
    TailCopyFiles& copy_files;
    TailCopier& copier;
  };

  TailBudget(const Parts& parts, port::Files& files);

  /// Begins to watch the copies of the previous run.
  void start();
  /// Counts the open file of a generation from its deletion until it is closed.
  void hold(Generation& g);
  /// Returns file.no_space if the copy of a generation may not grow. The directory of the copies must exist.
  Result<> admit(const Generation& g, uint64_t growth);
  uint64_t held_bytes() const;

 private:
  struct Held {
    uint64_t device = 0;
    uint64_t bytes = 0;     // 0 while the file has a name, or another process has it open
    uint64_t position = 0;  // the lines before it are delivered or copied
    Instant moved_at{};
  };
  struct HeldSum {
    uint64_t bytes = 0;
    uint64_t moving = 0;  // of files that are being delivered or copied, and so are about to be closed
    std::string directory;
  };
  /// The limits of one file system.
  struct Limits {
    uint64_t budget = 0;
    uint64_t peak = 0;  // includes the moving files
    uint64_t room = 0;  // the space that would be free without the agent
  };
  /// The result of the last make_room() on a file system.
  struct Freed {
    uint64_t bytes = 0;
    uint64_t room = 0;
    Instant at{};
  };

  void measure(Generation& g, Held& held);
  void measure_all();
  bool moves(const Held& held) const;
  void check_within(Duration delay);
  void check();
  uint64_t kept_on(uint64_t device) const;
  std::optional<Limits> limits_of(uint64_t device) const;
  bool exceeds(uint64_t device, const Limits& limits) const;
  std::vector<uint64_t> exceeded_disks() const;
  void make_room(uint64_t device);
  void close_if_copied(Generation& g);
  void close_held(Generation& g);
  void give_up_first_part(Generation& g);

  const Parts parts_;
  port::Files& files_;
  const bool kubernetes_;
  std::unique_ptr<port::Timer> timer_;
  Instant due_{};
  std::map<StreamId, Held> held_;
  std::map<uint64_t, HeldSum> sums_;  // by device
  std::map<uint64_t, Freed> freed_;   // likewise
  std::set<uint64_t> log_devices_;    // of the files that have copies
  std::optional<uint64_t> copies_device_;
  bool making_room_ = false;
};

}  // namespace ph::agent
