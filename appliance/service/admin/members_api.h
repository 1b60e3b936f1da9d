// The routes below /api/v5/cluster that show and change the members of a cluster.
#pragma once

#include "port/membership.h"
#include "service/http/router.h"

namespace ph::admin {

/// `membership` must outlive the router; it is null on a node without a cluster.
void add_member_routes(http::Router& router, port::Membership* membership);

}  // namespace ph::admin
