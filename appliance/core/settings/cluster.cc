#include "core/settings/cluster.h"

#include "core/security/address.h"
#include "core/settings/key.h"

namespace ph::settings {

std::string Cluster::messages_address() const {
  constexpr int kPortDistance = 1000;
  if (!messages_bind.empty()) return messages_bind;
  const auto metadata = parse_host_port(bind, true);
  if (!metadata || metadata->port > UINT16_MAX - kPortDistance) return {};
  return bind.substr(0, bind.rfind(':') + 1) + std::to_string(metadata->port ? metadata->port + kPortDistance : 0);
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
          texts("peers", &Cluster::peers,
                "All nodes of the cluster as [NAME@]HOST[:PORT], at most 64. NAME is the node.name, by default HOST. "
                "PORT is that of its `bind`, by default 4370. The list may include this node, so all nodes can have "
                "the same list. Other nodes are refused. Default: no cluster.")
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
              "until the node is back. auto: refuse for five minutes if the session uses QoS 2, otherwise new."),
          size("spool_max", &Cluster::spool_max, 64_KiB, kTiB,
               "Disk space for messages that wait for one other node. When it is used up, further messages for "
               "durable sessions on that node are refused."),
      });
  return table;
}

}  // namespace ph::settings
