// The routes for browsers outside of /api/v5.
//
//   GET /, /assets/<file>   the files of the dashboard; they need no credentials, and contain no data of the node
//   GET /mqtt               WebSocket to the broker, for administrators. MQTT credentials alone decide its rights
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "port/network.h"
#include "service/dashboard/streams.h"
#include "service/http/router.h"

namespace ph::dashboard {

/// Returns a file such as "index.html" or "assets/a.js", compressed with gzip; nullopt if there is none.
using ReadPageFile = std::function<std::optional<std::string>(const std::string& path)>;
/// Without the file "index.html", the first page explains how to build the dashboard.
void add_page_routes(http::Router& router, ReadPageFile read);

/// `socket` returns the Unix socket of the broker's listener for WebSockets with a PROXY header; empty: there is none.
void add_mqtt_route(http::Router& router, port::Network& network, Streams& streams,
                    std::function<std::string()> socket);

}  // namespace ph::dashboard
