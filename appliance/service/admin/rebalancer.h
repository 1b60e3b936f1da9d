// Rebalancer: drives the coordinator and the participant of one node (core/balance). Loop only.
//
// Service "balance" of port::Peers: an Order, answered by a Report.
// Store key n/evacuation, from the start of an evacuation until stop(): see rebalancer.cc.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "core/balance/coordinator.h"
#include "core/balance/imbalance.h"
#include "core/balance/participant.h"
#include "port/evictor.h"
#include "port/peers.h"
#include "store/commit/committer.h"

namespace ph::admin {

class Rebalancer {
 public:
  using Done = std::function<void(const Result<>&)>;

  /// Destroy the rebalancer after the loop has stopped.
  Rebalancer(port::Loop& loop, port::Peers& peers, commit::Committer& committer,
             std::unique_ptr<port::Evictor> evictor);
  /// Continues a stored evacuation. Call before the broker starts. Errors: of the store.
  Result<> recover(port::KeyedStore& store);

  /// Both call `done` when the change of an evacuation is on disk. Errors: balance.refused.
  void start(balance::Options options, Done done);
  void stop(bool evacuation, Done done);

  /// Looks for an imbalance, and starts a rebalance if the policy has that. Call regularly.
  void watch(const balance::ImbalancePolicy& policy);
  const std::optional<balance::Imbalance>& imbalance() const { return watch_.alarm(); }

  const std::string& self() const { return peers_.name(); }
  /// Returns the order that this node gives or follows; null if there is none.
  const balance::Order* order() const;
  bool is_donor() const { return participant_.is_donor(); }
  /// Returns the reason why the last process with this coordinator has ended.
  const std::string& last_result() const { return last_result_; }

 private:
  void collect(std::function<void(const balance::Reports&)> done);
  void begin(const balance::Options& options, const balance::Reports& reports, Done done);
  void tick();
  /// Returns the time without an order or a report after which a node ends its part of a rebalance.
  Duration silence_max() const { return 2 * peers_.peer_timeout(); }
  void send_order();
  void call(const std::string& node, const balance::Order& order, Duration timeout,
            std::function<void(const std::optional<balance::Report>&)> done);
  balance::Report follow(const balance::Order& order);
  balance::Report report() const;
  void apply_state();

  port::Loop& loop_;
  port::Peers& peers_;
  commit::Committer& committer_;
  const std::unique_ptr<port::Evictor> evictor_;
  const std::unique_ptr<port::Timer> timer_;
  const uint64_t incarnation_;
  balance::Participant participant_;
  std::optional<balance::Coordinator> coordinator_;
  bool starting_ = false;  // the reports for start() are collected
  uint64_t ended_ = 0;     // number of ended coordinators, whose late reports are ignored
  balance::State applied_ = balance::State::ended;
  std::string last_result_;
  balance::ImbalanceWatch watch_;
  Instant watch_at_{};
};

}  // namespace ph::admin
