#include "sim/deployment_plan.h"

#include <algorithm>
#include <iterator>

namespace ph::sim {
namespace {

size_t add_group(Deployment& plan, const std::string& name, size_t machines) {
  for (size_t i = 0; i < machines; ++i) plan.hosts.push_back({name + std::to_string(i), plan.groups.size()});
  plan.groups.push_back({.name = name});
  return plan.groups.size() - 1;
}

/// Draws edges, up to two tiers of relays, and up to two datacenters, which may also send to each other.
void draw_topology(Deployment& plan, Random& random) {
  const auto machines = [&] { return random.chance(0.7) ? 1 : 2 + random.below(2); };
  size_t last = add_group(plan, "edge", random.chance(0.8) ? 1 : 2);
  const auto append = [&](size_t from, const std::string& name, size_t count) {
    const size_t added = add_group(plan, name, count);
    plan.groups[from].next.push_back(added);
    return added;
  };
  if (random.chance(0.1)) return;
  if (random.chance(0.6)) last = append(last, "relay", machines());
  if (last > 0 && random.chance(0.2)) last = append(last, "hub", machines());
  const bool mesh = random.chance(0.1);
  const size_t first = append(last, "fra", mesh ? 1 : machines());
  if (!mesh && random.chance(0.8)) return;
  const size_t second = append(random.below(last + 1), "sin", 1);
  if (!mesh) return;
  plan.groups[first].next.push_back(second);
  plan.groups[second].next.push_back(first);
}

void draw_accident(Deployment& plan, Random& random) {
  if (random.chance(0.25)) return;
  plan.accident = static_cast<Accident>(1 + random.below(kAccidentNames.size() - 1));
  plan.victim = random.chance(0.2) ? 0 : random.below(plan.hosts.size());
  plan.resume_second = static_cast<int>(2 + random.below(4));
  const size_t group = plan.hosts[plan.victim].group;
  if (plan.accident == Accident::removal && plan.hosts_of(group).size() == 1) plan.accident = Accident::wipe;
  if (plan.accident == Accident::replacement || plan.accident == Accident::clone)
    plan.hosts.push_back({.name = plan.groups[group].name + "-new", .group = group, .listed = false});
}

void draw_settings(Deployment& plan, size_t index, Random& random) {
  Group& group = plan.groups[index];
  const size_t struck = plan.accident == Accident::none ? SIZE_MAX : plan.hosts[plan.victim].group;
  for (uint64_t n = index == 0 ? 1 + random.below(3) : random.below(6) / 5; n > 0; --n)
    group.inputs.insert(static_cast<InputKind>(random.below(kInputNames.size())));
  if (random.chance(0.1)) group.pods = 70;  // more files than the agent keeps open
  const bool last = group.next.empty() || plan.reaches(group.next[0], index);
  for (uint64_t n = random.below(6) / 5 + (last ? 1 : 0); n > 0; --n) {
    const auto kind = static_cast<TargetKind>(random.chance(0.5) ? 0 : random.below(kTargetNames.size()));
    // A subscription is lost with its disk, and MQTT promises nothing to a client without one.
    const bool loses_subscription = kind == TargetKind::subscriber && index == struck;
    // Operator::resume() moves disks between two runs, and cannot move the state of other consumers.
    group.targets.insert(loses_subscription || plan.accident == Accident::resume ? TargetKind::files : kind);
  }
  group.far = !group.inputs.empty() && random.chance(0.5);
  group.filters = !group.inputs.empty() && random.chance(0.2);
  // A strict sender waits for a lost receiver by design.
  group.strict = !group.next.empty() && !plan.sends_to(index, struck) && random.chance(0.15);
  if (!group.far && !group.next.empty() && random.chance(0.1))
    group.policy = static_cast<QueuePolicy>(1 + random.below(kPolicyNames.size() - 1));
  for (const TargetKind kind : group.targets) plan.destinations.push_back({index, kind});
}

}  // namespace

Deployment random_deployment(Random& random) {
  Deployment plan;
  draw_topology(plan, random);
  draw_accident(plan, random);
  for (size_t i = 0; i < plan.groups.size(); ++i) draw_settings(plan, i, random);
  const bool equal_sites = random.chance(0.2), equal_names = random.chance(0.15);
  for (Group& group : plan.groups) {
    if (random.chance(0.6)) group.site = equal_sites ? "berlin" : group.name;
    if (equal_names && random.chance(0.6)) group.node_name = "localhost";
  }
  plan.power_cuts = random.chance(0.4);
  plan.long_files = random.chance(0.5);
  return plan;
}

void add_sites(Deployment& plan, Random& random) {
  // Operator::resume() cannot move the state of MQTT clients between two runs.
  if (plan.groups.size() == 1 || plan.accident == Accident::resume || random.chance(0.2)) return;
  std::vector<size_t> may_mirror;
  for (size_t i = 0; i < plan.groups.size(); ++i) {
    Group& group = plan.groups[i];
    group.shares = i == 0 || group.next.empty() || plan.reaches(group.next[0], i);
    if (!group.shares) continue;
    group.workers = static_cast<uint32_t>(1 + random.below(3));
    if (i > 0 && plan.is_one_machine(i) && plan.is_one_machine(0)) may_mirror.push_back(i);
  }
  if (!may_mirror.empty() && random.chance(0.6))
    plan.groups[may_mirror[random.below(may_mirror.size())]].mirrors = true;
  if (random.chance(0.3))
    for (const size_t host : plan.hosts_of(0)) plan.hosts[host].awaits_route = true;
  plan.wrong_clocks = random.chance(0.4);
}

void add_operations(Deployment& plan, Random& random) {
  plan.envelopes = random.chance(0.7);
  plan.repairs = random.chance(0.5);
}

void use_defaults(Deployment& plan, Random& random) {
  plan.defaults = true;
  std::vector<size_t> relays;
  for (size_t i = 0; i < plan.groups.size(); ++i) {
    Group& group = plan.groups[i];
    group.far = group.strict = group.filters = false;
    group.policy = QueuePolicy::block;
    if (i > 0 && !group.next.empty() && !plan.reaches(group.next[0], i) &&
        !group.targets.contains(TargetKind::subscriber))
      std::ranges::copy(plan.hosts_of(i), std::back_inserter(relays));
  }
  if (random.chance(0.04)) plan.restarts = 200 + random.below(100);
  if (relays.empty()) return;
  const size_t relay = relays[random.below(relays.size())];
  const bool keeps_machines = plan.accident >= Accident::wipe && plan.accident <= Accident::rollback;
  if (keeps_machines && random.chance(0.6)) plan.victim = relay;
  if (const size_t behind = plan.group_of(relay).next[0]; random.chance(0.2) && !plan.sends_to(0, behind))
    plan.groups[0].next.push_back(behind);
}

void add_presence(Deployment& plan, Random& random) {
  plan.presence = true;
  // The old connection, the new one and a subscriber can only race if each has a worker of its own.
  plan.groups[0].workers += static_cast<uint32_t>(random.below(3));
  // The state of a link, on which its wills depend, belongs to the name of a node.
  for (Group& group : plan.groups) group.node_name.clear();
}

Deployment Deployment::shared_paths() const {
  Deployment paths{.hosts = hosts, .accident = accident, .victim = victim};
  for (size_t i = 0; i < groups.size(); ++i) {
    Group path{.name = groups[i].name, .next = groups[i].next, .shares = groups[i].shares};
    if (groups[i].mirrors) path.next.push_back(0);
    if (path.shares && !path.next.empty()) path.inputs = {InputKind::mqtt};
    path.republishes = !path.inputs.empty();
    // A subscription is lost with its disk, so a site with the accident is judged only by its retained values.
    if (path.shares && !strikes(i)) paths.destinations.push_back({i, TargetKind::subscriber});
    paths.groups.push_back(std::move(path));
  }
  // A far acknowledgement ends at the first site. It does not protect the messages that this site passes on.
  const size_t struck = hosts[victim].group;
  paths.groups[0].far = groups[0].far && (struck == 0 || paths.groups[struck].inputs.empty());
  return paths;
}

bool Deployment::is_one_machine(size_t group) const {
  return hosts_of(group).size() == (strikes(group) && accident == Accident::replacement ? 2U : 1U);
}

std::vector<size_t> Deployment::hosts_of(size_t group) const {
  std::vector<size_t> out;
  for (size_t i = 0; i < hosts.size(); ++i)
    if (hosts[i].group == group) out.push_back(i);
  return out;
}

bool Deployment::sends_to(size_t from, size_t to) const {
  return std::ranges::count(groups[from].next, to) > 0;
}

bool Deployment::reaches(size_t from, size_t to) const {
  std::set<size_t> seen;
  for (std::vector<size_t> open{from}; !open.empty();) {
    const size_t at = open.back();
    open.pop_back();
    if (!seen.insert(at).second) continue;
    open.insert(open.end(), groups[at].next.begin(), groups[at].next.end());
  }
  return seen.contains(to);
}

std::string Deployment::to_string() const {
  std::string out;
  for (size_t i = 0; i < groups.size(); ++i) {
    const Group& group = groups[i];
    for (const size_t host : hosts_of(i)) out += hosts[host].name + " ";
    out += "[";
    for (const InputKind kind : group.inputs) out += " " + name_of(kind);
    out += " ] ->";
    for (const size_t next : group.next) out += " " + groups[next].name;
    for (const TargetKind kind : group.targets) out += " " + name_of(kind);
    if (!group.node_name.empty()) out += ", name " + group.node_name;
    if (!group.site.empty()) out += ", site " + group.site;
    if (group.inputs.contains(InputKind::pods)) out += ", " + std::to_string(group.pods) + " pods";
    if (group.far) out += ", ack far";
    if (group.strict) out += ", strict";
    if (group.filters) out += ", filters";
    if (group.policy != QueuePolicy::block) out += ", " + name_of(group.policy);
    if (group.shares) out += ", shares topics with " + std::to_string(group.workers) + " workers";
    if (group.mirrors) out += ", mirrors them to the edge";
    out += "\n";
  }
  if (defaults) out += "default settings\n";
  if (restarts > 0) out += std::to_string(restarts) + " restarts in a row\n";
  if (presence) out += "devices with wills\n";
  if (envelopes) out += "envelopes\n";
  if (wrong_clocks) out += "wrong clocks\n";
  return out + "accident: " + name_of(accident) + (accident == Accident::none ? "" : " of " + hosts[victim].name) +
         "\n";
}

}  // namespace ph::sim
