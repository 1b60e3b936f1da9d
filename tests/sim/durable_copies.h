// Reads the copies of appends in a store (store/commit/write_copies.h), for checks that search a node's disk.
#pragma once

#include <string>
#include <vector>

#include "base/coding.h"
#include "base/compression.h"
#include "support/memory_store.h"

namespace ph::sim {

struct DurableCopy {
  std::string path;  // relative if it is below the data directory
  std::string bytes;
};

/// Returns the copies that a power cut would leave.
inline std::vector<DurableCopy> durable_copies(const test::MemoryStore& store) {
  constexpr uint8_t kCompressed = 2;
  static const auto kZstd = StreamDecompressor::make(CompressedFormat::zstd);
  std::vector<DurableCopy> out;
  for (const ByteView value : store.durable_values(port::kTransientKeys)) {
    Reader in(value);
    const auto version = in.fixed<uint8_t>();
    const ByteView path = in.sized();
    for (int field = 0; field < 3; ++field) in.varint();  // inode, birth time, end of the anchor
    in.fixed<uint32_t>();                                 // its checksum
    in.varint();                                          // offset
    out.push_back(
        {std::string(path), version == kCompressed ? kZstd->all(in.rest(), SIZE_MAX).value() : std::string(in.rest())});
  }
  return out;
}

}  // namespace ph::sim
