#include "core/agent/id_history.h"

#include <algorithm>
#include <string>
#include <utility>

#include "base/coding.h"
#include "base/hash.h"
#include "base/result.h"
#include "codec/event/block.h"
#include "codec/event/time_stride.h"

namespace ph::agent {

void IdHistory::begin(Run run) {
  std::erase_if(runs, [&run](const Run& earlier) { return earlier.first >= run.first; });
  if (run.epoch != (runs.empty() ? 0 : runs.back().epoch)) runs.push_back(run);
  if (runs.size() <= kRunsMax) return;
  // A node crashes again and again while a target is down. Two runs become one, under the later epoch: that run has
  // proved the content of the earlier one, but not the other way round. The oldest run may be in flight, so it stays.
  const auto merged = runs.begin() + kRunsMax / 2;
  merged->epoch = (merged + 1)->epoch;
  runs.erase(merged + 1);
}

IdHistory::Run IdHistory::at(uint64_t position) const {
  const auto next = std::ranges::upper_bound(runs, position, {}, &Run::first);
  return next == runs.begin() ? Run{} : *(next - 1);
}

uint64_t IdHistory::next_change(uint64_t position) const {
  const auto next = std::ranges::upper_bound(runs, position, {}, &Run::first);
  return next == runs.end() ? UINT64_MAX : next->first;
}

void IdHistory::forget_before(uint64_t position) {
  const uint64_t kept = at(position).first;
  std::erase_if(runs, [kept](const Run& run) { return run.first < kept; });
}

void IdHistory::shorten(uint64_t size) {
  if (size >= proof.end) return;
  proof = {.end = size};
  std::erase_if(runs, [size](const Run& run) { return run.first >= size; });
}

bool IdHistory::is_valid() const {
  const auto out_of_order = [](const Run& a, const Run& b) { return a.first >= b.first; };
  return runs.size() <= kRunsMax && std::ranges::adjacent_find(runs, out_of_order) == runs.end() &&
         proof.length <= std::min<uint64_t>(proof.end, kWindowMax);
}

StreamId id_stream(const NodeId& node, StreamId of_cursor, uint64_t epoch) {
  return epoch == 0 ? of_cursor : event::continuing_stream(node, of_cursor, mix_bits(of_cursor.value ^ epoch));
}

Slice with_ids_of_runs(const Slice& packed, uint64_t first, uint64_t last, StreamId of_cursor,
                       const IdHistory& history) {
  std::string out;
  const auto append = [&](event::Block block) {
    PH_ASSERT(block.id.first == first, "the blocks of a source file have the positions of their events");
    block.id.stream = id_stream(block.id.origin, of_cursor, history.at(block.id.last - 1).epoch);
    put_varint(out, block.id.last - first);
    put_sized(out, event::encode(block));
    first = block.id.last;
  };
  for (Reader in(packed.view()); !in.at_end();) {
    in.varint();
    const ByteView encoded = in.sized();
    const auto block = event::decode(packed.sub(static_cast<size_t>(encoded.data() - packed.data()), encoded.size()));
    PH_ASSERT(block.has_value(), "this process has encoded the block");
    const ByteView lines = block->atomic() ? ByteView() : block->payload.view();
    const auto run_of_line = [&](size_t end) { return history.at(event::position_at(*block, end) - 1); };
    size_t begin = 0;
    for (size_t end = lines.find('\n') + 1; end < lines.size();) {
      const size_t next = lines.find('\n', end) + 1;
      if (run_of_line(end) != run_of_line(next)) append(event::cut_payload(*block, std::exchange(begin, end), end));
      end = next;
    }
    append(begin == 0 ? *block : event::cut_payload(*block, begin, lines.size()));
  }
  PH_ASSERT(first == last, "the batch keeps its positions");
  return Slice(std::move(out));
}

}  // namespace ph::agent
