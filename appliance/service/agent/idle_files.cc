#include "service/agent/idle_files.h"

#include <algorithm>
#include <vector>

#include "service/agent/agent_source.h"
#include "service/agent/file_checks.h"
#include "service/agent/source_options.h"

namespace ph::agent {
namespace {

constexpr Duration kIdleSweep = 5s;
constexpr Duration kIdleAfter = 55s;  // since the sweep that has noticed the last write

}  // namespace

void IdleFiles::sweep() {
  if (parts_.options.directories.empty() && !parts_.options.tails() &&
      std::ranges::none_of(parts_.options.compiled, &CategoryOptions::tail))
    return;
  std::vector<Generation*> open;
  parts_.reader.each_open([&](Generation& g) {
    if (g.open.tailed) open.push_back(&g);
  });
  for (Generation* const g : open) {
    if (!may_close(*g)) continue;
    parts_.reader.close(*g);
    renamed(*g);
  }
  if (closed_.size() > parts_.table.size())
    std::erase_if(closed_, [this](const auto& entry) {
      const Generation* const g = parts_.table.find(entry.second.id);
      return !g || std::pair(g->directory, g->name) != entry.first;
    });
  timer_->start(kIdleSweep, [this] { sweep(); });
}

/// A file that another process has open prevents an unmount anyway. It stays open, because that process could go on
/// writing to it after its deletion. So does a file whose last line has no newline yet.
bool IdleFiles::may_close(Generation& g) {
  const Instant now = parts_.loop.now();
  if (std::exchange(g.open.idle_size, g.size) != g.size) g.open.idle_since = now;
  if (now - g.open.idle_since < kIdleAfter) return false;
  refresh(parts_.tree, parts_.table, parts_.reader, parts_.retirement, g);
  if (g.open.pinned || (!g.cursors.empty() && (!g.seen.verified || !all_acknowledged(g) || has_tail(g)))) return false;
  const bool shared = g.open.file->take_lease() == port::Lease::held;
  g.open.file->release_lease();
  return !shared;
}

void IdleFiles::renamed(const Generation& g) {
  if (!g.open.file && is_tailed(parts_.options, g))
    closed_[{g.directory, g.name}] = {g.id};
  else if (const auto replaced = closed_.find({g.directory, g.name}); replaced != closed_.end())
    replaced->second.name_taken = replaced->second.id != g.id;
}

bool IdleFiles::notified(const std::string& directory, const std::string& name, bool written) {
  const auto entry = closed_.empty() ? closed_.end() : closed_.find({directory, name});
  if (entry == closed_.end()) return false;
  Generation* const g = parts_.table.find(entry->second.id);
  if (!g || g->open.file || !g->readable() || g->directory != directory || g->name != name) {
    closed_.erase(entry);
    return false;
  }
  g->tail.written_unseen |= written && !entry->second.name_taken;
  return true;
}

}  // namespace ph::agent
