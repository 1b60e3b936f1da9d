// Generation and Cursor: one incarnation of a source file, and one target's place in it. GenerationTable creates and
// destroys them. On disk they are the records of core/agent/records.h.
//
// Their direct members are facts that all parts of the agent share. State that belongs to one job, such as syncing or
// deleting the file, is a struct of its own, whose comment names the code that has this job.
#pragma once

#include <array>
#include <cstdint>
#include <list>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/ids.h"
#include "base/time.h"
#include "core/agent/conversion_records.h"
#include "core/agent/event_packer.h"
#include "core/agent/fingerprint.h"
#include "core/agent/records.h"
#include "core/agent/source_name.h"
#include "core/link/range_set.h"
#include "port/files.h"
#include "service/agent/arrival_times.h"

namespace ph::agent {

class AgentSource;
struct Generation;
struct RouteOptions;

/// A batch that was handed out and is not settled.
struct Handed {
  uint64_t last = 0;
  CursorFingerprint window;  // ends at last
  WallTime at{};
  uint64_t events = 0;
  uint64_t lost_bytes = 0;  // of a gap for a damaged copy
};
/// Events below `last` that went to the dead letters instead.
struct DeadRange {
  uint64_t last = 0;
  uint64_t events = 0;
};

/// Positions that may have been in flight when the process ended, of a file that cannot be read again. They end at
/// Cursor::end. Receivers are asked for them. Positions that neither a receiver nor a copy of the file has are dropped.
struct Loss {
  uint64_t first = 0;    // the settled position at that time, or the end of the tail copy
  uint64_t handed = 0;   // handed out up to here, according to the store
  link::RangeSet found;  // at a receiver, or in a copy of the file
  bool counted = false;  // the receivers have responded, and missing positions count as dropped

  uint64_t missing_bytes(uint64_t last) const {
    uint64_t bytes = 0;
    for (const link::Range& r : found.missing(first, last)) bytes += r.last - r.first;
    return bytes;
  }
};

/// A stream of this cursor that was given up while its far acknowledgements were still to come.
struct Past {
  PastStream record;
  uint64_t far = 0;
};

/// A target that the generation's route had when the agent ran last, and has no more. Its lines were never delivered to
/// it.
struct FormerTarget {
  std::string name;
  uint64_t settled = 0;
  uint64_t waiting = 0;  // bytes behind that, once the file was looked at
};

/// The lines of a tailed file on the node's own disk (tail_copy_files.h).
struct TailCopy {
  struct Part {
    uint64_t first = 0;  // positions
    uint64_t last = 0;
    uint64_t bytes = 0;  // of its file
  };
  std::vector<Part> parts;   // ascending
  CursorFingerprint window;  // of the source file at end()
  bool appendable = false;   // this run has written the last part

