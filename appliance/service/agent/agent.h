// Agent: reads the files of producers and offers their lines as event sources, one per (route, target). The files are
// the spool: only tailed files whose target lags get a second copy. Upstreams and sinks pull from the sources.
//
//   scan          finds files and their generations               scan.h
//   source        one target's events: fair, in order, counted    agent_source.h
//   reader        bytes of a generation as blocks, verified       source_reader.h
//   tree          secure access to the files                      source_tree.h
//   selection     files and links of [[agent.directory]]          tree_selection.h
//   conversions   encoding, format and filters of each file       conversions.h
//   ledger        generations, cursors and counters on disk       ledger.h
//   ids           event ids of the lines, by run                  line_ids.h
//   sync          makes the lines of producers durable            source_sync.h
//   copier        copies waiting lines of tailed files            tail_copier.h
//   budget        limits the disk space of waiting lines          tail_budget.h
//   lost files    resumes in compressed rotations                 lost_files.h
//   past files    remembers the content of ended logs             past_files.h
//   retirement    rotation, proof that no writer is left, deletion   retirement.h
//
// Cursors of different targets are independent. Owned by the event plane's loop, or by a strand (split_agent.h); only
// store writes, syncs and dead letters run on the disk thread. Limits: open descriptors, memory for one block while
// reading, and the counters of AgentStats.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/limits.h"
#include "base/metrics.h"
#include "base/result.h"
#include "core/agent/line_packer.h"
#include "core/agent/multiline.h"
#include "core/settings/agent.h"
#include "port/dead_letters.h"
#include "port/event_source.h"
#include "port/files.h"
#include "port/keyed_store.h"
#include "port/loop.h"

namespace ph::tally {
class Book;
}

namespace ph::agent {

using settings::Oversize;

struct TargetOptions {
  std::string name;
  bool wants_far = false;       // deleted only when durable at the end of its way
  tally::Book* book = nullptr;  // of the path audit; unless the target is a link, only for discarded events
  bool link = true;             // its receivers can be asked whether they still have events
  bool spares = false;          // without `wants_far`: delivered files stay until then too, but only as spare copies
};
struct RouteOptions {
  std::string name;
  std::vector<TargetOptions> targets;
  std::vector<filter::Rule> filters{};
  std::string node_name{};  // not empty: the blocks have origin details
  std::string time_key{};
  std::vector<std::string> categories{};  // its patterns; empty for the default route
  std::function<void()> on_spare{};       // runs when a file has become a spare copy; may be null
};

/// How a category's files are read.
struct CategoryOptions {
  std::vector<std::string> masks;              // the first entry with a matching mask counts
  bool tail = false;                           // other programs rotate and delete the files; the agent only reads
  std::shared_ptr<const Multiline> multiline;  // null: a line is an event
  Encoding encoding = Encoding::raw;
  LogFormat format = LogFormat::lines;
};

/// Descriptors of deleted files with waiting lines, by generation.
using HeldFiles = std::map<StreamId, std::shared_ptr<port::File>>;

/// Protection of the lines in tailed files (docs/tail_copies.md).
struct TailOptions {
  std::string directory;  // of the copies
  /// Fails if copies of this size would take the space that the node reserves.
  std::function<Result<>(uint64_t bytes)> admit = [](uint64_t) { return Result<>(); };
  size_t descriptors_max = 0;  // for tailed files; at least AgentOptions::descriptors_max
  HeldFiles* held = nullptr;   // outlives the agents of a process
};

/// The delivered source files that stay only because their lines have not reached the end of their path.
struct SpareFiles {
  uint64_t spare_files = 0, spare_bytes = 0, spare_freed_files = 0;

