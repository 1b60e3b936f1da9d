// Retirement: rotates source files and deletes them without losing a line.
//
//   live      due by size or age: its record is made durable, then it is renamed (never over an existing file) to a
//             unique name in the agent's hidden directory. It can no longer be opened by path; programs that have it
//             open can continue to write, and the agent continues to read.
//   retiring  after a grace period, when the stored cursor of each target is at the end: a write lease on the agent's
//             only descriptor proves that no other process has it open. A last line without newline is delivered now.
//             While a relay may still lose its lines, the file stays as a spare copy, unless free_spare() gives it up.
//             Then: size unchanged, lease intact, unlink, lease intact. If another process opened the file in between,
//   draining  the lease detects it: the descriptor is kept, and further lines are delivered until a second lease.
//   ended     directory synced, cursors settled, records removed, receivers informed.
// Files of categories with mode `tail` are never rotated or deleted. Without the proof (a writer, another user's file
// without CAP_LEASE, NFS, a hard link) the file stays, and the status has the reason; other files continue. A crash
// while draining loses lines that a program wrote to the unlinked file.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>
#include <unordered_set>
#include <vector>

#include "service/agent/agent_run.h"
#include "service/agent/generation_table.h"

namespace ph::agent {

class Ledger;
class LostFiles;
class Scanner;
class SourceReader;
class TailCopier;
class TailCopyFiles;

class Retirement {
 public:
  struct Parts {
    const AgentOptions& options;
    const AgentRun& run;
    port::Loop& loop;
    port::DiskQueue& source_disk;
    const SourceTree& tree;
    AgentStats& stats;
    GenerationTable& table;
    Ledger& ledger;
    SourceReader& reader;
    TailCopyFiles& copy_files;
    TailCopier& copier;
    LostFiles& lost_files;
    Scanner& scanner;
  };

  explicit Retirement(const Parts& parts);

  /// Makes the hidden directory. Until it is there, durably, nothing is rotated.
  void start();
  void stop() { timer_->cancel(); }

  /// Schedules the next step of the generation. Call it after each change that may allow this step.
  void consider(Generation& g);
  /// The last name of the file is removed, and only our descriptor is left: delivers the rest and further lines.
  void drain(Generation& g);
  /// The generation is about to go.
  void forget(Generation& g);
  const SpareFiles& spare_files() const { return spare_; }
  /// Gives up the oldest spare copy. Requires that there is one.
  void free_spare();
  /// Adds an alarm for each directory in which delivered files stay because the agent may not move or delete them.
  void add_alarms(std::vector<AgentAlarm>& to) const;

 private:
  struct Refusal {
    std::string cause;
    Instant until;  // a file that still cannot be deleted is tried again before
  };
  void make_hidden_directory();
  void note_refusal(const std::string& directory, const Error& why);
  void schedule(Generation& g, Duration after);
  void unschedule(Generation& g);
  void arm();
  void run_due();
  void step(Generation& g);
  void step_live(Generation& g);
  void rename_away(StreamId id);
  void step_retiring(Generation& g);
  bool proven_free(Generation& g, port::File& file);
  void unlist_spare(const Generation& g);
  void unlink(Generation& g, port::File& file);
  void step_draining(Generation& g);
  void removed(Generation& g);
  void sync_removals();
  void replaced_by_another(port::Directory& from, const Generation& g, port::Directory& hidden, const std::string& name,
                           const port::FileStat& moved);
  void step_ended(Generation& g);
  bool stored_to_end(const Generation& g);
  void hold(Generation& g, std::string_view reason, Duration retry);
  void hold_and_back_off(Generation& g, std::string_view reason);
  bool too_many_waiting(const Generation& g);

  const Parts parts_;
  std::unique_ptr<port::Timer> timer_;
  Instant armed_{};
  std::map<std::pair<Instant, uint64_t>, StreamId> queue_;  // (due, id)
  /// Rotated files of each group that some target had not acknowledged when they were last looked at.
  std::unordered_map<std::string, std::unordered_set<StreamId>> unacknowledged_;
  std::map<std::string, std::vector<StreamId>> removed_;           // by directory; not synced yet
  std::map<std::pair<uint64_t, StreamId>, uint64_t> spare_sizes_;  // by the order of the file, and its id
  SpareFiles spare_;
  bool syncing_ = false;
  bool making_hidden_ = false;
  bool hidden_durable_ = false;
  std::optional<Error> no_hidden_directory_;  // why there is none
  std::map<std::string, Refusal> refusals_;   // by directory, at most kRefusalsMax
};

}  // namespace ph::agent
