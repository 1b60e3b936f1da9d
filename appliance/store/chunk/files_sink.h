// FilesSink: the "files" target, which writes chunks like LSD or one plain log per category. Owned by the event plane's
// loop; its writers run on the disk thread, in flush().
//   chunks  <dir>/<category>/<category>-YYYY-MM-DD_NNNNNN[.gz|.zst], and a symlink <category>_current to the open
//           chunk. Consumers read each chunk whose name sorts before the link's target (chunk_writer.h)
//   plain   <dir>/<category>[.gz|.zst], appended. Lines go through a journal first, so that a consumer that follows
//           the file never reads bytes that a crash removes (plain_writer.h, journal.h)
// Commit order: write, fdatasync (for a new file also its directory and the parent), then the store batch {file ->
// committed size, entries of the caller}, then the acknowledgement. After a start the open chunk is truncated to its
// committed size, after saving the cut bytes, and is never extended. After a failed write or sync the file is
// abandoned: it keeps its committed size, and the next group goes to a new chunk. Each group makes its own gzip member
// or zstd frame, so a committed size always ends one (compressor.h). Small ones are joined later (repacker.h).
// A small append to an open chunk has a copy in the store batch instead of the fdatasync (commit/deferred_syncs.h).
// The origin, topic and time of the lines in chunks follow after their sync, and get none (context_files.h).
//
// Retention and quotas (stored_sizes.h, retention.h) examine a few files with each group. A quota is compared with
// the last result plus the bytes appended since. It can be exceeded by one frame of lines, and by files of other
// programs.
//
// Store keys: f/c/<category> (category_entry.h), f/h/ (chunk_record.h), f/journal (journal.h), f/totals
// (sink_totals.h), f/dir (known_directory.h), e/ (consumers.h).
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "base/data_level.h"
#include "base/limits.h"
#include "base/metrics.h"
#include "base/result.h"
#include "base/time.h"
#include "codec/event/block.h"
#include "core/envelope/envelope.h"
#include "core/settings/files.h"
#include "port/files.h"
#include "port/keyed_store.h"
#include "port/loop.h"
#include "port/shares.h"
#include "store/chunk/chunk_index.h"
#include "store/chunk/retention.h"
#include "store/commit/committer.h"

namespace ph::chunk {

class Consumers;

using settings::FileMode;
using settings::MessageFormat;
using settings::OnQuota;
using CategoryOptions = settings::Category;

struct FilesSinkOptions : settings::Files {
  bool utc() const { return timezone == settings::Timezone::utc; }

  std::string state_directory;    // <data_dir>/files: journal of plain logs, bytes cut in recovery
  std::string context_directory;  // for the context of chunks (context_files.h); empty: none is stored
  size_t open_files_max = 512;    // then the least recently used is closed
  // files of a group that are synced separately; for more, the whole file system is synced
  size_t sync_each_max = 32;
  commit::DiskReserve* reserve = nullptr;  // of the directory's file system; no lines are written to its reserve
  Consumers* consumers = nullptr;          // null: there are no named ones
  // If the directory is on a share: the loop of the sink and its committer. Only tasks of that strand may then call
  // refuses(), block_reason(), displaces() and append().
  port::Strand* strand = nullptr;
  std::function<Result<>()> lock{};  // with `strand`: keeps other nodes out of the directory
  // decides on repacked chunks, marks, and deletions at the reserve
  std::function<DataLevel()> data_level = [] { return kCurrentLevel; };
  envelope::Here here{};
  // An envelope can be much longer than its event. At this size of unwritten lines, categories with envelopes wait.
  uint64_t unwritten_max = 128UL << 20;
};

struct FilesSinkStats {
  // since the sink was created; stored in the batch of the counted lines
  uint64_t events = 0;
  uint64_t bytes = 0;
  uint64_t chunks = 0;
  uint64_t rejected = 0;  // a crash can lose the last second
  uint64_t recovered_cut_bytes = 0;
  uint64_t expired_chunks = 0;  // a crash can lose the last ones
  uint64_t expired_bytes = 0;
  uint64_t over_max_chunks = 0;
  uint64_t over_max_bytes = 0;
  uint64_t over_quota = 0;  // part of rejected
  // now
  uint64_t open_categories = 0;
  uint64_t stored_bytes = 0;   // as of the last scan; 0 without retention and quotas
  uint64_t stored_chunks = 0;  // likewise
  uint64_t pending_bytes = 0;  // limited by the windows of the callers
  // since the start
  uint64_t vanished_chunks = 0;
  uint64_t shortened_chunks = 0;
  uint64_t abandoned_chunks = 0;
  uint64_t repacked_chunks = 0;
  uint64_t damaged_entries = 0;
  uint64_t late_commits = 0;
  uint64_t maybe_duplicate = 0;
  uint64_t displaced = 0;
  uint64_t expired_categories = 0;
  uint64_t without_context = 0;
  uint64_t deleted_for_space = 0;  // chunks; part of over_max_chunks
  std::string alarm;               // reason why no lines can be written; empty: none

