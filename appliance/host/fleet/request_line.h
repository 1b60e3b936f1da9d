// RequestLine: the way of the fleet agent to a manager, through the API socket of the node on its machine. Each
// function waits for its answer. The agent trusts no answer: neither node, relay nor manager can sign a plan.
#pragma once

#include <functional>
#include <set>
#include <string>
#include <vector>

#include "base/result.h"
#include "base/time.h"
#include "core/fleet/messages.h"
#include "core/fleet/trial.h"

namespace ph::host {

/// A later attempt can succeed.
inline constexpr ErrorCode kNoManager{"fleet.no_answer"};

struct RequestLine {
  std::string socket;

  Result<std::string> ask(const fleet::AgentRequest& request, Duration timeout = 2min) const;
  Result<fleet::Orders> report(fleet::Progress progress, Duration timeout) const;
  /// Returns the bytes with this digest; none for an empty digest. Other bytes are fleet.bad_plan.
  Result<std::string> document(const std::string& digest) const;
  /// Waits until a manager has answered over the link, and over a new connection: an old connection can survive a
  /// broken network configuration.
  Result<> await_manager(Duration limit) const;
  Result<fleet::Health> health() const;
  /// Gets the fault of a trial every few seconds, and at the deadline. Returns true to end the wait without an error.
  /// It must make a request, or the node would raise fleet_agent_missing.
  using OnFault = std::function<bool(const std::string& fault)>;
  /// Waits until the node has no broken target (core/fleet/trial.h).
  Result<> await_targets(const fleet::Health& before, Instant deadline, const OnFault& on_fault) const;
  /// Waits until each listener of `before` that had clients has one again, and marks those that do.
  void await_clients(fleet::Health& before, Duration limit) const;
  /// Marks the listeners of `before` that have no client any more as such.
  void forget_left_clients(fleet::Health& before) const;
  /// Returns those of the users that have a connection.
  Result<std::vector<std::string>> connected_users(const std::set<std::string>& users) const;
  /// Returns true if the data level of the node is below that of its program.
  Result<bool> can_finalize() const;
  Result<> finalize() const;
};

}  // namespace ph::host
