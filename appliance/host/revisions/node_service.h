// The Service of a node that systemd does not run. Its process restarts the node itself (daemon/supervisor.h), on
// requests to its control socket:
//   reload                  begins a reload
//   restart                 is answered when the node is ready again, or with the reason why it did not start
//   timer REVISION SECONDS  starts a RevertTimer; refused if the node's user may not change the revisions
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "base/result.h"
#include "host/revisions/service.h"

namespace ph::host {

inline constexpr std::string_view kReloadRequest = "reload", kRestartRequest = "restart", kTimerRequest = "timer";

/// Returns true if a node runs with this configuration without systemd, and this user may control it.
bool runs_without_systemd(const std::string& config);

std::unique_ptr<Service> node_service(std::string config);

/// Returns the service of the node that uses `config`: node_service() or systemd_service(). `given` is the argument of
/// the latter.
std::unique_ptr<Service> service_of(const std::string& config, const std::string& given);

/// If this process is root, and the user of such a node owns the directory of the configuration, continues as this
/// user. The node could not read revisions that belong to root, and would keep an unconfirmed change at its next start.
Result<> become_user_of_node(const std::string& config);

}  // namespace ph::host