  using Self = FilesSinkStats;
  static constexpr Metric<Self> kMetrics[] = {
      PH_METRIC(events, {"files_events_total", "Events written to files."}),
      PH_METRIC(bytes, {"files_written_bytes_total", "Bytes of these events."}),
      PH_METRIC(chunks, {"files_chunks_total", "Chunks begun."}),
      PH_METRIC(rejected, {"files_rejected_total", "Events refused."}),
      PH_METRIC(recovered_cut_bytes,
                {"files_cut_bytes_total", "Bytes cut from files after a crash because they were not acknowledged."}),
      PH_METRIC(expired_chunks, {"files_chunks_expired_total", "Chunks deleted because of their age."}),
      PH_METRIC(expired_bytes, {"files_expired_bytes_total", "Bytes of these chunks."}),
      PH_METRIC(over_max_chunks,
                {"files_chunks_over_size_total", "Chunks deleted because of the maximum size of all files."}),
      PH_METRIC(over_max_bytes, {"files_over_size_bytes_total", "Bytes of these chunks."}),
      PH_METRIC(deleted_for_space,
                {"files_chunks_deleted_for_space_total",
                 "Those of these chunks that were deleted early, because the disk was nearly full."}),
      PH_METRIC(over_quota, {"files_over_quota_total", "Events refused because of a quota."}),
      PH_METRIC(open_categories, {"files_open_categories", "Categories in use."}),
      PH_METRIC(expired_categories,
                {"files_categories_expired_total", "Empty categories that were removed to make room for new ones."}),
      PH_METRIC(stored_bytes, {"files_stored_bytes", "Size of all files."}),
      PH_METRIC(stored_chunks,
                {"files_stored_chunks", "Closed chunks under retention or a quota; each uses an inode."}),
      PH_METRIC(repacked_chunks, {"files_chunks_repacked_total", "Chunks that were compressed again as a whole."}),
      PH_METRIC(pending_bytes, {"files_pending_bytes", "Events that are not on disk yet."}),
      PH_METRIC(vanished_chunks,
                {"files_chunks_vanished_total", "Open chunks that another program removed or replaced."}),
      PH_METRIC(shortened_chunks,
                {"files_chunks_shortened_total", "Chunks from which another program removed acknowledged lines."}),
      PH_METRIC(abandoned_chunks,
                {"files_chunks_abandoned_total", "Chunks closed early because a write or sync failed."}),
      PH_METRIC(damaged_entries, {"files_entries_damaged_total", "Unreadable entries of the store or the journal."}),
      PH_METRIC(late_commits, {"files_late_commits_total",
                               "Groups that the store reported as failed but kept; their lines may be repeated."}),
      PH_METRIC(maybe_duplicate,
                {"files_possible_duplicate_total",
                 "Events copied to a plain log again because the file of the first attempt is missing."}),
      PH_METRIC(without_context,
                {"files_without_context_total", "Events that were stored without their context, which had no room."}),
      PH_METRIC(displaced, {"files_displaced_total",
                            "Copies to another file, because another entry is in place of the plain log."}),
  };
};
static_assert(all_declared<FilesSinkStats>(sizeof(FilesSinkStats::alarm)));
/// A category whose events cannot be written now: another entry is in place of its file or directory, its stored state
/// is unreadable, or a quota is used up.
struct BlockedCategory {
  std::string_view code;  // of an alarm
  std::string path;
  std::string text;
};

/// Bytes that the caller has accepted and will append with its next group. Quotas include them.
struct Planned {
  uint64_t category = 0;  // of the same category
  uint64_t all = 0;
};

/// The chunks that the disk reserve would cost now at kCurrentLevel, but does not at the node's data level.
struct ReservePreview {
  std::map<std::string, Usage> categories;
  bool partial = false;   // there are further chunks
  bool counting = false;  // the disk is short, and the next round of scans has the result
};

class FilesSink : public commit::Participant {
 public:
  /// Opens the sink: reads the store, creates the directories and finds the rest of the journal. Categories are
  /// recovered one after the other later. Errors: file.*, chunk.newer_version, errors of the store.
  static Result<std::unique_ptr<FilesSink>> open(FilesSinkOptions options, port::Loop& loop, port::Files& files,
                                                 port::KeyedStore& store, commit::Committer& committer);
  ~FilesSink() override = default;

