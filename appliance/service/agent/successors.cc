#include "service/agent/successors.h"

#include <algorithm>
#include <cstdlib>
#include <utility>
#include <vector>

#include "base/log.h"
#include "port/read_range.h"
#include "service/agent/agent_source.h"
#include "service/agent/archive_index.h"
#include "service/agent/file_checks.h"
#include "service/agent/lost_files.h"
#include "service/agent/source_options.h"

namespace ph::agent {
namespace {

// A job that writes "backup done" into a new file each night must not be taken for a copy of its last run.
constexpr uint64_t kEvidenceMin = 1024;
constexpr Duration kContentRemembered = std::chrono::minutes(10);
constexpr int64_t kStillWrittenMs = 3000;
constexpr size_t kPastComparedMax = 64;       // files of one log
constexpr size_t kPresentComparedMax = 1000;  // files of a group; with more, none is compared

bool same_inode(const Identity& known, const port::FileStat& stat) {
  return known.inode == stat.inode && known.birth_ns == stat.birth_ns;
}

}  // namespace

std::optional<Successors::Predecessor> Successors::find(const std::string& directory, const std::string& name,
                                                        const port::FileStat& stat) {
  std::vector<Generation*> present;
  std::vector<std::pair<LogName, const KnownContent*>> past;
  for (std::string& original : ArchiveIndex::originals_of(name)) {
    const LogName log{directory, std::move(original)};
    const std::string group = group_of(directory, log.original);
    if (parts_.table.group_size(group) <= kPresentComparedMax)
      parts_.table.each_in_group(group, [&](Generation& g) {
        if (g.size >= kEvidenceMin && g.readable() && !g.in_archive() && !g.cursors.empty() &&
            is_tailed(parts_.options, g) && log_of(g) == log)
          present.push_back(&g);
      });
    for (const KnownContent* const known : parts_.lost_files.past().of(log, kPastComparedMax))
      past.emplace_back(log, known);
  }
  if (stat.size == 0 || (present.empty() && past.empty())) return std::nullopt;
  const auto file = parts_.tree.open_file(directory, name);
  const auto now = file ? (*file)->stat() : std::unexpected(file.error());
  if (!now || identity_of(*now) != identity_of(stat)) return std::nullopt;
  const Candidate candidate{**file, stat,
                            port::read_range(**file, 0, std::min<uint64_t>(stat.size, kPrefixMax)).value_or("")};
  const bool is_written = std::abs(to_unix_ms(parts_.loop.wall_now()) - now->modified_ns / 1'000'000) < kStillWrittenMs;
  const bool may_wait = stat.size >= kEvidenceMin && (is_written || now->size > stat.size);
  std::optional<Predecessor> best;
  const auto consider = [&](std::optional<Predecessor> found, const LogName& log) {
    if (!found || (!found->complete && !may_wait) || (best && best->content.size >= found->content.size)) return;
    best = std::move(found);
    best->log = log;
  };
  for (Generation* const g : present) consider(present_in(*g, candidate), log_of(*g));
  for (const auto& [log, known] : past) consider(past_in(*known, candidate), log);
  return best;
}

/// An NFS client renames a file that is replaced while it is open.
std::optional<Successors::Predecessor> Successors::present_in(Generation& g, const Candidate& candidate) {
  KnownContent known = KnownContent::of(g);
  if (!known.begins(candidate.first_bytes) || (leads_to(parts_.tree, g) && !g.name.starts_with(".nfs")) ||
      !known.windows_fit(candidate.file, candidate.stat.size))
    return std::nullopt;
  if (g.open.file) {
    refresh(parts_.tree, parts_.table, parts_.reader, parts_.retirement, g);
    known.size = g.size;
    const uint64_t end = std::min(g.size, candidate.stat.size), length = std::min<uint64_t>(end, kWindowMax);
    const auto own = port::read_range(*g.open.file, end - length, length);
    if (own && *own != port::read_range(candidate.file, end - length, length).value_or("")) return std::nullopt;
  }
  const bool complete = candidate.stat.size >= known.size;
  return Predecessor{std::move(known), {}, &g, complete};
}

/// The copy of a truncated file is left to the CopyWatch. A job that has written the same output again has made a file
/// of the same size with a later time, and its lines are new.
std::optional<Successors::Predecessor> Successors::past_in(const KnownContent& known,
                                                           const Candidate& candidate) const {
  const port::FileStat& stat = candidate.stat;
  const bool has_returned = !known.truncated && stat.birth_ns != 0 && same_inode(known.identity, stat);
  if (!has_returned && (known.size < kEvidenceMin || parts_.loop.now() - known.ended_at > kContentRemembered ||
                        (known.truncated && !same_inode(known.identity, stat))))
    return std::nullopt;
  if (!known.begins(candidate.first_bytes) || !known.windows_fit(candidate.file, stat.size)) return std::nullopt;
  const bool rewritten = !has_returned && known.modified_ns != 0 && stat.modified_ns > known.modified_ns;
  return Predecessor{known, {}, nullptr, stat.size > known.size || (stat.size == known.size && !rewritten)};
}

/// A program may still write to the replaced file, as after `sed -i`. Its generation then reads on, and a new one gets
/// the lines that only the new file has.
Generation& Successors::take_over(const Predecessor& from, Place place, const port::FileStat& stat) {
  PH_ASSERT(from.complete && stat.size >= from.content.size, "a successor has all bytes of its predecessor");
  ++parts_.tail_stats.returned_files;
  log_info("source_file_returned",
           {{"path", source_path(parts_.options, place.directory, place.name)}, {"size", from.content.size}});
  Generation* const old = from.present;
  if (!old) {
    parts_.lost_files.past().forget(from.log, from.content.id);
    Generation& g = parts_.table.create(std::move(place), stat);
    for (const KnownContent::Target& target : from.content.targets)
      for (const auto& c : g.cursors)
        if (c->source == target.source) parts_.table.continue_at(*c, target.window.end, target.dropped);
    return g;
  }
  if (const std::shared_ptr<port::File> file = old->open.file; file && file->stat()) {
    const bool is_final =
        file->stat().value_or(port::FileStat{}).links == 0 && file->take_lease() == port::Lease::granted;
    file->release_lease();
    if (!is_final) {
      const uint64_t first = old->size - std::min(old->size, parts_.options.line_max.value);
      const std::string last = port::read_range(*file, first, old->size - first).value_or("");
      const size_t newline = last.contains('\0') ? last.npos : last.rfind('\n');  // UTF-16 has longer newlines
      return parts_.table.create(std::move(place), stat, newline == last.npos ? 0 : first + newline + 1);
    }
  }
  parts_.table.move_to_successor(*old, place.directory, place.name, stat);
  return *old;
}

Generation* Successors::follow_device(const std::string& directory, const std::string& name,
                                      const port::FileStat& stat) {
  if (stat.birth_ns == 0) return nullptr;
  for (const uint64_t device : parts_.table.devices()) {
    Generation* const g = parts_.table.by_inode(device, stat.inode);
    if (!g || !same_inode(g->identity, stat) || !is_tailed(parts_.options, *g) || leads_to(parts_.tree, *g)) continue;
    parts_.table.move_to_successor(*g, directory, name, stat);
    return g;
  }
  return nullptr;
}

}  // namespace ph::agent
