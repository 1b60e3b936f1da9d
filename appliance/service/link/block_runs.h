// BlockRuns: decodes the blocks of a frame, and cuts them into runs, so that the intake does its bookkeeping once for
// many messages. Owned by the intake, on the event plane's loop. docs/runs.md.
#pragma once

#include <algorithm>
#include <cstdint>
#include <span>
#include <utility>
#include <vector>

#include "codec/event/reused_block.h"
#include "core/link/packed.h"
#include "core/link/range_set.h"

namespace ph::relay {

/// One block of any kind, or several messages with the same head: category, origin, stream, hop list and node name.
/// Each of these messages has one position and one id, which follow those of the message before it.
struct BlockRun {
  BlockRun(std::span<event::Block> all, link::Range positions) : blocks(all), at(positions) {}
  BlockRun(event::Block& one, link::Range positions) : blocks(&one, 1), at(positions) {}

  size_t size() const { return blocks.size(); }
  event::Block& head() const { return blocks.front(); }
  uint64_t events() const { return size() == 1 ? head().events : size(); }
  event::EventId id() const { return {head().id.origin, head().id.stream, head().id.first, blocks.back().id.last}; }
  /// Returns the blocks [first, first + count), which must exist.
  BlockRun part(size_t first, size_t count) const {
    if (count == size()) return *this;
    return {blocks.subspan(first, count), {at.first + first, at.first + first + count}};
  }
  /// Calls visit(BlockRun) for consecutive parts of `count` blocks; the last one may have fewer.
  template <class Visit>
  void for_each_part(size_t count, Visit visit) const {
    for (size_t first = 0; first < size(); first += count) visit(part(first, std::min(count, size() - first)));
  }
  size_t half() const { return (size() + 1) / 2; }
  /// Call it after a change of the head's origin, stream, hop list or node name.
  void share_head() const;

  std::span<event::Block> blocks;
  link::Range at;  // positions in the sender's stream
};

class BlockRuns {
 public:
  static constexpr size_t kBlocksMax = 256;
  /// Of a run of several blocks. So none of them is near the limit of a record, and all get the same answer.
  static constexpr size_t kBytesMax = 256UL * 1024;

  /// Calls on_run(BlockRun) for each run, and on_error(link::Range, Error) for each block that cannot be decoded, in
  /// the order of the frame. The blocks may be changed, and are valid during the call.
  template <class OnRun, class OnError>
  void cut(const Slice& packed, link::Range whole, OnRun on_run, OnError on_error) {
    size_t count = 0, bytes = 0;
    link::Range at;
    const auto end_run = [&] {
      const std::span run(blocks_.data(), std::exchange(count, 0));
      if (!run.empty()) on_run(BlockRun(run, at));
      std::ranges::for_each(run, event::recycle);
    };
    link::for_each_block(packed, whole.first, whole.last, [&](uint64_t first, uint64_t last, const Slice& encoded) {
      if (count == blocks_.size()) blocks_.emplace_back();
      event::Block& next = blocks_[count];
      if (const Result<> decoded = event::decode_into(encoded, next); !decoded) {
        event::recycle(next);
        end_run();
        return on_error(link::Range{first, last}, decoded.error());
      }
      bytes += encoded.size();
      if (count == 0 || count == kBlocksMax || bytes > kBytesMax ||
          !continues({std::span(blocks_.data(), count), at}, next, last - first)) {
        end_run();
        if (&next != blocks_.data()) std::swap(blocks_.front(), next);
        at.first = first;
        bytes = encoded.size();
      }
      at.last = last;
      ++count;
    });
    end_run();
  }

 private:
  static bool continues(const BlockRun& run, const event::Block& next, uint64_t positions);

  std::vector<event::Block> blocks_;  // only grows, so that their strings keep their memory
};

}  // namespace ph::relay
