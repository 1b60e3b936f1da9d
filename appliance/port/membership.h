// Membership: the operations that change the nodes of a cluster, as the API uses them. Event plane's loop.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "core/members/records.h"

namespace ph::port {

/// The etcd member of a core.
struct EtcdView {
  bool running = false;
  bool leader = false;
  bool no_space = false;  // etcd refuses writes
  std::string version;
  std::string fault;  // the reason why it does not run
  uint64_t restarts = 0;
  uint64_t defragmentations = 0;
  uint64_t database_bytes = 0;
  uint64_t quota_bytes = 0;

  bool nearly_full() const { return no_space || database_bytes > quota_bytes / 5 * 4; }
};

struct MembershipView {
  members::Phase phase{};
  members::Role role{};
  bool outside = false;  // the node should be a member but is none, so balancers must avoid it
  bool quorum = false;
  std::string cause;     // the last obstacle to its membership
  uint64_t refused = 0;  // requests and etcd connections of other nodes
  members::Roster roster;
  std::optional<EtcdView> etcd;
};

class Membership {
 public:
  /// After this time an operation reports members.timeout. If it has changed anything by then, it continues.
  static constexpr Duration kTimeout = 60s;
  /// Runs once, possibly inside the call. Errors: members.*, table.*
  using Done = std::move_only_function<void(Result<>)>;

  virtual ~Membership() = default;
  virtual MembershipView view() const = 0;
  /// Founds a cluster with this node and its tables.
  virtual void init(Done done) = 0;
  /// `seed` is "[NAME@]HOST[:PORT]", or a name in the configuration.
  virtual void join(const std::string& seed, bool discard, Done done) = 0;
  /// Moves the sessions of this node to others, then makes it a single node.
  virtual void leave(Done done) = 0;
  /// Returns the data that force_leave() of this node would give up; with an empty name, that of recover().
  /// Errors: members.unknown, and those of the store.
  virtual Result<std::vector<members::Loss>> losses(const std::string& name) const = 0;
  /// Makes this core the only one. Refuses while it has a quorum.
  virtual void recover(Done done) = 0;
  virtual void force_leave(const std::string& name, Done done) = 0;
  virtual void invite(const std::string& name, members::Role role, std::optional<Duration> validity, Done done) = 0;
  virtual void revoke(const std::string& name, Done done) = 0;
};

}  // namespace ph::port