  using Self = SpareFiles;
  static constexpr Metric<Self> kMetrics[] = {
      PH_METRIC(spare_files, {"agent_spare_files", "Delivered source files that are kept until the far end has them."}),
      PH_METRIC(spare_bytes, {"agent_spare_bytes", "Size of these spare copies."}),
      PH_METRIC(spare_freed_files,
                {"agent_spare_freed_files_total", "Spare copies that were given up for lack of space."}),
  };
};
static_assert(all_declared<SpareFiles>());

/// For one of several agents that use the same store (split_agent.h).
struct PartOptions {
  std::string suffix;  // of the keys that each agent has for itself; empty for the first one
  /// Returns true if this agent has the generations of a directory; empty: it has all.
  std::function<bool(std::string_view directory)> owns;
  std::shared_ptr<size_t> running;         // agents that have not stopped; null: there is only this one
  port::DiskQueue* source_disk = nullptr;  // for jobs in the source directory; null: the usual one
  bool has_share = false;                  // open() does not look at the source files, but examine_shares() does
  std::function<Result<>()> lock{};        // if `dir` itself is on a share: keeps other nodes out of it
};

/// The present run of the node.
struct RunOptions {
  std::string boot_id;   // of the running kernel; empty: unknown, taken as never rebooted
  uint64_t epoch = 0;    // random
  std::string ids_file;  // see line_ids.h; empty: the ids of lines depend on no run
  PartOptions part;      // the mounts of this run decide it
};

/// `dir` is absolute, without a trailing slash, or empty. Without `mode_set`, a directory that is not empty and has no
/// marker of the agent is refused, because mode spool deletes delivered files.
struct AgentOptions : settings::Agent {
  bool tails() const { return mode == settings::AgentMode::tail; }

  Duration poll = std::chrono::seconds(1);          // for directories that cannot be watched
  Duration flush = std::chrono::milliseconds(500);  // cursors are on disk this long after they moved, at the latest
  size_t descriptors_max = 64;
  size_t files_max = 200'000;             // tracked at once; of one user at most three quarters
  std::vector<CategoryOptions> compiled;  // from `categories`
  RunOptions run;
  std::vector<RouteOptions> routes;
  TailOptions tail;
  /// The route (index) of a category; nullopt: none, the file stays.
  std::function<std::optional<size_t>(std::string_view category)> route_of;
  /// Returns the offset at which to start a file that is seen for the first time; empty: 0. For files that another
  /// program has delivered in part (`posthouse migrate`).
  std::function<uint64_t(const std::string& path, const port::FileStat& stat)> begins_at;
};

/// Makes the watcher of the source directory; its callback runs on the loop. An empty factory: every directory is
/// polled.
using WatcherFactory = std::function<Result<std::unique_ptr<port::Watcher>>(port::WatchFn)>;

/// A file that stays, and why.
struct StayingFile {
  std::string path;
  std::string reason;
};

/// A last line without a newline, which a target has not got.
struct UnfinishedLine {
  std::string path;
  const port::EventSource* source = nullptr;
};
/// Do not call it after the end of the agent.
using UnfinishedLines = std::function<std::vector<UnfinishedLine>()>;

/// A condition that an operator must handle. `code` is stable; `code` and `about` identify the alarm.
struct AgentAlarm {
  std::string code;
  std::string about;
  std::string text;
  uint64_t count = 1;           // of an incident (service/admin/incident_kinds.h): the total so far
  uint64_t stranded_bytes = 0;  // that wait for the removed target which `about` names
};

struct AgentStats {  // Large class: one member per metric
  // now
  uint64_t generations = 0, descriptors = 0, directories_watched = 0, directories_polled = 0;
  uint64_t rotated_waiting = 0, over_quota = 0, held_groups = 0, staying_total = 0, unreadable = 0;
  // since the start
  uint64_t taken_back_bytes = 0, rotated = 0, deleted = 0, drained_after_unlink = 0, renamed = 0;
  uint64_t truncated = 0, copies = 0, replaced = 0, power_cuts = 0, vanished = 0, renewed = 0;
  uint64_t newline_added = 0, joined_events = 0, locked_waits = 0, locked_too_long = 0, time_merges = 0;
  uint64_t oversize_lines = 0, oversize_bytes = 0, hole_bytes = 0, dropped_bytes = 0, mask_overruns = 0;
  uint64_t read_failures = 0, store_failures = 0, dead_letter_failures = 0, records_damaged = 0;
  uint64_t scans = 0, overflows = 0, syncs = 0, sync_failures = 0, syncs_postponed = 0;
  /// At most kStayingMax: bad category, no route, unreadable (as of the latest scan); no proof, held (as last tried).
  std::vector<StayingFile> staying;

