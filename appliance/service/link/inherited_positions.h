// InheritedPositions: the positions that an upstream has taken over from an older release without a far
// acknowledgement. Only these may have been sent without a request for one (core/link/docs/far_owed.md). If a receiver
// owes nothing for a later position, it has lost the event, and the sender must keep its source.
//
// Store: u/far/<name>, written once, at the first start of the upstream with release 0.3.0 or later.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "codec/link/frames.h"
#include "port/event_source.h"
#include "port/keyed_store.h"

namespace ph::relay {

class InheritedPositions {
 public:
  /// Call it before the upstream sends. Errors: of reading the store.
  Result<> load(const std::string& upstream, port::KeyedStore& store, const std::vector<port::EventSource*>& sources);
  /// Lowers each `far_owed_from` of a receiver to the end of the inherited positions.
  void limit(link::Resumed& answer) const;

 private:
  std::map<StreamId, uint64_t> ends_;
};

}  // namespace ph::relay
