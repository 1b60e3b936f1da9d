#include "node/cluster_options.h"

namespace ph::node {

Result<cluster::Options> cluster_options(const settings::Settings& settings) {
  const settings::Cluster& from = settings.cluster;
  cluster::Options out{.cluster_name = from.name,
                       .node_name = settings.node.name,
                       .peer_timeout = from.peer_timeout,
                       .policy = cluster_policy(from)};
  PH_ASSIGN(out.metadata, port::parse_endpoint(from.bind));
  PH_ASSIGN(out.messages, port::parse_endpoint(from.messages_address()));
  for (const std::string& text : from.peers) {
    const auto other = settings::parse_cluster_peer(text);
    if (!other) return fail(port::net_errors::bad_address, other.error());
    if (other->name != out.node_name) out.peers.push_back({other->name, {other->address.host, other->address.port}});
  }
  return out;
}

cluster::Policy cluster_policy(const settings::Cluster& from) {
  return {.waits_for_peers = from.ack_policy == settings::AckPolicy::peer,
          .absent_session = from.absent_session,
          .spool_bytes_max = from.spool_max ? from.spool_max->value : cluster::kSpoolUnlimited};
}

admin::ClusterView cluster_view(const settings::Settings& settings, const cluster::Status& from) {
  const auto rows = [](const cluster::TableStatus& t) { return admin::NodeRows{t.sessions, t.connections, t.routes}; };
  admin::ClusterView out{.name = settings.cluster.name,
                         .node = settings.node.name,
                         .ready = from.ready,
                         .routes_digest = from.routes_digest,
                         .retained_digest = from.retained_digest,
                         .rows = rows(from.table),
                         .numbers = values_of(from.counters)};
  out.owns_sessions = from.owns_sessions;
  out.obstacle = from.obstacle;
  out.disk_full = from.sheds_sessions;
  out.kept_full = from.kept_full;
  for (const cluster::PeerStatus& p : from.peers)
    out.peers.push_back({.name = p.name,
                         .address = p.address,
                         .state = p.link.state,
                         .since = p.link.since,
                         .cause = p.link.cause,
                         .version = p.link.version,
                         .round_trip = p.link.round_trip,
                         .clock_offset = p.link.clock_offset,
                         .in_sync = p.in_sync && p.link.state == cluster::PeerState::up,
                         .spool_full = p.spool_full,
                         .rows = rows(p.table),
                         .numbers = values_of(p.counters)});
  return out;
}

}  // namespace ph::node
