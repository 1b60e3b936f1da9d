#include "service/agent/source_counts.h"

#include <algorithm>
#include <tuple>
#include <vector>

#include "service/agent/agent_source.h"
#include "service/agent/ledger.h"
#include "store/tally/books.h"

namespace ph::agent {

SourceCounts::SourceCounts(const AgentRun& run, GenerationTable& table, Ledger& ledger, const TargetOptions& target,
                           const CursorStreams& streams, const WaitingLines& lines)
    : run_(run), table_(table), ledger_(ledger), target_(target), streams_(streams), lines_(lines) {
  if (!target.book || !target.link) return;
  target.book->source.refresh = [this] { refresh(); };
  if (target.wants_far)
    target.book->source.barrier = [this](bool received) { return received ? [] { return true; } : barrier(); };
}

tally::Entry* SourceCounts::entry_of(const Cursor& c) const {
  return target_.book && target_.link ? target_.book->entry(run_.node.bytes(), c.generation->category) : nullptr;
}

void SourceCounts::settled(const Cursor& c, uint64_t from, const CounterRecord& before, const CounterRecord& after) {
  tally::Entry* const entry = entry_of(c);
  if (!entry) return;
  entry->add(tally::Count::sent, after.delivered - before.delivered);
  entry->add(tally::Count::filter, after.dropped - before.dropped);
  entry->add(tally::Count::dead_letter, after.dead_lettered - before.dead_lettered);
  if (const uint64_t lines = after.delivered + after.dropped - before.delivered - before.dropped; lines > 0)
    entry->line_bytes = tally::excess(c.settled, from) / lines;
  set_heads(*entry, c, from);
}

void SourceCounts::set_heads(tally::Entry& entry, const Cursor& c, uint64_t from) const {
  const LineIds& ids = ledger_.ids();
  for (; from <= c.settled; from = ids.next_change(*c.generation, from))
    entry.set_head(ids.stream_at(c, from), c.settled);
}

/// Lines of the previous run may arrive late. Without their positions, only the clock could tell that they are counted.
void SourceCounts::restore_heads() const {
  streams_.each([&](const Cursor& c) {
    const bool counted = c.settled > 0 && target_.book->find(tally::Flow(run_.node.bytes()) + c.generation->category);
    if (counted) set_heads(*entry_of(c), c, 0);
  });
}

void SourceCounts::vanished(const Cursor& c, uint64_t bytes, uint64_t recovered) {
  tally::Entry* const entry = entry_of(c);
  if (entry)
    entry->add(tally::Count::vanished_bytes, bytes - std::min(recovered, (*entry)[tally::Count::vanished_bytes]));
}

void SourceCounts::stage(port::WriteBatch& batch) const {
  if (target_.book) target_.book->stage(batch);
}

void SourceCounts::not_written() const {
  if (target_.book) target_.book->not_written();
}

void SourceCounts::refresh() {
  if (!std::exchange(refreshed_, true)) restore_heads();
  if (!std::exchange(changed_, false) && waiting_.empty()) return;
  for (auto& [category, waiting] : waiting_) waiting = {};
  const WaitingLines::Sum sum = lines_.sum();
  for (const auto& [category, waiting] : sum.by_category) waiting_[category] = waiting;
  for (const auto& [category, waiting] : waiting_) {
    tally::Entry* const entry = target_.book->entry(run_.node.bytes(), category);
    if (!entry || std::pair(entry->in_flight, entry->unread_bytes) == waiting) continue;
    std::tie(entry->in_flight, entry->unread_bytes) = waiting;
    target_.book->touch(*entry);
  }
  std::erase_if(waiting_, [](const auto& each) { return each.second.first + each.second.second == 0; });
}

/// Lines that a relay loses are sent again, so none is missing before its far acknowledgement.
std::function<bool()> SourceCounts::barrier() const {
  std::vector<std::tuple<StreamId, const AgentSource*, uint64_t>> open;
  streams_.each([&](const Cursor& c) {
    if (delivery_of(c).keeps_settled()) open.emplace_back(c.generation->id, c.source, c.settled);
  });
  return [&table = table_, open = std::move(open)]() mutable {
    for (; !open.empty(); open.pop_back()) {
      const auto& [id, source, position] = open.back();
      const Generation* const g = table.find(id);
      for (size_t i = 0; g && i < g->cursors.size(); ++i)
        if (g->cursors[i]->source == source && g->cursors[i]->far < position) return false;
    }
    return true;
  };
}

}  // namespace ph::agent