  /// Returns the reason why events of this category become dead letters (invalid name, too many categories, quota with
  /// on_quota = "dead_letter"); empty if the category is accepted. It then counts for categories_max. Do not call it
  /// again before append(), because the result may change.
  virtual std::string_view refuses(std::string_view category, Planned planned = {}) = 0;
  /// Returns true if the category counts for categories_max. obstacle() adds none.
  virtual bool knows(const std::string& category) const = 0;
  /// Makes room at a limit: the oldest empty ones of these categories stop counting, and are removed soon. Examines the
  /// files of each. Returns false if no further one is empty.
  virtual bool expire_empty(const std::vector<std::string>& categories) = 0;
  /// Returns the temporary reason why lines of the category cannot be written: another entry in place of its file or
  /// directory, a used up quota, or an unreadable stored state, which is read again after 1 s, later every 30 s. Empty
  /// if there is none, and for categories that refuses() refuses. The caller keeps the lines and asks again. There is
  /// an alarm while the reason exists.
  virtual std::string_view block_reason(std::string_view category, Planned planned = {}) = 0;
  /// Returns true if append() writes lines of a blocked category to another file, for sources that cannot wait.
  virtual bool displaces(std::string_view category) = 0;
  /// Returns false while only the reserve of the disk is left. The caller keeps its lines and asks again.
  virtual bool room() = 0;
  /// Checks the blocked categories again and returns those that are still blocked, including used up quotas.
  virtual std::vector<BlockedCategory> blocked_categories() = 0;
  /// Ends the wait for the former directory (files_directory_replaced): the one that is there now gets the events.
  /// Returns false if the sink does not wait, or cannot use that directory.
  virtual bool accept_directory() = 0;
  /// Adds the lines of a block to the pending group. The caller then makes a Committer::request that names this sink
  /// and contains its own entries, so that data and cursor or ranges are one commit. If the request fails, no part of
  /// it is kept: append the block again. A gap block writes no line. Requires an empty result of
  /// refuses(block.category). `peer_site` is the site of the sender of a block that comes straight from a link.
  virtual void append(const event::Block& block, std::string_view peer_site = {}) = 0;
  /// Runs `seen` for each block of events that is appended, until the returned handle is destroyed.
  [[nodiscard]] virtual std::shared_ptr<void> watch(std::function<void(const event::Block&)> seen) = 0;
  /// Begins the next round of retention now, unless one is under way. committing() returns true until its end.
  virtual void hurry_retention() = 0;
  virtual FilesSinkStats stats() const = 0;
  /// Returns the closed chunks that no named consumer keeps, as of the last scan.
  virtual Usage removable() const = 0;
  /// Returns the effect of finalizing, as of the last round of scans.
  virtual ReservePreview reserve_preview() const = 0;
};

}  // namespace ph::chunk
