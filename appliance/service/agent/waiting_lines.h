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

class Backlogs;

class WaitingLines {
 public:
  struct Sum {
    uint64_t queued_bytes = 0;
    uint64_t unread_bytes = 0;
    std::optional<WallTime> oldest;
    std::map<std::string, std::pair<uint64_t, uint64_t>> by_category;  // events in flight, and bytes that can be read
  };

  WaitingLines(port::Loop& loop, Backlogs& backlogs, const AgentSource& source, const CursorStreams& streams)
      : loop_(loop), backlogs_(backlogs), source_(source), streams_(streams) {}

  void added(const Cursor& c);
  void changed(const Cursor& c);
  void removed(const Cursor& c);
  /// Includes the files that have no cursor yet (backlogs.h).
  Sum sum() const;

 private:
  port::Loop& loop_;
  Backlogs& backlogs_;
  const AgentSource& source_;
  const CursorStreams& streams_;
  std::unordered_set<const Cursor*> active_;  // changed recently
  mutable std::optional<Sum> of_others_;
  mutable Instant valid_until_{};
};

}  // namespace ph::agent
