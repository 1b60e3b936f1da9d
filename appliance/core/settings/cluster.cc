#include "core/settings/cluster.h"

#include "core/security/address.h"
#include "core/settings/key.h"

namespace ph::settings {
namespace {

std::string with_higher_port(const std::string& bind, int distance) {
  const auto metadata = parse_host_port(bind, true);
  if (!metadata || metadata->port > UINT16_MAX - distance) return {};
  return bind.substr(0, bind.rfind(':') + 1) + std::to_string(metadata->port ? metadata->port + distance : 0);
}

}  // namespace

std::string Cluster::messages_address() const {
  return messages_bind.empty() ? with_higher_port(bind, 1000) : messages_bind;
}

std::string Cluster::store_address() const {
  return store.bind.empty() ? with_higher_port(bind, 2000) : store.bind;
}

std::expected<ClusterDns, std::string> parse_cluster_dns(std::string_view text) {
  constexpr std::string_view kProtocol = "._tcp.";
  const bool service = text.starts_with('_') && text.contains(kProtocol);
  const auto host = parse_cluster_peer(service ? text.substr(text.find(kProtocol) + kProtocol.size()) : text);
  if (!host || text.contains('@') || (service && text.contains(':')))
    return std::unexpected(in_quotes(text) + " is neither HOST[:PORT] nor _SERVICE._tcp.HOST");
  if (service) return ClusterDns{std::string(text), 0, host->name};
  return ClusterDns{host->name, host->address.port, host->name};
}

std::expected<ClusterPeer, std::string> parse_cluster_peer(std::string_view text) {
  const size_t at = text.find('@');
  std::string address(at == text.npos ? text : text.substr(at + 1));
  if (address.ends_with(']') || address.find(':') == address.npos) address += ":4370";
  const auto parsed = parse_host_port(address, false);
  if (!parsed) return std::unexpected(parsed.error());
  if (at != text.npos) return ClusterPeer{std::string(text.substr(0, at)), *parsed};
  if (security::parse_address(parsed->host))
    return std::unexpected(in_quotes(text) + " needs the name of its node: " + in_quotes("NAME@" + std::string(text)));
  return ClusterPeer{parsed->host, *parsed};
}

const Table<Cluster>& cluster_table() {
  static const Table<Cluster> table(
      "cluster", false,
      "Several nodes that act as one MQTT broker. Each needs [tls] with a node certificate for its node.name.",
      {
          text("name", &Cluster::name, "Name of the cluster. Nodes with another one are refused.")
              .needs_restart(&Cluster::name),
          text("bind", &Cluster::bind, "Address to listen on for the metadata of other nodes.")
              .needs_restart(&Cluster::bind),
          text("messages_bind", &Cluster::messages_bind,
               "Address to listen on for the messages of other nodes. They use its port with the host in their "
               "`peers`. Default: `bind` with its port plus 1000.")
              .like("\"0.0.0.0:5370\"")
              .needs_restart(&Cluster::messages_bind),
          choice<Cluster, std::optional<ClusterRole>, ClusterRole>(
              "role", &Cluster::role, {{"core", ClusterRole::core}, {"replicant", ClusterRole::replicant}},
              "core: the node stores the tables in etcd and votes. replicant: it copies the tables from a core. With "
              "this setting alone, the node waits for `posthouse cluster init` or `join`. Default: core if `seeds`, "
              "`dns` or `peers` is set, otherwise no cluster.")
              .like("\"core\"")
              .needs_restart(&Cluster::role),
          texts("seeds", &Cluster::seeds,
                "Cores through which this node joins, in the form of `peers`. Their names count as invited. If two or "
                "more seeds all run with the same list and none is a member yet, they form a cluster.")
              .like("[\"a@10.0.0.1\", \"b@10.0.0.2:4370\", \"c.example.org\"]")
              .needs_restart(&Cluster::seeds),
          text("dns", &Cluster::dns,
               "DNS name of the cores through which this node joins: HOST[:PORT] for A and AAAA records, or "
               "_SERVICE._tcp.HOST for SRV records. Their certificates need HOST as a further name.")
              .like("\"cores.example.org\"")
              .needs_restart(&Cluster::dns),
          text("dns_server", &Cluster::dns_server,
               "IPv4 address and port of the name server for `dns`. Default: those of the system.")
              .like("\"127.0.0.1:8600\"")
              .needs_restart(&Cluster::dns_server),
          text("advertise", &Cluster::advertise,
               "Host at which other nodes reach this node. Default: its host in `seeds`, `peers` or `bind`, otherwise "
               "the address from which it joins.")
              .like("\"10.0.0.1\"")
              .needs_restart(&Cluster::advertise),
          texts("peers", &Cluster::peers,
                "All nodes of the cluster as [NAME@]HOST[:PORT], at most 64. NAME is the node.name, by default HOST. "
                "PORT is that of its `bind`, by default 4370. The list may include this node, so all nodes can have "
                "the same list. Other nodes are refused. Such a cluster has no etcd; after `posthouse cluster init`, "
                "the membership table replaces the list.")
              .like("[\"a@10.0.0.1\", \"b@10.0.0.2:4370\", \"c.example.org\"]")
              .needs_restart(&Cluster::peers),
          choice<Cluster, AckPolicy, AckPolicy>(
              "ack_policy", &Cluster::ack_policy, {{"peer", AckPolicy::peer}, {"local", AckPolicy::local}},
              "When a PUBLISH with subscribers on other nodes is acknowledged. peer: when those of the nodes that "
              "are up have the message, after 2 s at most. local: when this node has it."),
          choice<Cluster, AbsentSession, AbsentSession>(
              "absent_session", &Cluster::absent_session,
              {{"auto", AbsentSession::automatic},
               {"new", AbsentSession::start_new},
               {"refuse", AbsentSession::refuse}},
              "Handling of a client whose durable session is on an unreachable node. new: start a new session, and "
              "merge the old one into it later; messages that were in flight can repeat. refuse: refuse the client "
              "until the node is back. auto: refuse for five minutes if the session uses QoS 2 or the cluster has "
              "replicas, otherwise new."),
          size("spool_max", &Cluster::spool_max, 64_KiB, kTiB,
               "Disk space for messages that wait for one other node. When it is used up, further messages for "
               "durable sessions on that node are refused, or dropped if it is down. Default and maximum: half of the "
               "free disk.")
              .like("\"1GiB\""),
          integer("replicas", &Cluster::replicas, 0, 4,
                  "Number of other cores that store a copy of a node's durable sessions. Default: 1 with three or more "
                  "cores, otherwise 0.")
              .like("1"),
          flag("replicas_required", &Cluster::replicas_required,
               "While replicas are missing, withhold the acknowledgements for durable sessions, and for events of "
               "routes with two copies. For sessions, always true on a replicant."),
          duration("replicant_expiry", &Cluster::replicant_expiry, 1s, 365 * kDay,
                   "Time after its failover at which an absent replicant leaves the membership table."),
          duration("peer_timeout", &Cluster::peer_timeout, kPeerTimeoutDefault, 5min,
                   "Silence after which another node is suspect. It is down after 2.5 times this time, and fails over "
                   "after 5 times. A node whose process has ended is down at once. Raise it for machines or networks "
                   "that pause, and use the same value on all nodes.")
              .needs_restart(&Cluster::peer_timeout),
          choice<Cluster, Rebalance, Rebalance>(
              "rebalance", &Cluster::rebalance, {{"manual", Rebalance::manual}, {"auto", Rebalance::automatic}},
              "auto: a node with the alarm cluster_imbalanced starts a rebalance, which disconnects some of its "
              "clients. The pause between two runs is three times `imbalance_after`. manual: only an operator starts "
              "one."),
          duration("imbalance_after", &Cluster::imbalance_after, 1s, kDay,
                   "Time with at least 1.5 times the mean number of connections after which a node raises the alarm "
                   "cluster_imbalanced."),
          integer("imbalance_connections_min", &Cluster::imbalance_connections_min, 1, 100'000'000,
                  "A node with fewer connections does not raise the alarm cluster_imbalanced."),
      },
      {"store"});
  return table;
}

const Table<ClusterStore>& cluster_store_table() {
  using Store = ClusterStore;
  static const Table<Store> table(
      "cluster.store", false,
      "The etcd that stores the members, users and rules of a cluster. By default each core runs the program `etcd`.",
      {
          texts("endpoints", &Store::endpoints,
                "URLs of an existing etcd, which all cores then use. Each client of that etcd can read and change the "
                "tables.")
              .like("[\"https://etcd.example.org:2379\"]")
              .needs_restart(&Store::endpoints),
          flag("insecure_plain", &Store::insecure_plain, "Allow http:// for `endpoints` on other machines."),
          text("ca", &Store::ca, "Authorities for the certificates of `endpoints`. Default: those of the system.")
              .like("\"/etc/posthouse/etcd-ca.crt\"")
              .needs_restart(&Store::ca),
          text("cert", &Store::cert, "Client certificate for `endpoints`.")
              .like("\"/etc/posthouse/etcd.crt\"")
              .needs_restart(&Store::cert),
          text("key", &Store::key, "Private key of `cert`.")
              .like("\"/etc/posthouse/etcd.key\"")
              .needs_restart(&Store::key),
          text("bind", &Store::bind,
               "Address to listen on for the etcd members of other cores. Default: cluster.bind with its port plus "
               "2000.")
              .like("\"0.0.0.0:6370\"")
              .needs_restart(&Store::bind),
          duration("heartbeat_interval", &Store::heartbeat_interval, 10ms, 10s,
                   "Interval of the heartbeats of etcd's leader. Use the same value on all cores.")
              .needs_restart(&Store::heartbeat_interval),
          duration("election_timeout", &Store::election_timeout, 100ms, 50s,
                   "Time without a heartbeat after which etcd elects a leader; at least five heartbeat intervals. "
                   "Raise it for slow disks and networks.")
              .needs_restart(&Store::election_timeout),
          size("quota", &Store::quota, 1_MiB, 8_GiB,
               "Maximum size of etcd's database. At 80 % an alarm is raised; at 100 % writes fail.")
              .needs_restart(&Store::quota),
      });
  return table;
}

}  // namespace ph::settings
