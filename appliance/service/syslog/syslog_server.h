// The input for syslog: datagrams, and connections with or without TLS. Event plane's loop.
//
// The protocol has no acknowledgement, so the server discards nothing that it has read from a connection. While the
// gate is full, it reads no connection. While the gate holds a category, it does not read the connections that send
// it. A datagram cannot wait: it is dropped and counted in both cases.
//
// Bounds: connections_max, and line_max for the incomplete message of each connection.
#pragma once

#include "service/events/line_server.h"

namespace ph::relay {

Result<std::unique_ptr<LineServer>> open_syslog_input(const LineServerContext& context);

}  // namespace ph::relay
