// Each frame of a group commit writes the same marks again. With all of them, a sync would often need a second page.
#pragma once

#include <memory_resource>
#include <unordered_map>
#include <utility>
#include <vector>

#include "port/keyed_store.h"

namespace ph::io {

/// Returns the entries that no later one of the batch replaces, in their order.
inline std::vector<const port::WriteBatch::Entry*> last_entries(const port::WriteBatch& batch) {
  std::pmr::monotonic_buffer_resource memory;
  std::pmr::unordered_map<ByteView, size_t> places(batch.entries().size(), &memory);
  std::vector<const port::WriteBatch::Entry*> out;
  out.reserve(batch.entries().size());
  for (const port::WriteBatch::Entry& entry : batch.entries()) {
    const auto [place, fresh] = places.try_emplace(entry.key, out.size());
    if (!fresh) out[std::exchange(place->second, out.size())] = nullptr;
    out.push_back(&entry);
  }
  std::erase(out, nullptr);
  return out;
}

}  // namespace ph::io
