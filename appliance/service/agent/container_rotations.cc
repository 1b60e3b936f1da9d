#include "service/agent/container_rotations.h"

#include <algorithm>

#include "port/read_range.h"

namespace ph::agent {
namespace {

constexpr size_t kRotationsMax = 1000;  // files of a group; with more, a line is not joined over a rotation

struct Neighbours {
  Generation* previous = nullptr;
  Generation* next = nullptr;
};

Neighbours neighbours_of(GenerationTable& table, const Generation& g) {
  Neighbours out;
  if (table.group_size(g.group) > kRotationsMax) return out;
  table.each_in_group(g.group, [&](Generation& other) {
    if (!other.readable() || other.settings.shown_path != g.settings.shown_path) return;
    if (other.order < g.order) out.previous = &other;
    if (other.order > g.order && !out.next) out.next = &other;
  });
  return out;
}

/// Returns up to `size` bytes at one end of a file; empty if it cannot be read.
std::string bytes_at_end(const SourceTree& tree, const Generation* g, size_t size, bool last) {
  if (!g) return {};
  std::shared_ptr<port::File> file = g->open.file;  // a deleted file has nothing else
  if (!file) file = tree.open_file(g->directory, g->name).value_or(nullptr);
  if (!file) return {};
  const auto stat = file->stat();
  if (!stat || identity_of(*stat) != g->identity) return {};
  size = std::min<uint64_t>(stat->size, size);
  return port::read_range(*file, last ? stat->size - size : 0, size).value_or("");
}

/// Returns true if another reader, or an earlier run, may have made an event of the first parts alone.
/// After a crash, that can be true of each file that was sent to a receiver, and has not grown since.
bool may_be_sent_without_end(const AgentRun& run, port::Loop& loop, const Generation& g) {
  const WallTime loaded =
      loop.wall_now() - std::chrono::duration_cast<std::chrono::milliseconds>(loop.now() - g.retirement.first_seen);
  const bool unchanged = from_unix_ms(g.seen.modified_ns / 1'000'000) < loaded;
  return g.tail.copied.end() >= g.size || std::ranges::any_of(g.cursors, [&](const auto& c) {
           const bool crashed = !run.last.stopped_cleanly && c->events.sent_by_earlier_run && unchanged;
           return crashed || std::max(c->read, c->events.read_before) >= g.size;
         });
}

}  // namespace

Result<std::string> bytes_before(const SourceTree& tree, GenerationTable& table, const Cursor& c, port::File& file,
                                 size_t size) {
  const size_t own = std::min<uint64_t>(c.read, size);
  PH_ASSIGN(std::string out, port::read_range(file, c.read - own, own));
  if (own == size) return out;
  return bytes_at_end(tree, neighbours_of(table, *c.generation).previous, size - own, true) + out;
}

std::string bytes_of_next_file(const SourceTree& tree, GenerationTable& table, const Generation& g, size_t size) {
  return bytes_at_end(tree, neighbours_of(table, g).next, size, false);
}

bool previous_file_is_unread(GenerationTable& table, const Cursor& c) {
  const Generation* const previous = neighbours_of(table, *c.generation).previous;
  if (!previous) return false;
  // The copier needs no lines that it has copied, or that all targets have.
  if (!c.source && previous->tail.copied.end() >= previous->size) return false;
  return std::ranges::any_of(previous->cursors, [&](const auto& each) {
    return (!c.source || each->source == c.source) && each->read < previous->size;
  });
}

void note_joined(const AgentRun& run, port::Loop& loop, GenerationTable& table, const Cursor& c,
                 const std::array<uint64_t, 2>& until) {
  Generation* const next = neighbours_of(table, *c.generation).next;
  if (!next || may_be_sent_without_end(run, loop, *c.generation)) return;
  for (size_t stream = 0; stream < until.size(); ++stream)
    next->settings.joined_until[stream] = std::max(next->settings.joined_until[stream], until[stream]);
}

}  // namespace ph::agent
