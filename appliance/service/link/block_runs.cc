#include "service/link/block_runs.h"

namespace ph::relay {
namespace {

bool is_single_message(const event::Block& block) {
  return block.kind == event::BlockKind::message && !block.gap && block.id.last - block.id.first == 1;
}

}  // namespace

void BlockRun::share_head() const {
  for (event::Block& block : blocks.subspan(1)) {
    block.id.origin = head().id.origin;
    block.id.stream = head().id.stream;
    block.hops = head().hops;
    block.node_name = head().node_name;
  }
}

bool BlockRuns::continues(const BlockRun& run, const event::Block& next, uint64_t positions) {
  const event::Block& last = run.blocks.back();
  return positions == 1 && run.at.last - run.at.first == run.size() && is_single_message(last) &&
         is_single_message(next) && next.id.first == last.id.last && next.id.stream == last.id.stream &&
         next.id.origin == last.id.origin && next.category == last.category && next.node_name == last.node_name &&
         next.hops == last.hops;
}

}  // namespace ph::relay
