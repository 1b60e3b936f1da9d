#include "sim/deployment_stranded.h"

#include <algorithm>
#include <utility>

#include "node/assembly.h"

namespace ph::sim {
namespace {

constexpr Duration kWatchInterval = 200ms;

}  // namespace

StrandedMessages::StrandedMessages(Stage& stage, std::string_view mark) : stage_(stage), mark_(mark) {
  const Deployment& plan = stage.plan;
  for (size_t host = 0; host < plan.hosts.size(); ++host) {
    Receiver receiver{.host = host};
    for (size_t sender = 0; sender < plan.hosts.size(); ++sender)
      if (plan.links_to(plan.hosts[sender].group, plan.hosts[host].group)) receiver.senders.push_back(sender);
    if (!receiver.senders.empty() && plan.hosts_of(plan.hosts[host].group).size() > 1)
      receivers_.push_back(std::move(receiver));
  }
  if (!receivers_.empty()) watch();
}

/// A failure is noticed up to one interval late.
void StrandedMessages::add(const EventCopies& messages) {
  for (const auto& [message, copies] : messages) since_.try_emplace(message, stage_.world.now() - kWatchInterval);
}

void StrandedMessages::watch() {
  for (Receiver& receiver : receivers_) {
    Node& node = *stage_.hosts[receiver.host].node;
    // A failure can end, or begin and end, between two looks.
    const bool had_failed = std::exchange(receiver.failed, has_failed(receiver));
    const bool restarted = std::exchange(receiver.starts, node.starts) != node.starts;
    const size_t group = stage_.plan.hosts[receiver.host].group;
    if (receiver.failed && !stage_.ledger.events().empty() && stage_.hosts[receiver.host].exists)
      failed_over_.insert(group);
    if (!receiver.failed && !had_failed && !restarted) {
      if (failed_over_.contains(group) && lacks_servers(receiver)) add(find_events(stored_bytes(node), mark_));
      receiver.unanswered.clear();
      continue;
    }
    add(find_events(stored_bytes(node), mark_));
    for (const size_t sender : receiver.senders) add_in_flight(receiver, sender);
  }
  stage_.world.after(kWatchInterval, nullptr, [this] { watch(); });
}

bool StrandedMessages::has_failed(const Receiver& receiver) const {
  const std::vector<HostPlan>& hosts = stage_.plan.hosts;
  const HostPlan& own = hosts[receiver.host];
  const auto is_cut = [&](const HostPlan& other) {
    return stage_.fabric.way(own.name, other.name).cut || stage_.fabric.way(other.name, own.name).cut;
  };
  const size_t last = hosts.size() - 1;
  const bool has_twins = stage_.plan.accident == Accident::clone && stage_.hosts[last].running_since != kNever &&
                         std::ranges::count(receiver.senders, last) > 0;
  return has_twins || stage_.hosts[receiver.host].running_since == kNever || own.misaddressed ||
         std::ranges::any_of(hosts, is_cut) ||
         std::ranges::any_of(receiver.senders, [&](size_t sender) { return hosts[sender].misaddressed; });
}

bool StrandedMessages::lacks_servers(const Receiver& receiver) const {
  const Group& group = stage_.plan.group_of(receiver.host);
  return std::ranges::any_of(group.targets, [&](TargetKind kind) {
    return kind >= TargetKind::http &&
           stage_.fabric.way(server_of(group, kind), stage_.plan.hosts[receiver.host].name).cut;
  });
}

/// Adds the messages of a sender that still sends to the failed receiver, or has done so since the last look. Those
/// that it takes after it has noticed the failure have no excuse.
void StrandedMessages::add_in_flight(Receiver& receiver, size_t sender) {
  Node& node = *stage_.hosts[sender].node;
  if (!node.up()) return;
  const std::string address = stage_.plan.hosts[receiver.host].name + ":";
  uint64_t in_flight = 0, uncertain = 0;
  for (const auto& upstream : node.assembly().events().targets().links())
    for (const auto& peer : upstream->status().receivers) {
      if (!peer.address.starts_with(address)) continue;
      in_flight += peer.in_flight_batches;
      uncertain += peer.uncertain_batches;
    }
  const uint64_t earlier = std::exchange(receiver.unanswered[sender], uncertain);
  if (in_flight == 0 && uncertain <= earlier) return;
  for (const char* queue : {"/data/spool/", "/data/tail-copies/", "/in/", "/pods/"})
    add(find_events(bytes_below(node.files(), queue), mark_));
}

}  // namespace ph::sim