  using Self = AgentStats;
  static constexpr Metric<Self> kMetrics[] = {
      {&Self::generations, "files", {"agent_files", "Source files with unfinished state."}},
      PH_METRIC(descriptors, {"agent_descriptors", "Open source files."}),
      PH_METRIC(directories_watched, {"agent_directories_watched", "Directories that report changes."}),
      PH_METRIC(directories_polled, {"agent_directories_polled", "Directories that are scanned periodically."}),
      PH_METRIC(rotated_waiting, {"agent_rotated_files", "Rotated files that wait for their deletion."}),
      PH_METRIC(over_quota, {"agent_over_quota_files", "Files of users with too many categories."}),
      {&Self::held_groups,
       "held_lanes",
       {"agent_held_groups", "Ordering groups whose events a target does not accept now."}},
      {&Self::staying_total,
       "kept_files",
       {"agent_kept_files", "Source files that are not read or not deleted; status has the reasons."}},
      {&Self::unreadable,
       "unreadable_files",
       {"agent_unreadable_files", "Source files and directories that cannot be read."}},
      PH_METRIC(taken_back_bytes,
                {"agent_taken_back_bytes_total", "Bytes to read again because a target did not accept them."}),
      PH_METRIC(rotated, {"agent_rotated_total", "Source files rotated."}),
      PH_METRIC(deleted, {"agent_deleted_total", "Source files deleted after delivery."}),
      PH_METRIC(drained_after_unlink, {"agent_drained_after_delete_total",
                                       "Deleted source files that received further lines, which were delivered."}),
      PH_METRIC(renamed, {"agent_renamed_total", "Source files renamed by their producers."}),
      PH_METRIC(truncated, {"agent_truncated_total", "Source files truncated or rewritten in place."}),
      PH_METRIC(copies, {"agent_copies_total",
                         "Copies made by copy-truncate rotation, read from where the original had been read to."}),
      PH_METRIC(replaced, {"agent_replaced_total", "Source files whose inode another file uses now."}),
      PH_METRIC(power_cuts,
                {"agent_power_cut_files_total", "Source files continued as new streams after a power cut."}),
      PH_METRIC(vanished, {"agent_vanished_total", "Source files deleted by other programs before delivery."}),
      PH_METRIC(renewed, {"agent_streams_renewed_total",
                          "Streams with a new id, because a receiver had more of their events than this node."}),
      PH_METRIC(newline_added,
                {"agent_newlines_added_total", "Last lines of a file that were delivered without their newline."}),
      PH_METRIC(joined_events, {"agent_joined_events_total", "Events of several lines."}),
      PH_METRIC(mask_overruns,
                {"agent_mask_overruns_total",
                 "Events of source files in which redaction reached its scan limit; summed over targets."}),
      PH_METRIC(locked_waits, {"agent_locked_waits_total", "Waits for a file that its writer had locked."}),
      PH_METRIC(locked_too_long,
                {"agent_locked_too_long_total", "Locked files read without the lock after the maximum wait."}),
      PH_METRIC(time_merges, {"agent_time_merges_total", "Times that a long backlog got coarser arrival times."}),
      PH_METRIC(oversize_lines, {"agent_oversize_lines_total", "Lines longer than the maximum."}),
      PH_METRIC(oversize_bytes, {"agent_oversize_bytes_total", "Bytes of oversize lines that were not delivered."}),
      PH_METRIC(hole_bytes, {"agent_hole_bytes_total",
                             "Bytes of holes in source files, which are not delivered; summed over targets."}),
      PH_METRIC(dropped_bytes,
                {"agent_dropped_bytes",
                 "Bytes truncated or deleted before they were read, less those found again; summed over targets."}),
      PH_METRIC(read_failures, {"agent_read_failures_total", "Failed reads of source files."}),
      PH_METRIC(store_failures, {"agent_store_failures_total", "Failed writes of cursors; they are repeated."}),
      PH_METRIC(dead_letter_failures,
                {"agent_dead_letter_failures_total", "Failed writes of dead letters; they are repeated."}),
      PH_METRIC(records_damaged, {"agent_records_damaged_total", "Unreadable records of source files and cursors."}),
      PH_METRIC(syncs, {"agent_syncs_total", "Syncs of source files that had grown."}),
      PH_METRIC(sync_failures, {"agent_sync_failures_total", "Failed syncs of source files."}),
      PH_METRIC(syncs_postponed,
                {"agent_syncs_postponed_total", "Source files that a full round of syncs left for the next one."}),
      PH_METRIC(scans, {"agent_scans_total", "Scans of all directories."}),
      PH_METRIC(overflows,
                {"agent_notifications_lost_total", "Overflows of the kernel's queue of file changes; a scan follows."}),
  };
};
static_assert(all_declared<AgentStats>(sizeof(AgentStats::staying)));
inline constexpr size_t kStayingMax = 100;

struct TailStats {
  uint64_t tail_copy_bytes = 0, tail_copied_bytes = 0, tail_copy_failures = 0, archives = 0, ignored_bytes = 0;
  uint64_t tail_held_bytes = 0, tail_freed_bytes = 0, returned_files = 0;

