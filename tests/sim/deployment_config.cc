// The configuration of each host of a deployment. Keys that the plan does not draw have their defaults, except for
// the timers, which most seeds restore (World::default_timers).
#include <fmt/core.h>

#include <algorithm>

#include "base/join.h"
#include "core/settings/settings.h"
#include "sim/deployment_plan.h"

namespace ph::sim {
namespace {

std::string input_tables(const Group& group, const HostPlan& host, bool long_files) {
  std::string out;
  if (std::ranges::any_of(group.inputs, is_file))
    out += fmt::format("[agent]\ndir = '/in'\nmode = 'spool'\nrotate_age = '{}s'\nrescan_interval = '{}s'\n",
                       long_files ? 60 : 2, host.changed.contains(Key::rescan_interval) ? 3 : 2);
  if (group.inputs.contains(InputKind::tail)) out += "[[agent.category]]\nmatch = ['tail']\nmode = 'tail'\n";
  if (group.inputs.contains(InputKind::pods))
    out += "[[agent.directory]]\ndir = '/pods'\nformat = 'cri'\ncategory = 'pods'\n";
  if (group.inputs.contains(InputKind::mqtt) || group.targets.contains(TargetKind::subscriber) || group.shares)
    out += fmt::format("[broker]\nworkers = {}\n[[listener]]\nbind = '0.0.0.0:1883'\nallow_anonymous = true\n",
                       group.workers);
  for (const InputKind kind : {InputKind::http, InputKind::otlp, InputKind::syslog})
    if (group.inputs.contains(kind))
      out += fmt::format("[[input]]\nname = '{0}'\nprotocol = '{0}'\nbind = '0.0.0.0:{1}'\ninsecure_plain = true\n{2}",
                         name_of(kind), port_of(kind), kind == InputKind::syslog ? "" : "allow_anonymous = true\n");
  return out;
}

bool has_senders(const Deployment& plan, size_t group) {
  return group > 0 || std::ranges::any_of(plan.groups, &Group::mirrors);
}

std::string receiver_table(const Deployment& plan, const HostPlan& host) {
  const Group& group = plan.groups[host.group];
  std::string keys;
  if (has_senders(plan, host.group)) keys += "link = '0.0.0.0:3706'\ninsecure_plain = true\n";
  if (group.targets.contains(TargetKind::files))
    keys += fmt::format("dir = '/events'\n[[receiver.category]]\nmatch = ['*']\nchunk_interval = '{}s'\n",
                        host.changed.contains(Key::chunk_interval) ? 2 : 5);
  if (group.targets.contains(TargetKind::files) && plan.envelopes) keys += "envelope = true\n";
  return keys.empty() ? "" : "[receiver]\n" + keys;
}

std::string link_table(const Deployment& plan, const HostPlan& host, size_t to) {
  std::vector<std::string> addresses;
  for (const size_t i : plan.hosts_of(to))
    if (plan.hosts[i].listed)
      addresses.push_back(fmt::format("'{}{}:3706'", plan.hosts[i].name, host.misaddressed ? "-typo" : ""));
  std::string out =
      fmt::format("[[upstream]]\nname = '{}'\naddresses = [{}]\ninsecure_plain = true\nrequest_timeout = '5s'\n",
                  plan.groups[to].name, join_texts(addresses));
  if (plan.groups[host.group].strict && plan.sends_to(host.group, to)) out += "dedup = 'strict'\n";
  if (host.changed.contains(Key::connect_timeout)) out += "connect_timeout = '2s'\n";
  // The order of a publisher is promised for one connection, which is the default.
  if (host.changed.contains(Key::connections) && !plan.has_sites()) out += "connections = 2\n";
  if (host.changed.contains(Key::compress)) out += "compress = 'none'\n";
  return out;
}

/// Appends the upstream of a target, if it has one, and returns its item of `route.to`.
std::string add_target(std::string& tables, const Deployment& plan, size_t host, TargetKind kind) {
  if (kind == TargetKind::files) return "'files'";
  if (kind == TargetKind::subscriber) return "{ mqtt = 'out/{category}' }";
  const std::string server = server_of(plan.group_of(host), kind) + (plan.hosts[host].misaddressed ? "-typo" : "");
  tables += fmt::format("[[upstream]]\nname = '{}'\ninsecure_plain = true\nrequest_timeout = '5s'\n", name_of(kind));
  if (kind == TargetKind::broker) {
    tables += fmt::format("protocol = 'mqtt'\naddresses = ['mqtt://{}:{}']\n", server, kServerPort + host);
    return "{ upstream = 'broker', topic = 'out/{category}' }";
  }
  if (kind == TargetKind::lsd)
    tables += fmt::format("protocol = 'lsd'\naddresses = ['{}:{}']\n", server, kServerPort);
  else
    tables += fmt::format("protocol = 'http'\naddresses = ['http://{}:{}/']\nformat = '{}'\n", server, kServerPort,
                          kind == TargetKind::otlp ? "otlp" : "lines");
  if (kind == TargetKind::http && plan.envelopes) tables += "envelope = true\n";
  return "'" + name_of(kind) + "'";
}

std::string route_name(int renames) {
  return renames == 0 ? "all" : "all" + std::to_string(renames);
}

std::string route_keys(const Group& group, const std::vector<std::string>& to) {
  std::string out = fmt::format("to = [{}]\nack = '{}'\n", join_texts(to), group.far ? "far" : "local");
  if (group.policy == QueuePolicy::expire_after)
    out += "spool = { expire_after = '8s' }\n";
  else if (group.policy != QueuePolicy::block)
    out += "spool = { size_max = '1MiB', on_full = '" + name_of(group.policy) + "' }\n";
  return out;
}

/// A relay passes the messages on. A site publishes those that arrive, and sends the shared topics to its next groups.
std::string shared_tables(const Deployment& plan, const HostPlan& host) {
  const Group& group = plan.groups[host.group];
  const Group path = plan.shared_paths().groups[host.group];
  std::vector<std::string> next;
  for (const size_t to : path.next) next.push_back("'" + plan.groups[to].name + "'");
  std::string out = group.mirrors ? link_table(plan, host, 0) : "";
  if (has_senders(plan, host.group))
    out += fmt::format("[[route]]\nname = 'shared-in'\ncategories = ['{}']\nto = [{}]\n", kShared,
                       group.shares ? "{ mqtt = '{topic}' }" : join_texts(next));
  if (!path.inputs.empty() && !host.awaits_route)
    out += fmt::format("[[route]]\nname = '{0}'\ntopics = ['{0}/#']\nto = [{1}]\nack = '{2}'\n", kShared,
                       join_texts(next), path.far ? "far" : "local");
  if (!plan.presence) return out;
  if (host.group > 0)
    return out + fmt::format("[[route]]\nname = '{0}'\ncategories = ['{0}']\nto = [{1}]\n", kClients,
                             group.shares ? fmt::format("{{ mqtt = '{}/{{topic}}' }}", kClients) : join_texts(next));
  return out +
         fmt::format("[[route]]\nname = '{}'\ntopics = ['{}']\nto = [{}]\n", kClients, kClientEvents,
                     join_texts(next)) +
         fmt::format("[[broker.acl]]\npermission = 'allow'\ntopics = ['#', '{}']\n", kClientEvents);
}

}  // namespace

std::string queue_decisions_of(const Deployment& plan, size_t host) {
  const int renames = plan.hosts[host].renames;
  if (renames == 0) return {};
  const settings::Settings all = settings::parse(config_of(plan, host), "config").settings.value();
  std::vector<std::string> moves;
  for (const settings::Target& target : all.routes.back().to)
    moves.push_back(
        fmt::format(R"(["{0}", "{2}", "{1}", "{2}"])", route_name(renames - 1), route_name(renames), target.name()));
  return fmt::format(R"({{"schema": 1, "id": "{}", "moves": [{}], "drops": []}})", renames, join_texts(moves));
}

std::string config_of(const Deployment& plan, size_t host) {
  const HostPlan& own = plan.hosts[host];
  const Group& group = plan.group_of(host);
  std::string out =
      fmt::format("[node]\nname = '{}'\ndata_dir = '/data'\n", group.node_name.empty() ? own.name : group.node_name);
  if (!group.site.empty()) out += "site = '" + group.site + "'\n";
  out += input_tables(group, own, plan.long_files) + receiver_table(plan, own);
  std::vector<std::string> to;
  for (const size_t next : group.next) {
    out += link_table(plan, own, next);
    to.push_back("'" + plan.groups[next].name + "'");
  }
  for (const TargetKind kind : group.targets) to.push_back(add_target(out, plan, host, kind));
  if (plan.has_sites()) out += shared_tables(plan, own);
  const std::string keys = route_keys(group, to);
  const std::string filter =
      group.filters ? fmt::format("drop_scope = 'all'\n[[route.filter]]\ndrop = '{}'\nmask = '{}'\n", kNoise, kSecret)
                    : "";
  if (own.changed.contains(Key::unused_route)) out += "[[route]]\nname = 'unused'\ncategories = ['unused']\n" + keys;
  if (group.inputs.contains(InputKind::mqtt)) out += "[[route]]\nname = 'mqtt'\ntopics = ['in/#']\n" + keys + filter;
  return out + "[[route]]\nname = '" + route_name(own.renames) + "'\n" + keys +
         (group.inputs == std::set{InputKind::mqtt} ? "" : filter);
}

}  // namespace ph::sim
