// Scanner: files whose content changed or grew.
#include <utility>

#include "base/log.h"
#include "service/agent/agent_run.h"
#include "service/agent/agent_source.h"
#include "service/agent/ledger.h"
#include "service/agent/lost_files.h"
#include "service/agent/retirement.h"
#include "service/agent/scan.h"
#include "service/agent/share_delays.h"
#include "service/agent/source_options.h"

namespace ph::agent {

void Scanner::replaced(Generation& g, const port::FileStat& stat) {
  if (g.seen.verified && may_be_stale(parts_.options, parts_.loop, parts_.reader, g, stat)) {
    g.seen.unreadable = true;  // the next look reads again
    return rescan_within(kAbsentRescan);
  }
  ++parts_.stats.truncated;
  log_info("source_file_truncated",
           {{"path", source_path(parts_.options, g)}, {"size", stat.size}, {"size_before", g.size}});
  if (g.state == GenerationState::draining) return parts_.table.end(g);  // has no name to be found under again
  if (parts_.lost_files.resume(g)) {                                     // copied, truncated and compressed
    found(g.directory, g.name, stat);
    return look_around(g.directory);
  }
  g.truncated = true;
  if (is_rotation(g)) return begin_anew(g, stat);
  const std::string directory = g.directory;
  const LogName log = log_of(g);
  Generation& next = parts_.table.replace(g, stat);
  learn(next);
  if (directory == kHiddenDirectory) return;
  // The copy may exist already, with or without a notification. Its unread lines precede those of the new content.
  look_around(directory);
  for (const std::string& other : copies_.directories_awaiting(log)) look_around(other);
  next.seen.awaits_copy = parts_.run.running;
  post_if_alive(parts_.loop, parts_.run, [this, id = next.id] {
    Generation* const waiting = parts_.table.find(id);
    if (waiting && std::exchange(waiting->seen.awaits_copy, false)) parts_.table.wake(*waiting);
  });
}

/// Ends the generation, and treats the present content of its file like a new file.
void Scanner::begin_anew(Generation& g, const port::FileStat& stat) {
  const std::string directory = g.directory, name = g.name;
  parts_.table.end(g);
  found(directory, name, stat);
  look_around(directory);
}

void Scanner::look_around(const std::string& directory) {
  if (!around_.insert(directory).second) return;
  post_if_alive(parts_.loop, parts_.run, [this, directory] {
    around_.erase(directory);
    if (!started_) return;
    (void)scan_directory(directory);  // one that is gone is noticed by the next scan
    scan_added();
    create_fresh();
  });
}

/// Returns true if the new bytes of a file belong to its generation. That cannot be left to a target that has read all
/// earlier bytes: its link may be down by now, and a truncation counts only verified bytes as lost.
bool Scanner::grows(Generation& g, const port::FileStat& stat) {
  const bool behind = has_tail(g);
  if (behind || g.copy || g.prefix.length() > 0) {
    auto same = parts_.reader.unchanged(g);
    if (same && !*same) {
      replaced(g, stat);
      return false;
    }
    if (same && behind && parts_.run.running) parts_.ledger.ids().cover(g, stat.size);
  }
  if (behind || !all_settled(g) || (!g.copy && g.size > 0) || !is_rotation(g)) return true;
  // A tailed file keeps its generation, and so its descriptor, because it may be deleted at any moment.
  if ((g.size > 0 || is_tailed(parts_.options, g)) && !copies_.still_copied(g, source_of(g.directory, g.name)))
    return true;
  begin_anew(g, stat);
  return false;
}

void Scanner::grow(Generation& g, const port::FileStat& stat) {
  g.seen.modified_ns = stat.modified_ns;
  parts_.table.grown(g, stat.size);
  learn(g);
}

/// Another program may copy and truncate the file before its first byte is read. If that has happened since its size
/// was seen, no copy can be recognized, and is delivered whole. These bytes then count as never seen, not as dropped.
void Scanner::learn(Generation& g) {
  if (is_tailed(parts_.options, g)) parts_.reader.keep_open(g);
  if (g.size == 0 || g.prefix.length() > 0 || !is_tailed(parts_.options, g) || !parts_.reader.learn(g)) return;
  const auto file = parts_.reader.file(g);
  const auto stat = file ? (*file)->stat() : std::unexpected(file.error());
  parts_.ledger.touch(g);  // the prefix identifies a compressed rotation
  if (!stat || stat->size >= g.size) return;
  g.prefix = {};
  g.proven = 0;
}

/// After a restart, an unread copy may have events that were in flight from an original that was truncated in the
/// meantime. The receivers are asked for them, and get the rest.
void Scanner::find_what_was_in_flight() {
  std::vector<Generation*> lost;
  parts_.table.each([&](Generation& g) {
    if (!g.readable() && g.truncated) lost.push_back(&g);
  });
  for (Generation* g : lost) {
    Generation* copy = copies_.holder_of(*g);
    if (!copy) continue;
    auto stat = parts_.tree.stat(copy->directory, copy->name);
    if (!stat || !*stat || identity_of(**stat) != copy->identity) continue;
    begin_anew(*copy, **stat);
  }
  create_fresh();
}

}  // namespace ph::agent
