// Takeover: moves the unsettled events of a failed node from its copy to the inboxes of their targets. Each step is one
// commit with its progress, so a crash repeats no event and omits none.
#pragma once

#include <map>
#include <memory>

#include "service/mirror/held_copy.h"

namespace ph::mirror {

/// Returns the number of events that this node has taken over for a target. Errors: of the store.
Result<uint64_t> events_taken(port::KeyedStore& store, const std::string& route, const std::string& target);

class Takeover {
 public:
  Takeover(Context& context, HeldCopy& copy) : context_(context), copy_(copy) {}

  /// Call regularly, and only for one takeover of the node at a time. The steps then follow each other by themselves.
  void step();
  /// Returns true when all targets with an inbox have their events. The others remain in the record of the copy.
  bool ended() const { return ended_; }
  /// Returns why the last step has failed; empty if it has not.
  const std::string& fault() const { return fault_; }

 private:
  struct Read {
    std::string entries;
    uint64_t damaged = 0;  // events
    bool last = false;
  };

  Result<> move_next();
  Result<Read> read();
  void failed(const Error& why);

  Context& context_;
  HeldCopy& copy_;
  std::unique_ptr<spool::SegmentLog::Cursor> cursor_;
  bool ended_ = false;
  std::string fault_;
  Instant retry_at_{};
  const std::shared_ptr<void> alive_ = std::make_shared<bool>();
};

}  // namespace ph::mirror
