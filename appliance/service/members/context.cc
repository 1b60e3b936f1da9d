#include "service/members/context.h"

#include <algorithm>

namespace ph::members {
namespace {

constexpr Duration kAddressTurn = 6s;  // longer than an attempt to connect

std::vector<Member> parse_nodes(const std::vector<std::string>& texts) {
  std::vector<Member> out;
  for (const std::string& text : texts)
    if (const auto node = settings::parse_cluster_peer(text))
      out.push_back({.name = node->name, .address = {node->address.host, node->address.port}});
  std::ranges::sort(out, {}, &Member::name);
  return out;
}

settings::HostPort host_port(const std::string& text) {
  return settings::parse_host_port(text, true).value_or(settings::HostPort{});
}

}  // namespace

Context::Context(Options given, const Ports& ports)
    : Ports(ports),
      options(std::move(given)),
      seeds(parse_nodes(options.cluster.seeds)),
      listed(parse_nodes(options.cluster.peers)) {
  const settings::Cluster& cluster = options.cluster;
  identity.name = options.node_name;
  identity.node_id = options.node_id.bytes();
  identity.role = cluster.role == settings::ClusterRole::replicant ? Role::replicant : Role::core;
  const settings::HostPort bind = host_port(cluster.bind);
  identity.address = {bind.host == "0.0.0.0" || bind.host == "::" ? "" : bind.host, bind.port};
  for (const std::vector<Member>* nodes : {&listed, &seeds})
    for (const Member& node : *nodes)
      if (node.name == identity.name) identity.address = node.address;
  if (!cluster.advertise.empty()) identity.address.host = host_port(cluster.advertise + ":0").host;
  if (cluster.runs_etcd()) identity.address.etcd_port = host_port(cluster.store_address()).port;
  std::erase_if(listed, [this](const Member& node) { return node.name == identity.name; });
  for (const Member& seed : seeds) seed_names.append(seed.name).append(" ");
}

bool Context::up(const std::string& name) const {
  const port::Peers::Node* const node = hooks.peers->find(name);
  return name == options.node_name || (node && node->up);
}

bool Context::is_seed(const std::string& name) const {
  return std::ranges::binary_search(seeds, name, {}, &Member::name);
}

Address Context::address_of(const Member& member) const {
  const auto seed = std::ranges::find(seeds, member.name, &Member::name);
  const bool turn_of_seed = !tables.current() && (loop.now() - started) / kAddressTurn % 2 == 1;
  if (seed == seeds.end() || !(turn_of_seed || member.address.host.empty())) return member.address;
  return {seed->address.host, seed->address.port, member.address.etcd_port};
}

void Context::change(std::function<Result<>(Roster&)> edit, table::Done done) {
  auto plan = [this, apply = std::move(edit)]() -> Result<table::Transaction> {
    const table::Row* const row = tables.find(kRosterKey);
    if (!row || (record.phase != Phase::member && record.phase != Phase::leaving))
      return fail(errors::refused, "node " + options.node_name + " is no member; see `posthouse cluster status`");
    PH_ASSIGN(const Roster before, decode_roster(row->value));
    Roster after = before;
    PH_TRY(apply(after));
    table::Transaction out;
    out.expect(kRosterKey, row->revision);
    if (after == before) return out;
    if (!after.valid()) return fail(errors::invalid, "a name or an address is invalid");
    ++after.version;
    return out.put(kRosterKey, encode(after));
  };
  tables.update(std::move(plan), std::move(done));
}

}  // namespace ph::members
