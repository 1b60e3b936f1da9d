// Coordinator: changes the configuration log for an operator. Each node has one; the regular tables order their
// changes. All reachable nodes check a change before it is committed. Event plane's loop; callbacks may run inside the
// call. Destroy it after the loop has ended.
#pragma once

#include <functional>
#include <list>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "port/peers.h"
#include "service/config/applier.h"

namespace ph::config {

/// The answer of one node.
struct NodeState {
  // After a check:
  static constexpr const char *kAccepted = "accepted", *kRefused = "refused";
  // Otherwise:
  static constexpr const char *kCurrent = "current", *kBehind = "behind", *kFailed = "failed", *kSkipped = "skipped";
  static constexpr const char *kUnreachable = "unreachable", *kReplaced = "replaced";

  std::string node, state;
  uint64_t revision = 0;    // in use
  std::string code, error;  // of a refusal or failure
  std::vector<StrandedQueue> stranded{}, stranded_by_revert{};
  PH_FIELDS(state, revision, code, error, peer::kMayEnd, stranded, stranded_by_revert)
};
using NodeStates = std::vector<NodeState>;

struct Proposal {
  Revision revision;  // the coordinator sets number, id, state, time and node
  Overlay overlay;
  std::optional<uint64_t> base;  // refuse unless this revision is the newest one
};

class Coordinator {
 public:
  using OnStates = std::function<void(NodeStates)>;
  /// Runs when the reachable nodes have applied a change or failed to, or after a timeout. Errors: config.*, table.*
  using Done = std::function<void(Result<NodeStates>)>;

  /// `peers` is null without a cluster.
  Coordinator(port::Loop& loop, table::TableStore& tables, port::Peers* peers, Target& target, Applier& applier);

  /// Lets each node check the proposal.
  void check(const Proposal& proposal, OnStates done);
  /// Checks and commits the proposal. If this node then fails to apply it, takes it back on all nodes.
  void propose(Proposal proposal, Done done);
  /// Keeps or takes back the pending revision, if it has this number or no number is given.
  void decide(std::optional<uint64_t> number, bool keep, Done done);
  void states(OnStates done);
  /// Calls Applier::skip() or Applier::fast_forward() on a node. Errors: also config.not_applied, if the newest
  /// revision fails there, too.
  void skip(const std::string& node, bool to_newest, Done done);

 private:
  struct Request;
  std::vector<std::string> nodes() const;
  NodeState answer(const Request& request);
  void ask(const std::string& node, const Request& request, std::function<void(NodeState)> done);
  void ask_all(const Request& request, OnStates done);
  Result<> may_write() const;
  Result<table::Transaction> append(const Proposal& proposal) const;
  void commit(table::Plan plan, Done done);
  void take_back_if_failed(const Revision& revision, NodeStates states, const Done& done);
  void await_nodes(uint64_t writes, Instant until, Done done);

  port::Loop& loop_;
  table::TableStore& tables_;
  port::Peers* peers_;
  Target& target_;
  Applier& applier_;
  std::list<std::unique_ptr<port::Timer>> waits_;
};

}  // namespace ph::config
