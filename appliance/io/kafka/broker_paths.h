// Lets librdkafka choose addresses and segment sizes as all other upstreams do (base/path_memory.h), and keep the last
// known addresses of a name. The memory belongs to the process, because a producer ends with its connections.
//
// The library gives each broker a thread, with one connection at a time. These functions are for that thread.
#pragma once

struct rd_kafka_conf_s;

namespace ph::io {

/// Installs the callbacks that resolve and connect. The instance must also call the functions below.
void choose_broker_paths(rd_kafka_conf_s* settings);
/// The broker has answered a request beyond the handshake.
void broker_path_delivered();
/// Call it before the socket is closed.
void broker_path_ended(int socket);

}  // namespace ph::io
