// FilterSummary: lets a worker skip the hub for topics that no filter of the routing table can match. It counts the
// filters by a hash of their first levels before any wildcard, so it has false positives but no false negatives.
//
// Threads: the hub writes, the workers read.
#pragma once

#include <array>
#include <atomic>

#include "base/hash.h"

namespace ph::cluster {

class FilterSummary {
 public:
  struct Found {
    bool any = false;
    bool durable = false;
  };

  void add(ByteView filter, bool durable) { counts_[slot_of(filter)] += weight(durable); }
  void remove(ByteView filter, bool durable) { counts_[slot_of(filter)] -= weight(durable); }

  Found find(ByteView topic) const {
    uint64_t seen = 0;
    for_each_prefix(topic, [&](size_t slot) { seen |= counts_[slot].load(std::memory_order_relaxed); });
    return {seen != 0, seen >= weight(true)};
  }

 private:
  static constexpr size_t kSlots = 8192;
  static constexpr size_t kLevels = 3;

  static constexpr uint64_t weight(bool durable) { return durable ? uint64_t{1} << 32 : 1; }

  template <class Visit>
  static void for_each_prefix(ByteView name, Visit visit) {
    uint64_t hash = 0;
    visit(0);
    for (size_t levels = 0; levels < kLevels; ++levels) {
      const ByteView level = name.substr(0, name.find('/'));
      if (level == "+" || level == "#") return;
      hash = mix_bits(hash + fnv1a(level));
      visit(1 + hash % (kSlots - 1));
      if (level.size() == name.size()) return;
      name.remove_prefix(level.size() + 1);
    }
  }
  static size_t slot_of(ByteView filter) {
    size_t last = 0;
    for_each_prefix(filter, [&](size_t slot) { last = slot; });
    return last;
  }

  std::array<std::atomic<uint64_t>, kSlots> counts_{};
};

}  // namespace ph::cluster
