// ImbalanceWatch: decides when a node has had too many of the connections for too long, and when it starts a rebalance
// (docs/README.md). Pure.
#pragma once

#include <optional>

#include "core/balance/coordinator.h"

namespace ph::balance {

struct ImbalancePolicy {
  Duration after = 10min;
  uint64_t connections_min = 1000;
  bool rebalances = false;
};

struct Imbalance {
  uint64_t connections = 0;  // of this node
  uint64_t mean = 0;
};

class ImbalanceWatch {
 public:
  static constexpr int kPauseTimes = 3;  // the pause after a rebalance, in ImbalancePolicy::after

  /// `reports`: of the reachable nodes, including `self`; only the available ones count. Returns the options of a
  /// rebalance that this node should start now.
  std::optional<Options> observe(const std::string& self, const Reports& reports, const ImbalancePolicy& policy,
                                 Instant now);
  const std::optional<Imbalance>& alarm() const { return alarm_; }

 private:
  std::optional<Instant> since_;      // nullopt: the node is not above the limit
  std::optional<Instant> rebalance_;  // when one was last seen
  std::optional<Imbalance> alarm_;
};

}  // namespace ph::balance
