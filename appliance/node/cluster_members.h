// Joins the membership of a node (service/members) to its hub and to the engines of its tables.
#pragma once

#include "core/settings/settings.h"
#include "node/ports.h"
#include "node/storage.h"
#include "service/cluster/hub.h"
#include "service/members/membership.h"

namespace ph::node {

/// Opens the membership, and puts its peers and its handler of inquiries into the options of the hub. Returns null
/// without Ports::cluster_host. Errors: file.*, members.*
Result<std::unique_ptr<members::Membership>> open_membership(const settings::Settings& settings, const Ports& ports,
                                                             Storage& storage, cluster::Options& of_hub);
/// Returns all hooks except `failed_over`. `etcd_tls` is for cluster.store.endpoints.
members::Hooks membership_hooks(const settings::Cluster& settings, const Ports& ports, cluster::Hub& hub,
                                std::shared_ptr<port::TlsContext> etcd_tls);

}  // namespace ph::node
