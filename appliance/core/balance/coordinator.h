// Coordinator: the state machine of one evacuation or rebalance (docs/README.md). Pure.
//
//   wait_health_check -> evicting_conns -> wait_takeover -> evicting_sessions -> ended, or prohibiting
//
// An evacuation is a rebalance whose only donor is the coordinator's node, with goals of 0. Each kTick the driver calls
// tick(), sends order() to all nodes including its own, and passes their answers to on_report().
#pragma once

#include <map>
#include <string>
#include <vector>

#include "base/result.h"
#include "core/balance/messages.h"

namespace ph::balance {

inline constexpr ErrorCode kRefused{"balance.refused"};

/// The nodes are balanced if the mean of the donors exceeds that of the recipients by at most one of both.
struct Threshold {
  uint64_t absolute = 1000;
  double relative = 1.1;
};

struct Options {
  bool evacuation = false;
  std::vector<std::string> nodes;  // of a rebalance, or recipients of an evacuation; empty: all available ones
  std::string redirect_to;
  Duration wait_health_check = 60s;
  Duration wait_takeover = 60s;
  Load rate{500, 500};
  Threshold connections, sessions;
};

using Reports = std::map<std::string, Report>;  // by node

class Coordinator {
 public:
  /// A rebalance ends if its donors evict nothing for this time.
  static constexpr Duration kStallMax = 60s;

  /// `reports`: of the reachable nodes, including `self`. Errors: balance.refused, with a text for the operator.
  static Result<Coordinator> start(const std::string& self, Options options, const Reports& reports, Instant now);
  /// Continues an evacuation after a restart, which has closed all connections.
  static Coordinator resume(const std::string& self, Options options, Instant now);

  void on_report(const std::string& node, const Report& report, Instant now);
  /// A node is unreachable if it has not reported for `silence_max`.
  void tick(Duration silence_max, Instant now);
  void end(std::string result);

  const Order& order() const { return order_; }
  /// Returns the reason for State::ended.
  const std::string& result() const { return result_; }

 private:
  struct Node {
    Report report;
    Instant heard_at{};
  };
  using Count = uint64_t Load::*;

  Coordinator(const std::string& self, Options options);
  Result<> select_donors();
  void select_recipients();
  void advance(Instant now);
  void enter(State state, Instant now);
  void count_donors(Instant now);
  bool is_candidate(const std::string& node) const;
  uint64_t sum(const std::vector<std::string>& nodes, Count count) const;
  /// Returns the mean over donors and recipients, rounded up; 0 in an evacuation.
  uint64_t goal(Count count) const;
  bool reached(Count count, Threshold threshold) const;

  Options options_;
  Order order_;
  std::map<std::string, Node> nodes_;
  Instant entered_at_{}, progress_at_{};
  std::string result_;
};

}  // namespace ph::balance
