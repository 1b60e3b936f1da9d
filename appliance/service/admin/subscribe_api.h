// The routes with which an operator subscribes a connected client, as in EMQX. The client's access rules apply.
//
//   POST /api/v5/clients/<clientid>/subscribe, /subscribe/bulk       200 with the subscriptions
//   POST /api/v5/clients/<clientid>/unsubscribe, /unsubscribe/bulk   204
#pragma once

#include <string>

#include "port/session_directory.h"
#include "service/http/router.h"

namespace ph::admin {

/// `sessions` must outlive the router's requests.
void add_subscribe_routes(http::Router& router, port::SessionDirectory& sessions, const std::string& node);

}  // namespace ph::admin
