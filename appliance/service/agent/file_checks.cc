#include "service/agent/file_checks.h"

#include <algorithm>

#include "service/agent/agent_source.h"
#include "service/agent/retirement.h"
#include "service/agent/source_options.h"

namespace ph::agent {

bool leads_to(const SourceTree& tree, const Generation& g) {
  auto there = tree.stat(g.directory, g.name);
  return there && *there && identity_of(**there) == g.identity;
}

std::optional<std::map<std::string, port::FileStat>> files_in_place(const SourceTree& tree, GenerationTable& table,
                                                                    const std::string& directory) {
  const auto opened = tree.directory(directory);
  std::map<std::string, port::FileStat> out;
  bool all = opened.has_value();
  // Not only its group: a file may have been moved here from another directory.
  table.each([&](const Generation& g) {
    if (!all || g.directory != directory || !g.readable() || g.state == GenerationState::draining) return;
    const auto there = (*opened)->stat(g.name).value_or(std::nullopt);
    all = there && identity_of(*there) == g.identity;
    if (all) out[g.name] = *there;
  });
  return all ? std::optional(std::move(out)) : std::nullopt;
}

bool is_deleted(const SourceTree& tree, const Generation& g) {
  return g.open.file && g.open.file->stat().value_or(port::FileStat{.links = 1}).links == 0 && !leads_to(tree, g);
}

/// Without the volume, the nearest directory that exists is its empty mount point. A bind mount keeps the device
/// number, so a file on the same device may as well be deleted. The agent then waits only after a start, and only
/// for a file whose lines are all delivered.
bool awaits_volume(const AgentOptions& options, const SourceTree& tree, const Generation& g, Duration absent_for) {
  constexpr Duration kOtherDeviceAwaited = std::chrono::hours(1), kSameDeviceAwaited = std::chrono::minutes(1);
  if (absent_for >= kOtherDeviceAwaited || !is_tailed(options, g) || g.in_archive() || g.cursors.empty() ||
      (g.open.file && !all_settled(g)))
    return false;
  std::string path = g.directory;
  auto directory = tree.directory(path);
  while (!directory && directory.error().code == port::file_errors::not_found && !path.empty()) {
    path.resize(in_tree(path) ? path.rfind('/') : 0);
    if (in_tree(g.directory) && !tree.contains(path)) return false;
    directory = tree.directory(path);
  }
  const auto stat = directory ? (*directory)->stat() : std::unexpected(directory.error());
  if (!stat) return false;
  const bool delivered = std::ranges::all_of(g.cursors, [&g](const auto& c) { return c->settled >= g.size; });
  if (stat->device == g.identity.device && (g.seen.verified || !delivered || absent_for >= kSameDeviceAwaited))
    return false;
  const auto listing = (*directory)->begin_listing();
  const auto entries = listing ? (*listing)->next(1) : std::unexpected(listing.error());
  return entries && entries->empty();
}

void refresh(const SourceTree& tree, GenerationTable& table, SourceReader& reader, Retirement& retirement,
             Generation& g) {
  if (!g.seen.verified || g.cursors.empty()) return;
  if (const auto stat = g.open.file->stat(); stat && !g.copy) table.grown(g, stat->size);
  if (is_deleted(tree, g) && reader.can_pin(g)) retirement.drain(g);
}

void check_open(const AgentOptions& options, const SourceTree& tree, GenerationTable& table, SourceReader& reader,
                Retirement& retirement) {
  table.each([&](Generation& g) {
    if (!g.open.file || !is_tailed(options, g)) return;
    refresh(tree, table, reader, retirement, g);
    if (!g.open.pinned) return;
    if (g.open.file->take_lease() != port::Lease::held) g.final_size = g.size;
    g.open.file->release_lease();
    table.wake(g);
  });
}

void read_copy_instead(GenerationTable& table, Generation& g) {
  const auto copied = [&g](const auto& c) { return c->reservation.sent_below <= g.tail.copied.end(); };
  if (g.seen.verified || !g.readable() || !g.tail.copied.exists() || !std::ranges::all_of(g.cursors, copied)) return;
  g.seen.verified = g.seen.unreadable = true;
  for (auto& c : g.cursors) {
    c->read = c->settled;
    c->read_window = c->window;
    c->in_oversize.reset();
  }
  table.wake(g);
}

Generation& outlived_by_copy(AgentStats& stats, GenerationTable& table, SourceReader& reader, Generation& g,
                             const port::FileStat& stat, uint64_t intact) {
  ++stats.power_cuts;
  g.seen.verified = false;
  table.end(g);
  port::FileStat old_part = stat;
  old_part.size = intact;
  Generation& rest = table.create_copy({g.directory, g.name, g.group, g.category, g.settings.shown_path}, old_part, g);
  rest.copy = false;
  const uint64_t again = reader.lines(rest, intact, std::min(stat.size, g.size)).value_or(0);
  for (const auto& c : rest.cursors) c->source->count({.maybe_duplicate = again}, nullptr);
  table.grown(rest, stat.size);
  return rest;
}

}  // namespace ph::agent
