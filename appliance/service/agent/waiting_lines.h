// WaitingLines: the sums over the cursors of one target, for the status, the alarms and the path audit, which ask each
// second. In an outage most of many cursors do not change, so their sum is kept. Owned by an AgentSource.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <unordered_set>

#include "service/agent/cursor_streams.h"
#include "service/agent/generation_table.h"

namespace ph::agent {

class WaitingLines {
 public:
  struct Sum {
    uint64_t queued_bytes = 0;
    uint64_t unread_bytes = 0;
    std::optional<WallTime> oldest;
    std::map<std::string, std::pair<uint64_t, uint64_t>> by_category;  // events in flight, and bytes that can be read
  };

  WaitingLines(const Parts& parts, const AgentSource& source, const CursorStreams& streams)
      : parts_(parts), source_(source), streams_(streams) {}

  void added(const Cursor& c);
  void changed(const Cursor& c);
  void removed(const Cursor& c);
  /// Includes the files that have no cursor yet (backlogs.h).
  Sum sum() const;

 private:
  const Parts& parts_;
  const AgentSource& source_;
  const CursorStreams& streams_;
  std::unordered_set<const Cursor*> active_;  // changed recently
  mutable std::optional<Sum> of_others_;
  mutable Instant valid_until_{};
};

}  // namespace ph::agent
