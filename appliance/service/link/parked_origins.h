// ParkedOrigins: the origins of which a relay has parked events, as far as this process has rejected them.
//
// A relay parks a whole category, but the table of the origin may deny it to only one node. If all later events of the
// category followed, one stolen or unlisted node would stop all others behind that relay. So a permitted event passes,
// unless its own origin has parked ones, which it must not overtake. Bound: kEntriesMax; beyond it, no event passes.
#pragma once

#include <cstdint>
#include <unordered_set>

#include "base/hash.h"
#include "base/ids.h"
#include "codec/event/block.h"

namespace ph::relay {

class ParkedOrigins {
 public:
  static constexpr size_t kEntriesMax = 100'000;

  void add(const NodeId& relay, const event::Block& block) {
    if (entries_.size() < kEntriesMax) entries_.insert(entry_of(relay, block));
  }
  bool contains(const NodeId& relay, const event::Block& block) const {
    return entries_.size() == kEntriesMax || entries_.contains(entry_of(relay, block));
  }

 private:
  static uint64_t entry_of(const NodeId& relay, const event::Block& block) {
    return fnv1a(block.category, fnv1a(block.id.origin.bytes(), fnv1a(relay.bytes())));
  }

  std::unordered_set<uint64_t> entries_;
};

}  // namespace ph::relay
