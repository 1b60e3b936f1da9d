// SharedParking: the refused destinations of one source that get no parked queue of their own, because the source has
// reached its number of queues. They share one more queue, and so wait for each other, but no other destination does.
// Event plane's loop.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <unordered_set>

#include "base/hash.h"
#include "port/event_source.h"

namespace ph::relay {

class SharedParking {
 public:
  static constexpr const char* kName = "#";  // a spool permits it beyond its limit of queues
  /// The new events of a further destination follow its parked ones only while it is refused.
  static constexpr size_t kMembersMax = 65'536;

  explicit SharedParking(const port::EventSource& source) : source_(&source) {}

  /// Call it at the beginning of each turn.
  void look() {
    const auto queue = source_->parked(kName);
    stream_ = queue ? std::optional(queue->stream) : std::nullopt;
    if (!stream_ && !members_.empty()) members_ = {};
  }
  /// Notes that the shared queue has events of a destination.
  void add(const std::string& destination) {
    if (members_.size() < kMembersMax) members_.insert(fnv1a(destination));
    if (!stream_) look();
  }

  std::optional<StreamId> stream() const { return stream_; }
  bool has(const std::string& destination) const { return stream_ && members_.contains(fnv1a(destination)); }

  /// A destination refuses events that were read from the shared queue. Its further events then stay on disk; in
  /// memory they would use up the room of the other destinations.
  bool stuck = false;

 private:
  const port::EventSource* source_;
  std::optional<StreamId> stream_;
  std::unordered_set<uint64_t> members_;
};

}  // namespace ph::relay
