// The log lines for bad or oversized packets, and for sockets that end below MQTT (client_log.h). No topic or payload
// of a bad packet is logged.
#pragma once

#include "base/result.h"
#include "core/session/channel.h"

namespace ph::broker {

class ClientConnection;

void log_bad_packet(ClientConnection& connection, const session::BadPacket& packet);
/// Logs the end of a socket, unless the client has closed or reset it.
void log_socket_end(ClientConnection& connection, const Error& why);

}  // namespace ph::broker
