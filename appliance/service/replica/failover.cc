#include "service/replica/failover.h"

#include "base/log.h"
#include "service/replica/witness.h"

namespace ph::replica {
namespace {

constexpr const char* kVoteService = "replica.vote";  // request: name of a node; answer: "down" or empty
constexpr const char* kRestartService = "replica.restart";
constexpr const char* kHurryService = "replica.hurry";  // request: name of a node
constexpr const char* kYieldService = "replica.yield";  // Yield in both directions
constexpr Duration kVoteTimeout = 1s;
constexpr Duration kYieldInterval = 250ms;
constexpr Duration kYieldLife = 1s;

constexpr Duration kAfterExit = 1s;
constexpr int kTimeoutsAfterSuspect = 4;
constexpr Duration kAfterAnnouncement = 30s;
constexpr Duration kAfterRemoval = 2s;  // the list of members can be older than the rows
constexpr Duration kNextSuccessor = 1s;

struct Yield {
  uint64_t epoch = 0;  // of the sender's own shard; in the answer that of its vacant row, or 0
  bool at_once = false;
  PH_FIELDS(epoch, at_once)
};

}  // namespace

Failover::Failover(Context& context, const Copies& copies) : context_(context), copies_(copies) {
  context.peers->serve(kVoteService, [this](const std::string&, ByteView name, port::Peers::Respond respond) {
    const port::Peers::Node* const node = context_.peers->find(name);
    respond(node && node->down ? "down" : "");
  });
  context.peers->serve(kRestartService, [this](const std::string& from, ByteView, port::Peers::Respond respond) {
    restarts_[from] = {context_.loop.now()};
    respond({});
  });
  context.peers->serve(kHurryService, [this](const std::string&, ByteView name, port::Peers::Respond respond) {
    if (const auto restart = restarts_.find(std::string(name)); restart != restarts_.end())
      restart->second.awaited = true;
    respond({});
  });
  context.peers->serve(kYieldService, std::bind_front(&Failover::on_yield, this));
}

void Failover::announce_restart() {
  for (const port::Peers::Node& node : context_.peers->nodes())
    context_.peers->call(node.name, kRestartService, {}, kVoteTimeout, [](const Result<std::string>&) {});
}

void Failover::hurry(const std::string& host) {
  for (const Listed& row : context_.rows)
    for (const std::string& replica : row.host == host ? row.in_sync : Names{})
      context_.peers->call(replica, kHurryService, host, kVoteTimeout, [](const Result<std::string>&) {});
}

void Failover::yield(uint64_t epoch, bool at_once, const std::function<void(uint64_t)>& taken) {
  if (context_.loop.now() < yield_at_) return;
  yield_at_ = context_.loop.now() + kYieldInterval;
  const auto on_answer = [taken](const Result<std::string>& bytes) {
    if (const auto answer = peer::unpack<Yield>(bytes.value_or(""))) taken(answer->epoch);
  };
  // The rows of this node may be too old to name its replicas.
  for (const port::Peers::Node& node : context_.peers->nodes())
    if (node.core && node.up)
      context_.peers->call(node.name, kYieldService, peer::pack(Yield{epoch, at_once}), kVoteTimeout, on_answer);
}

uint64_t Failover::own_term(const std::string& node) const {
  const Listed* const row = context_.own_row(node);
  return row && !row->vacant() ? row->term : 0;
}

void Failover::on_yield(const std::string& from, ByteView bytes, port::Peers::Respond respond) {
  const auto request = peer::unpack<Yield>(bytes);
  if (!request) return respond({});
  const Instant now = context_.loop.now();
  Yielded& yielded = yielded_.try_emplace(from, Yielded{now, own_term(from)}).first->second;
  yielded.last = now;
  yielded.at_once = request->at_once;
  const Listed* const row = context_.own_row(from);
  respond(peer::pack(Yield{row && row->vacant() && row->epoch > request->epoch ? row->epoch : 0}));
}

/// Returns whether the host of the row has asked this node to take the shard, and the time for that has come.
bool Failover::yields(const Listed& row) const {
  const auto yielded = yielded_.find(row.host);
  const auto place = std::ranges::find(row.in_sync, context_.name);
  const std::optional<Instant> quorum = context_.tables.quorum_since();
  if (yielded == yielded_.end() || place == row.in_sync.end() || !quorum) return false;
  Instant at = yielded->second.first;
  if (!yielded->second.at_once) at = std::max(at, *quorum + kTimeoutsAfterSuspect * context_.peers->peer_timeout());
  return context_.loop.now() >= at + kNextSuccessor * (place - row.in_sync.begin());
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
    return !node || (node->up && node->since > restart.second.announced);
  });
  std::erase_if(yielded_, [&](const auto& yielded) {
    return now - yielded.second.last > kYieldLife || own_term(yielded.first) > yielded.second.term;
  });

  const auto removed = std::exchange(removed_, {});
  ++next_;
  for (size_t i = 0; i < context_.rows.size() && context_.tables.current(); ++i) {
    const Listed& row = context_.rows[(next_ + i) % context_.rows.size()];
    const std::string& name = row.vacant() ? row.node : row.host;
    if (!context_.is_member(name)) {
      const Instant since = removed_[row.key] = removed.contains(row.key) ? removed.at(row.key) : now;
      if (context_.may_write(row) && (name.empty() || now - since >= kAfterRemoval)) step_without_host(row);
    } else if (yields(row)) {
      take(row);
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
  if (const auto restart = restarts_.find(host.name); restart != restarts_.end())
    at = restart->second.awaited ? last_up : std::max(at, last_up + kAfterAnnouncement);
  return context_.loop.now() >= at + kNextSuccessor * (place - row.in_sync.begin());
}

/// Takes the shard if its host is down for a majority of the other cores, and still is for this one.
void Failover::ask_cores(const Listed& row) {
  Names voters{context_.name};
  for (const port::Peers::Node& node : context_.peers->nodes())
    if (node.core && node.name != row.host) voters.push_back(node.name);
  open_votes_ = voters.size();
  const auto missing = std::make_shared<size_t>(voters.size() / 2 + 1);
  const auto on_vote = [this, row, missing](const Result<std::string>& vote) {
    --open_votes_;
    const port::Peers::Node* const host = context_.peers->find(row.host);
    if (vote && *vote == "down" && --*missing == 0 && host && host->down) take(row);
  };
  for (const std::string& voter : voters)
    ask_witness(context_, voter, row, [this, row, voter, on_vote](std::optional<uint64_t> witnessed) {
      if (!witnessed || is_outdated(row, *witnessed)) return on_vote("");
      context_.peers->call(voter, kVoteService, row.host, kVoteTimeout, on_vote);
    });
}

/// Returns true if this node's disk was restored, and its copy lacks batches. The shard then waits for its host.
bool Failover::is_outdated(const Listed& row, uint64_t witnessed) {
  const uint64_t count = copies_.mark(row.name()).value_or(JournalMark{}).count;
  if (count == 0 || count >= witnessed) return false;
  if (std::exchange(outdated_term_, row.term) != row.term) {
    ++context_.counters.disks_restored;
    log_error("cluster_replica_outdated", {{"shard", row.name()}, {"missing_batches", witnessed - count}});
  }
  return true;
}

void Failover::take(const Listed& row) {
  if (!context_.journal_fault.empty() || !context_.may_write(row)) return;
  ShardRow fresh = row;
  std::erase(fresh.in_sync, context_.name);
  if (!copies_.has_complete(row.name())) {
    log_error("cluster_replica_absent", {{"shard", row.name()}, {"reason", "this node has lost its copy"}});
    return context_.write(row, fresh);
  }
  fresh.host = context_.name;
  ++fresh.term;
  fresh.run = 0;
  fresh.clock_shift_ms += copies_.clock_offset_ms(row.name());
  context_.detach(row, fresh);
}

}  // namespace ph::replica