  bool exists() const { return !parts.empty(); }
  uint64_t end() const { return parts.empty() ? 0 : parts.back().last; }
};
/// The frame of a tail copy that a cursor has read last.
struct CopyPlace {
  uint64_t part = 0;
  uint64_t offset = 0;
  uint64_t position = 0;
};

struct CategoryOptions;
struct Conversion;

/// The target may have got the lines below `until` in this conversion; null: unchanged.
struct PinnedConversion {
  uint64_t until = 0;
  const Conversion* conversion = nullptr;
};

/// The progress of SourceReader in making events of the lines at a cursor.
struct EventProgress {
  uint64_t tail_size = 0;                // file size since which an event of several lines may still go on,
  Instant tail_since{};                  // and since when
  std::list<FilteredRange> filtered;     // handed out and not settled
  std::vector<PinnedConversion> pinned;  // ascending
  std::optional<uint64_t> unsent_from;   // at a stop: no receiver has got these positions in this run
  bool parts_before = false;             // a split line behind `read` may have parts before it
  std::optional<Instant> split_since;    // the line at `read` has waited for its last part since then
  std::optional<Instant> awaited_until;  // younger files wait for its last event until then
  CopyPlace copy_place;
  uint64_t read_before = 0;          // the run before has handed out at least these positions
  bool sent_by_earlier_run = false;  // it had a receiver, which may have further positions
};

/// What a target does with the reserved positions of a cursor (reserved_positions.h).
enum class Demand : uint8_t {
  reads,
  waits,    // it has asked for events, and has not had their turn since the reservation began
  stopped,  // nothing more is reserved until it reads again
};

/// The end of the positions that may have been sent (reserved_positions.h).
struct Reservation {
  uint64_t durable = 0;  // receivers get no event above it
  uint64_t asked = 0;    // of the record written last; at or behind `durable`
  uint64_t read_when_asked = 0;
  uint64_t sent_below = 0;  // end of the positions that this run has handed out, or an earlier one has reserved
  Demand demand = Demand::reads;
  bool writing = false;  // a write was asked for
};

/// The streams under which a cursor has sent its lines (cursor_streams.h).
struct StreamHistory {
  std::vector<Past> past;  // streams before the present one, ascending
  uint64_t far_own = 0;    // of the present stream, which begins where the last past one ended
};

/// The state of a cursor in the store, kept by the Ledger.
struct StoredCursor {
  uint64_t settled = 0;  // durable, like the next two
  uint64_t far = 0;
  CursorFingerprint window;
  bool known = false;  // has a record, which may be on its way to the disk
  bool dirty = false;
  size_t dirty_at = 0;  // place in the ledger's list while dirty
};

struct Cursor {
  Generation* generation = nullptr;
  AgentSource* source = nullptr;  // null: the cursor of the TailCopier
  StreamId stream;                // the generation's id, unless it had to be renewed for this target
  uint64_t settled = 0;
  uint64_t far = 0;
  uint64_t read = 0;  // handed out up to here
  std::unique_ptr<Loss> lost;
  std::optional<uint64_t> end;              // set once nothing more can be read
  CursorFingerprint window;                 // ends at or below settled; the stored one
  CursorFingerprint read_window;            // ends at read
  std::optional<bool> in_oversize = false;  // read stands inside a line longer than line_max; nullopt: to be found out
  uint64_t stalled = 0;                     // file size at which no further whole line was found
  bool at_hole = false;                     // goes on behind a hole as soon as everything is settled
  bool again = false;                       // is read again at a time, not only when the file grows
  uint64_t queued_events = 0;
  uint64_t sent_before = 0;  // the target before this one may have got the lines up to here
  uint64_t dropped = 0;      // bytes behind `end` that were counted as dropped when the generation ended
  std::list<Handed> handed;
  std::vector<DeadRange> dead;
  std::vector<std::string> receivers;
  bool in_group = false;  // listed in its source's group as having data

