#include "service/replica/failover.h"

#include "base/log.h"

namespace ph::replica {
namespace {

constexpr const char* kVoteService = "replica.vote";  // request: name of a node; answer: "down" or empty
constexpr const char* kRestartService = "replica.restart";
constexpr Duration kVoteTimeout = 1s;

constexpr Duration kAfterExit = 1s;
constexpr int kTimeoutsAfterSuspect = 4;
constexpr Duration kAfterAnnouncement = 30s;
constexpr Duration kAfterRemoval = 2s;  // the list of members can be older than the rows
constexpr Duration kNextSuccessor = 1s;

}  // namespace

Failover::Failover(Context& context, const Copies& copies) : context_(context), copies_(copies) {
  context.peers->serve(kVoteService, [this](const std::string&, ByteView name, port::Peers::Respond respond) {
    const port::Peers::Node* const node = context_.peers->find(name);
    respond(node && node->down ? "down" : "");
  });
  context.peers->serve(kRestartService, [this](const std::string& from, ByteView, port::Peers::Respond respond) {
    restarts_[from] = context_.loop.now();
    respond({});
  });
}

void Failover::announce_restart() {
  for (const port::Peers::Node& node : context_.peers->nodes())
    context_.peers->call(node.name, kRestartService, {}, kVoteTimeout, [](const Result<std::string>&) {});
}

void Failover::step() {
  const Instant now = context_.loop.now();
  std::erase_if(last_up_, [&](const auto& member) { return !context_.is_member(member.first); });
  size_t cores = 0;
  size_t cores_up = 0;
  for (const port::Peers::Node& node : context_.peers->nodes()) {
    if (node.up || !last_up_.contains(node.name)) last_up_[node.name] = now;
    cores += node.core;
    cores_up += node.core && node.up;
  }
  if (cores_up < cores / 2) last_isolated_ = now;
  std::erase_if(restarts_, [&](const auto& restart) {
    const port::Peers::Node* const node = context_.peers->find(restart.first);
    return !node || (node->up && node->since > restart.second);
  });

  const auto removed = std::exchange(removed_, {});
  ++next_;
  for (size_t i = 0; i < context_.rows.size() && context_.tables.current(); ++i) {
    const Listed& row = context_.rows[(next_ + i) % context_.rows.size()];
    const std::string& name = row.vacant() ? row.node : row.host;
    if (!context_.is_member(name)) {
      const Instant since = removed_[row.key] = removed.contains(row.key) ? removed.at(row.key) : now;
      if (context_.may_write(row) && (name.empty() || now - since >= kAfterRemoval)) step_without_host(row);
    } else if (const auto* const host = context_.peers->find(row.host); host && open_votes_ == 0 && due(row, *host)) {
      ask_cores(row);
    }
  }
}

void Failover::step_without_host(const Listed& row) {
  if (contains(row.in_sync, context_.name)) return take(row);
  const auto member = [&](const std::string& node) { return context_.is_member(node); };
  if (context_.policy.replicant || std::ranges::any_of(row.in_sync, member)) return;
  if (!row.vacant()) {
    log_warn("cluster_shard_abandoned",
             {{"shard", row.name()}, {"effect", "unless its host has left in order, its sessions are lost"}});
    ++context_.counters.shards_abandoned;
    context_.remove(row);
  } else if (row.replicant && std::ranges::count(context_.rows, row.node, &Listed::node) == 1) {
    context_.remove(row);  // that of a core stays: if the core is invited again, its journal is obsolete
  }
}

/// After an outage of the whole network, nodes find each other later than etcd finds a leader. So the time of a silent
/// host counts only while there is a quorum and enough cores for a vote are up. An existing etcd may never lose its
/// quorum.
bool Failover::due(const Listed& row, const port::Peers::Node& host) const {
  const auto place = std::ranges::find(row.in_sync, context_.name);
  const std::optional<Instant> quorum = context_.tables.quorum_since();
  if (place == row.in_sync.end() || !host.down || !quorum || !context_.may_write(row)) return false;
  const Instant last_up = last_up_.at(host.name);
  const Duration after_silence = kTimeoutsAfterSuspect * context_.peers->peer_timeout();
  Instant at = host.exited ? last_up + kAfterExit : std::max({last_up, *quorum, last_isolated_}) + after_silence;
  if (restarts_.contains(host.name)) at = std::max(at, last_up + kAfterAnnouncement);
  return context_.loop.now() >= at + kNextSuccessor * (place - row.in_sync.begin());
}

/// Takes the shard if its host is down for a majority of the other cores, and still is for this one.
void Failover::ask_cores(const Listed& row) {
  Names voters{context_.name};
  for (const port::Peers::Node& node : context_.peers->nodes())
    if (node.core && node.name != row.host) voters.push_back(node.name);
  open_votes_ = voters.size();
  const auto missing = std::make_shared<size_t>(voters.size() / 2 + 1);
  for (const std::string& voter : voters)
    context_.peers->call(voter, kVoteService, row.host, kVoteTimeout, [this, row, missing](Result<std::string> vote) {
      --open_votes_;
      const port::Peers::Node* const host = context_.peers->find(row.host);
      if (vote && *vote == "down" && --*missing == 0 && host && host->down) take(row);
    });
}

void Failover::take(const Listed& row) {
  ShardRow fresh = row;
  std::erase(fresh.in_sync, context_.name);
  if (!copies_.has_complete(row.name())) {
    log_error("cluster_replica_absent", {{"shard", row.name()}, {"reason", "this node has lost its copy"}});
    return context_.write(row, fresh);
  }
  fresh.host = context_.name;
  ++fresh.term;
  context_.detach(row, fresh);
}

}  // namespace ph::replica
