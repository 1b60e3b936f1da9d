#include "service/events/loop_stop.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "base/coding.h"
#include "codec/event/block.h"
#include "codec/event/passed_over.h"
#include "codec/event/reused_block.h"
#include "service/events/packed.h"

namespace ph::relay {
namespace {

bool passed(const Slice& encoded, const std::vector<event::NodeMark>& nodes, event::Block& block) {
  if (!event::decode_header_into(encoded.view(), block) || block.hops.empty() || block.gap) return false;
  return std::ranges::any_of(nodes, [&](const event::NodeMark& node) { return event::has_passed(block, node); });
}

void put_gap(std::string& out, uint64_t span, event::Block& gap) {
  gap.gap = true;
  gap.topic = event::kPassedOver;
  put_varint(out, span);
  put_sized(out, event::encode(gap));
  gap = {};
}

}  // namespace

port::Batch without_loops(port::Batch batch, const std::vector<event::NodeMark>& nodes, uint64_t& looped) {
  if (nodes.empty()) return batch;
  event::Block block;
  bool any = false;  // hardly ever: then nothing is copied
  for_each_block(batch.packed, batch.first, batch.last,
                 [&](uint64_t, uint64_t, const Slice& encoded) { any = any || passed(encoded, nodes, block); });
  if (!any) return batch;
  std::string packed;
  uint64_t span = 0;  // of the run that is left out
  event::Block gap;
  const uint64_t before = looped;
  for_each_block(batch.packed, batch.first, batch.last, [&](uint64_t first, uint64_t last, const Slice& encoded) {
    if (passed(encoded, nodes, block)) {
      if (span == 0) gap.id = block.id;
      span += last - first;
      gap.events += block.events;
      looped += block.events;
      return;
    }
    if (span > 0) put_gap(packed, std::exchange(span, 0), gap);
    put_varint(packed, last - first);
    put_sized(packed, encoded.view());
  });
  if (looped == before) return batch;
  if (span > 0) put_gap(packed, span, gap);
  batch.packed = Slice(std::move(packed));
  return batch;
}

}  // namespace ph::relay
