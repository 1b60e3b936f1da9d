// BeatenCommands: the retained commands of one link that have lost against an older value of the gateway, because a
// clock is wrong. The datacenter learns of them when a channel opens (service/events/docs/retained_state.md).
// Event plane's loop.
//
// Bounds: link::kBeatenValuesMax reports between two interruptions of the channel.
#pragma once

#include <functional>
#include <memory>
#include <set>
#include <vector>

#include "port/loop.h"
#include "port/retained_state.h"

namespace ph::relay {

class BeatenCommands {
 public:
  /// `due` runs when there is something to report.
  BeatenCommands(port::RetainedState& state, link::RetainedPath path, port::Loop& loop, std::function<void()> due);

  std::vector<link::BeatenValue> take_report();
  /// Call when a report may have been lost. The next comparison shows its values again.
  void forget_reports() { reported_.clear(); }

 private:
  void collect();

  port::RetainedState& state_;
  const link::RetainedPath path_;
  port::Loop& loop_;
  const std::function<void()> due_;
  std::vector<link::BeatenValue> waiting_;
  Instant collected_{};  // the time at which the winners of waiting_ had their ages
  std::set<RetainedStamp> reported_;
  const std::unique_ptr<port::Timer> timer_;
  const std::shared_ptr<void> watch_;
};

}  // namespace ph::relay
