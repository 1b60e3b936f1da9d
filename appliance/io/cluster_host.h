// port::ClusterHost for Linux. The thread of the loop must live as long as its child processes should: the kernel kills
// a child when the thread ends that has started it.
#pragma once

#include <memory>

#include "io/loop.h"
#include "port/cluster_host.h"

namespace ph::io {

/// Destroy the result before the loop.
std::unique_ptr<port::ClusterHost> make_cluster_host(IoLoop& loop);

/// The parts of the host. look_up_records() blocks.
Result<std::unique_ptr<port::Process>> spawn_child(IoLoop& loop, port::ProcessOptions options);
Result<std::vector<port::Endpoint>> look_up_records(const port::Endpoint& name, const std::string& server);

}  // namespace ph::io
