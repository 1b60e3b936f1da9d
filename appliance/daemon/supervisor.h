// Supervisor: does for a node without systemd what changes of the configuration need of a service manager. It serves
// the requests of host/revisions/node_service.h, and reloads when a link on the way to the file gets a new target.
//
// A restart ends the node in order and opens a new one in the same process, so a container or a terminal keeps it. If
// that start fails, the process stays for the restart with the previous revision. Each other start is like a boot: it
// takes back a change that waits for confirmation.
//
// Main thread. Under systemd, and if the configuration came from standard input, the functions have no effect.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "host/link_chain.h"
#include "io/control_socket.h"
#include "io/loop.h"

namespace ph {

class Supervisor {
 public:
  struct Actions {
    std::function<void()> reload, stop;
  };
  /// Serves a loop while it exists.
  struct Attachment {
    std::shared_ptr<void> requests;
    std::unique_ptr<port::Timer> links;
  };

  /// `in_container`: the process was started as process 1, so a NOTIFY_SOCKET is not that of posthouse.service.
  Supervisor(std::string config, bool in_container);

  /// Call it before each start reads the configuration.
  void prepare_start();
  /// Reports to the clients of a restart that the node is ready, or waits for its disk.
  void started();
  /// Keeps the reason why the node ends, for the clients of a restart.
  void failed(Error why) { failure_ = std::move(why); }
  [[nodiscard]] Attachment attach(io::IoLoop& loop, Actions actions);
  /// Serves requests for up to `wait` while no node runs. Returns true if one of them is a restart.
  bool wait_for_restart(Duration wait);
  /// Call it when the node has ended. Returns true if the process continues with another start.
  bool starts_again();

 private:
  void serve(io::ControlRequest request, const Actions& actions);
  Result<> start_timer(const std::string& request) const;
  void watch_links(port::Timer& timer, const std::function<void()>& reload);
  void take_back_pending() const;

  std::string config_;
  bool in_container_, enabled_;
  Result<io::ControlSocket> socket_;
  std::optional<host::LinkChain> links_;
  std::vector<io::ControlRequest> starting_;  // wait for the present start
  std::vector<io::ControlRequest> next_;      // wait for the next one
  std::optional<Error> failure_;
};

}  // namespace ph