  using Self = TailStats;
  static constexpr Metric<Self> kMetrics[] = {
      PH_METRIC(tail_copy_bytes, {"agent_tail_copy_bytes", "Disk space of the copies of tailed files."}),
      PH_METRIC(tail_copied_bytes,
                {"agent_tail_copied_bytes_total", "Bytes written to copies of tailed files while a target lagged."}),
      PH_METRIC(tail_copy_failures,
                {"agent_tail_copy_failures_total", "Failed disk operations on copies of tailed files."}),
      PH_METRIC(archives, {"agent_compressed_rotations_total", "Compressed rotations that the agent has read."}),
      PH_METRIC(ignored_bytes,
                {"agent_ignored_bytes_total", "Bytes of tailed files that start_at or ignore_older has skipped."}),
      PH_METRIC(tail_held_bytes,
                {"agent_tail_held_bytes", "Disk space of deleted logs that only the agent still has open."}),
      PH_METRIC(tail_freed_bytes,
                {"agent_tail_freed_bytes_total", "Disk space of deleted logs and copies that the budget has freed."}),
      PH_METRIC(returned_files,
                {"agent_returned_files_total", "New files that continue a vanished log, as their content shows."}),
  };
};
static_assert(all_declared<TailStats>());

/// The files that are not selected, by their name or place, as of the latest scan.
struct SkippedFiles {
  uint64_t total = 0;
  std::vector<StayingFile> first;  // at most kStayingMax

  using Self = SkippedFiles;
  static constexpr Metric<Self> kMetrics[] = {
      {&Self::total,
       "skipped_files",
       {"agent_skipped_files", "Files that are not read because of their name or place; status has the reasons."}},
  };
};
static_assert(all_declared<SkippedFiles>(sizeof(SkippedFiles::first)));

namespace errors {
inline constexpr ErrorCode unmarked{"agent.unmarked"};
}  // namespace errors

class Agent {
 public:
  /// Loads the stored state, lists all files and verifies the known ones. Arguments passed by reference must outlive
  /// the agent. Errors: file.* if the source directory cannot be listed, agent.unmarked, agent.newer_version, store.*.
  static Result<std::unique_ptr<Agent>> open(AgentOptions options, port::Loop& loop, port::DiskQueue& disk,
                                             port::Files& files, WatcherFactory watcher, port::KeyedStore& store,
                                             port::DeadLetters& dead_letters, NodeId node);
  virtual ~Agent() = default;

  /// One per route and target, in the order of the options. They live as long as the agent.
  virtual std::vector<port::EventSource*> sources() = 0;
  /// Begins to watch, hand out, rotate and delete.
  virtual void start() = 0;
  /// Looks at the source files on shares, as open() does for local ones. Call it before the targets start. If a share
  /// is slow, this goes on in the background, and the start of its files follows. Errors are alarms.
  virtual void examine_shares() = 0;
  /// Hands out nothing more and writes everything down; `done` runs on the loop once that is on disk.
  virtual void stop(port::Task done) = 0;
  /// Returns false if the agent does not run yet, or any more.
  virtual bool running() const = 0;
  /// Looks for new files and lines now, if it runs. Then `done` runs.
  virtual void scan(port::Task done) = 0;
  /// Stores the cursors, and deletes the tail copies that no target needs any more. Then `done` runs, unless the agent
  /// stops before.
  virtual void store_cursors(port::Task done) = 0;
  /// Notes where the files end now. When the marks of the sources from the same moment are settled, the result lists
  /// the lines that had begun by now, and that these marks have not waited for.
  virtual UnfinishedLines mark_last_lines() const = 0;
  virtual AgentStats stats() const = 0;
  /// Returns stats().generations without a visit to each file.
  virtual size_t tracked_files() const = 0;
  virtual SpareFiles spare_files() const = 0;
  /// Returns the number of spare copies that the limit of tracked files permits.
  virtual size_t spare_files_max() const = 0;
  /// Gives up the oldest spare copy, and deletes it soon. Requires that there is one.
  virtual void free_spare() = 0;
  virtual TailStats tail_stats() const = 0;
  virtual SkippedFiles skipped() const = 0;
  virtual std::vector<AgentAlarm> alarms() const = 0;
};

}  // namespace ph::agent
