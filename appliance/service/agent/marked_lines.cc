#include "service/agent/marked_lines.h"

#include <algorithm>

#include "service/agent/agent_source.h"
#include "service/agent/source_options.h"

namespace ph::agent {
namespace {

constexpr Duration kNewlineWait = std::chrono::seconds(2);  // a buffered writer ends each block within a line

}  // namespace

MarkedLines::MarkedLines(port::Loop& loop, GenerationTable& table, Backlogs& backlogs, const AgentSource& source)
    : loop_(loop),
      table_(table),
      backlogs_(backlogs),
      source_(source),
      youngest_(backlogs.youngest(source)),
      newline_by_(loop.now() + kNewlineWait) {
  if (youngest_.empty()) mark_files();
}

bool MarkedLines::operator()() {
  if (!youngest_.empty()) {
    std::erase_if(youngest_, [this](const auto& of) { return !backlogs_.holds(of.first, of.second); });
    if (!youngest_.empty()) return false;
    mark_files();
  }
  // It stops at the first file that waits, so that a call is cheap also with 100,000 files.
  for (; !ends_.empty(); ends_.pop_back()) {
    const Generation* const g = table_.find(ends_.back().first);
    if (g && waits(*g, ends_.back().second)) return false;
  }
  return true;
}

void MarkedLines::mark_files() {
  table_.each([this](const Generation& g) {
    uint64_t end = std::max(g.size, g.tail.copied.end());
    for (const auto& c : g.cursors) end = std::max(end, c->end.value_or(c->read));
    if (waits(g, end)) ends_.emplace_back(g.id, end);
  });
}

bool MarkedLines::waits(const Generation& g, uint64_t end) const {
  const auto found =
      std::ranges::find(g.cursors, &source_, [](const auto& c) -> const AgentSource* { return c->source; });
  if (found == g.cursors.end()) return false;
  const Cursor& c = **found;
  if (c.settled >= end) return false;
  if (c.settled < c.read || has_data(c)) return true;
  // The rest of the file cannot be read now. If it is lost, no wait would help.
  // An event of several lines is read again after its timeout, and a file with a fault at the next scan.
  return !c.end && (c.again || g.seen.unreadable || !g.seen.verified || loop_.now() < newline_by_);
}

MarkedLastLines::MarkedLastLines(const AgentOptions& options, port::Loop& loop, const GenerationTable& table)
    : options_(options), loop_(loop), table_(table), marked_at_(loop.wall_now()) {
  table_.each([this](const Generation& g) { ends_.emplace(g.id, g.size); });
}

/// A file that was in a backlog has no noted end.
uint64_t MarkedLastLines::marked_end(const Generation& g) const {
  if (const auto noted = ends_.find(g.id); noted != ends_.end()) return std::min(noted->second, g.size);
  return from_unix_ms(g.seen.modified_ns / 1'000'000) < marked_at_ ? g.size : 0;
}

std::vector<UnfinishedLine> MarkedLastLines::operator()() const {
  std::vector<UnfinishedLine> out;
  table_.each([&](const Generation& g) {
    const bool noted = ends_.contains(g.id);
    for (const auto& c : g.cursors)
      if (!c->end && c->settled < marked_end(g) && (noted || (c->settled == c->read && !has_data(*c))))
        out.push_back({source_path(options_, g), c->source});
  });
  return out;
}

}  // namespace ph::agent
