// Summary: the fields of an encoded block (block.h) by which it is counted. Reading them allocates nothing.
#pragma once

#include <cstdint>

#include "base/bytes.h"

namespace ph::event {

/// Refers to the bytes of the block.
struct Summary {
  ByteView category;
  ByteView origin;
  uint64_t stream = 0;
  uint64_t last = 0;
  uint64_t events = 0;  // 0 for a gap, and for bytes that are no block
  uint64_t accepted_ms = 0;
};

Summary summarize(ByteView encoded);

}  // namespace ph::event