  EventProgress events;
  Reservation reservation;
  StreamHistory streams;
  StoredCursor record;
};

/// The settings that apply to a generation. GenerationTable and Conversions look them up.
struct FileSettings {
  const CategoryOptions* options = nullptr;  // of its category
  const Conversion* conversion = nullptr;    // null: the lines stay as they are
  const RouteOptions* route = nullptr;
  std::string shown_path;  // by which the file was selected, without the suffix of a rotation
  FileFacts facts;
  /// By stream: the records up to here are the last parts of a line of the previous file (container_rotations.h).
  std::array<uint64_t, 2> joined_until{};
};

/// The last observations of the file by the Scanner.
struct FileSighting {
  bool verified = false;          // looked at since the process started
  bool unreadable = false;        // could not be opened when last tried
  bool awaits_copy = false;       // follows a truncation, and is read when the scanner has looked for the copy
  std::optional<uint32_t> owner;  // user id of the file's owner, once it was seen
  int64_t modified_ns = 0;
  uint64_t in_scan = 0;  // number of the last scan that found it
  uint32_t absences = 0;
  Instant absent_since{};
};

/// The descriptor and the locks of SourceReader.
struct OpenFile {
  std::shared_ptr<port::File> file;          // null while closed; a running sync shares it
  std::list<Generation*>::iterator place{};  // in one of the reader's lists, unless it is pinned
  bool tailed = false;                       // that list is the one of tailed files
  bool pinned = false;                       // the descriptor is the only way to the bytes
  bool big = false;                          // named x_big: its writers lock the file while they append
  std::optional<Instant> locked_since;
  std::optional<uint64_t> idle_size;  // for IdleFiles: the size that the file has had
  Instant idle_since{};               // since this time
};

/// The protection against power cuts: the syncs of SourceSync, and the marks of file_marks.h.
struct FileSync {
  uint64_t size = 0;                     // of the file when its last sync began
  std::vector<CursorFingerprint> marks;  // ascending
  bool marks_stored = false;
};

/// The times that Arrivals has given to the bytes of the file.
struct FileArrivals {
  ArrivalTimes times;
  ArrivalTimes::Pages stored_pages;
  bool pages_failed = false;  // their last write
  uint64_t written_end = 0;   // the bytes that the file had at first sight,
  WallTime written_at{};      // and its modification time then
};

/// Zeros in a tailed file that may still get their text (share_delays.h).
struct AwaitedZeros {
  uint64_t final_below = 0;
  uint64_t awaited_below = 0;  // the size of the file
  Instant since{};             // at this time
  bool block_reader = false;
};

/// The state of a file in tail mode.
struct TailState {
  TailCopy copied;
  uint64_t noted_size = 0;               // size when the TailCopier last had the record written
  bool written_unseen = false;           // a notification has reported a write since the file was closed and last found
  std::optional<Instant> shorter_since;  // its size may be stale
  AwaitedZeros zeros;
};

/// The state of a generation in the store, kept by the Ledger.
struct StoredGeneration {
  bool stored = false;
  bool has_reading = false;  // the store has a ReadingRecord
  bool dirty = false;
  size_t dirty_at = 0;  // place in the ledger's list while dirty
};

/// The progress of Retirement in rotating, deleting and forgetting the file.
struct RetirementState {
  Instant first_seen{};
  bool overdue = false;    // it has waited in a backlog, and is rotated as soon as it is delivered
  bool scheduled = false;  // in the retirement's queue, at `due`
  Instant due{};
  unsigned attempts = 0;  // to retire the file
  Instant not_before{};   // no rotation earlier: the last try failed
  Instant drained_since{};
  Instant kept_until{};      // not forgotten earlier: a copy may have its bytes
  bool removing = false;     // its directory is being synced
  bool forgetting = false;   // its records are being removed
  bool spare_freed = false;  // it does not wait for the end of its path
  std::string staying;       // why it was not deleted when last tried
};

struct Generation {
  StreamId id;
  Identity identity;
  GenerationState state = GenerationState::live;
  uint64_t boot = 0;
  uint64_t order = 0;  // of discovery: within a group the lower one is older
  Prefix prefix;
  std::string group;
  std::string category;
  std::string directory;
  std::string name;
  uint64_t size = 0;                   // greatest seen
  uint64_t proven = 0;                 // size of the file when its fingerprint last matched
  bool truncated = false;              // ended because its file was truncated in its place
  bool copy = false;                   // its file was made by copying: before it is read on it is looked at as such
  std::optional<uint64_t> final_size;  // proven: no writer will complete the last line, so deliver it as it is

  std::vector<std::unique_ptr<Cursor>> cursors;  // one per target of its route; empty: no route
  std::vector<FormerTarget> former;              // the file is kept for them

  FileSettings settings;
  FileSighting seen;
  OpenFile open;
  FileSync sync;
  FileArrivals arrivals;
  TailState tail;
  StoredGeneration record;
  RetirementState retirement;

  /// Returns true if the content is read from a compressed rotation (lost_files.h).
  bool in_archive() const { return identity == Identity{}; }
  bool in_hidden() const { return directory == kHiddenDirectory; }
  bool readable() const { return state != GenerationState::ended; }
};

/// Returns true if the next lines of the cursor come from the tail copy, because the file cannot be read.
inline bool reads_copy(const Cursor& c) {
  const Generation& g = *c.generation;
  return c.read < g.tail.copied.end() && (c.end || (g.seen.verified && g.seen.unreadable));
}
/// Whether the cursor has something that was not handed out yet: more than the partial line at which it stalled, that
/// partial line once it is known to be final, or a loss that receivers are to be asked for.
inline bool has_data(const Cursor& c) {
  const Generation& g = *c.generation;
  if (c.end) return c.read < *c.end;
  if (reads_copy(c)) return true;
  if (!g.seen.verified || g.size <= c.read) return false;
  return g.size > c.stalled || g.final_size == g.size;
}
/// Returns how much of its file an ended cursor has handed out, or will from the tail copy.
inline uint64_t handed_out(const Cursor& c) {
  return c.lost ? c.lost->handed : *c.end;
}
/// Returns true if all available bytes are sent and settled. The rest can be a last line without a newline.
inline bool all_settled(const Generation& g) {
  for (const auto& c : g.cursors)
    if (c->settled != c->read || (c->read != g.size && (c->stalled != g.size || g.final_size == g.size))) return false;
  return !g.cursors.empty();
}
/// Some target has not been handed out all that is known of it.
inline bool has_tail(const Generation& g) {
  for (const auto& c : g.cursors)
    if (c->read != g.size) return true;
  return false;
}

}  // namespace ph::agent
