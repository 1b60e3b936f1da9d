// Scanner: files that cannot be read, or are gone.
#include <algorithm>
#include <utility>

#include "base/log.h"
#include "service/agent/file_checks.h"
#include "service/agent/lost_files.h"
#include "service/agent/retirement.h"
#include "service/agent/scan.h"
#include "service/agent/source_options.h"
#include "service/agent/source_reader.h"
#include "service/agent/tail_copy_files.h"

namespace ph::agent {
namespace {

constexpr Duration kVolumeExpected = std::chrono::minutes(1);  // then only the periodic scans look for it

}  // namespace

void Scanner::lost(Generation& g) {
  resting_.notified(g.directory, g.name);
  if (g.state == GenerationState::draining) {
    if (!g.open.file) return parts_.table.end(g);
    g.seen.unreadable = true;  // its next step reads again
    return parts_.retirement.consider(g);
  }
  if (is_tailed(parts_.options, g) && is_deleted(parts_.tree, g)) {
    g.seen.unreadable = true;
    return gone(g);
  }
  parts_.reader.close(g);
  if (std::exchange(g.seen.unreadable, true)) return;  // the regular scans try again
  if (g.tail.copied.exists()) parts_.table.wake(g);
  rescan_within(parts_.options.delete_grace);
}

bool Scanner::readable_again(Generation& g) {
  if (auto file = parts_.reader.file(g); !file) {
    reports_.unreadable(g.directory, g.name, file.error());
    return false;
  }
  g.seen.unreadable = false;
  for (auto& c : g.cursors) c->stalled = 0;
  parts_.table.wake(g);
  return true;
}

void Scanner::gone(Generation& g) {
  if (g.cursors.empty()) return parts_.table.end(g);
  if (g.open.file && parts_.reader.can_pin(g)) return parts_.retirement.drain(g);
  if (parts_.lost_files.resume(g)) return;
  if (is_tailed(parts_.options, g) && g.open.file) parts_.copy_files.budget().hold(g);
  // A later scan finds a free descriptor.
  if (is_tailed(parts_.options, g) && !parts_.reader.can_pin(g) && (g.open.file || parts_.lost_files.has_archives(g)))
    return;
  bool unread = std::any_of(g.cursors.begin(), g.cursors.end(),
                            [&g](const auto& c) { return std::max(c->read, g.tail.copied.end()) < g.size; });
  if (unread) {
    ++parts_.stats.vanished;
    log_warn("source_file_vanished", {{"path", source_path(parts_.options, g)}, {"size", g.size}});
  }
  parts_.table.end(g);
}

void Scanner::check_absent(const std::set<std::string>& resting) {
  std::vector<Generation*> absent;
  parts_.table.each([&](Generation& g) {
    if (resting.contains(g.directory)) return;
    bool there = g.seen.in_scan == scan_ || (unlisted_.contains(g.directory) && !is_deleted(parts_.tree, g));
    if (!there && (g.state == GenerationState::live || g.state == GenerationState::retiring)) absent.push_back(&g);
  });
  if (!absent.empty()) resting_.clear();  // they may be in any directory
  Instant now = parts_.loop.now();
  bool soon = false;
  for (Generation* g : absent) {
    soon = soon || g->seen.absences == 0 || now - g->seen.absent_since < kVolumeExpected;
    if (g->seen.absences++ == 0) g->seen.absent_since = now;
    if (g->open.file) {
      if (auto stat = g->open.file->stat(); stat && stat->links == 0) {
        gone(*g);
        continue;
      }
    }
    // A rotation was deleted just before a start, and its lines wait in its copy. It takes seconds to be sure that the
    // file is gone, in which the younger files of its log would overtake these lines.
    read_copy_instead(parts_.table, *g);
    if (awaits_volume(parts_.options, parts_.tree, *g, now - g->seen.absent_since)) continue;
    soon = true;
    if (g->seen.absences < 2 || now - g->seen.absent_since < parts_.options.delete_grace) continue;
    // A tailed file that was moved out of sight is read to its end.
    const uint64_t size = g->open.file ? g->open.file->stat().value_or(port::FileStat{}).size : 0;
    if (!is_tailed(parts_.options, *g) || (all_settled(*g) && size <= g->size)) parts_.reader.close(*g);
    gone(*g);
  }
  if (soon) rescan_within(std::max(kAbsentRescan, parts_.options.delete_grace));
}

/// An open descriptor shows if its file is gone; for other files this needs several scans.
void Scanner::check_displaced() {
  if (displaced_.empty()) return;
  std::vector<Generation*> here;
  parts_.reader.each_open([&](Generation& g) {
    const auto names = displaced_.find(g.directory);
    if (names != displaced_.end() && names->second.contains(g.name)) here.push_back(&g);
  });
  displaced_.clear();
  for (Generation* g : here)
    if (is_deleted(parts_.tree, *g)) gone(*g);
}

}  // namespace ph::agent
