// ContextReader: reads the events of a chunk that have a context, and keeps those of a selection. It is a part of
// ChunkReader, which reads the lines without one.
//
// No line gets the context of a record unless the checksum of its block is right. Blocks that cannot match are not
// read, and a chunk without any other block is not opened.
#pragma once

#include <cstdint>
#include <string>

#include "store/chunk/block_bytes.h"
#include "store/chunk/selection.h"

namespace ph::chunk {

/// The events of a batch.
struct Found {
  /// Ends a batch of a search that finds little, so that other readers get their turn.
  static constexpr uint64_t kExaminedMax = 8UL << 20;

  Found(EventForm form, std::string& to, size_t bytes) : printer(form, to), text(to), wanted(bytes) {}
  bool full() const { return text.size() >= wanted || examined >= kExaminedMax; }

  EventPrinter printer;
  const std::string& text;
  const size_t wanted;
  uint64_t events = 0;
  uint64_t examined = 0;  // bytes of lines and context
  bool met_bare_lines = false;
};

class ContextReader {
 public:
  ContextReader(CategoryPlace place, Selection selection) : place_(std::move(place)), selector_(std::move(selection)) {}

  /// Reads from `at` on, and advances it. If it ends before the chunk does and `to` has room, the next line has no
  /// context. Errors: file.*, compression.no_memory.
  Result<> read(const CommittedChunks& chunks, const CommittedChunk& chunk, Position& at, Found& to);
  /// Adds those of whole lines without a context that match.
  void add_bare(ByteView lines, Found& to);
  const Selector& selector() const { return selector_; }
  /// Returns true if the context of the latest chunk does not fit it.
  bool unfit() const { return unfit_; }

 private:
  class Pass;

  const CategoryPlace place_;
  Selector selector_;
  std::string file_;           // of the chunk to which the next members belong
  uint64_t frame_offset_ = 0;  // no earlier frame has lines behind the position
  bool unfit_ = false;         // the rest of the chunk has no context
  BlockBytes::Member member_;
};

}  // namespace ph::chunk
