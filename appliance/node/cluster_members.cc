#include "node/cluster_members.h"

#include "core/settings/server_url.h"
#include "service/tables/etcd_engine.h"
#include "service/tables/replicant_engine.h"

namespace ph::node {
namespace {

std::vector<cluster::PeerOptions> hub_peers(const std::vector<members::Member>& others) {
  std::vector<cluster::PeerOptions> out;
  out.reserve(others.size());
  for (const members::Member& m : others)
    out.push_back({m.name,
                   {m.address.host, m.address.port},
                   m.role == members::Role::core && m.state != members::MemberState::listed,
                   m.state != members::MemberState::listed});
  return out;
}

}  // namespace

Result<std::unique_ptr<members::Membership>> open_membership(const settings::Settings& settings, const Ports& ports,
                                                             Storage& storage, cluster::Options& of_hub) {
  if (!ports.cluster_host) return nullptr;
  PH_ASSIGN(auto out, members::Membership::open(
                          {settings.cluster, settings.node.name, storage.id(), settings.node.data_dir, of_hub.tls},
                          {ports.loop, ports.network, ports.disk, ports.files, *ports.cluster_host, storage.tables()}));
  if (const auto others = out->others()) of_hub.peers = hub_peers(*others);
  of_hub.on_inquiry = [&loop = ports.loop, &membership = *out](const port::Peer& from, const std::string& request,
                                                               const std::function<void(std::string)>& reply) {
    loop.post([&membership, from, request, reply] { membership.answer(from, request, reply); });
  };
  return out;
}

members::Hooks membership_hooks(const settings::Cluster& settings, const Ports& ports, cluster::Hub& hub,
                                std::shared_ptr<port::TlsContext> etcd_tls) {
  tables::EtcdOptions existing{.tls = std::move(etcd_tls), .prefix = "/posthouse/" + settings.name};
  for (const std::string& text : settings.store.endpoints)
    if (const auto url = settings::parse_server_url(text, {"http", "https"}))
      existing.endpoints.push_back(port::parse_endpoint(url->address).value_or(port::Endpoint{}));
  const auto make_engine = [&ports, &hub, existing,
                            role = settings.role](const port::Endpoint& socket) -> std::unique_ptr<port::TableEngine> {
    if (role == settings::ClusterRole::replicant)
      return std::make_unique<tables::ReplicantEngine>(ports.loop, hub.peers());
    return std::make_unique<tables::EtcdEngine>(
        ports.loop, ports.network, existing.endpoints.empty() ? tables::EtcdOptions{.endpoints = {socket}} : existing);
  };
  const auto seen_host = [&hub](const std::string& node) {
    for (const cluster::PeerStatus& peer : hub.status().peers)
      if (peer.name == node) return peer.link.host;
    return std::string();
  };
  return {.peers = &hub.peers(),
          .set_members = [&hub](const std::vector<members::Member>& others) { hub.set_members(hub_peers(others)); },
          .seen_host = seen_host,
          .drain = [&hub](port::Task done) { hub.leave(std::move(done)); },
          .stay = [&hub] { hub.stay(); },
          .make_engine = make_engine};
}

}  // namespace ph::node
