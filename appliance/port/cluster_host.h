// ClusterHost: the parts of the operating system that only membership needs: a child process, and DNS records. Event
// plane's loop. No callback runs inside a call.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "port/network.h"

namespace ph::port {

struct ProcessOptions {
  std::vector<std::string> arguments;    // the first is the program, which is searched in $PATH
  std::vector<std::string> environment;  // "NAME=value"; the other variables are those of this process
  std::string directory;
  std::function<void(ByteView line)> on_line;  // of standard output and standard error
  std::function<void(int status)> on_exit;     // 128 + signal if a signal ended it; may destroy the Process
};

/// A child process without capabilities. The kernel kills it when this process ends in any way.
class Process {
 public:
  /// Kills the process, without callbacks.
  virtual ~Process() = default;
  /// Sends SIGTERM.
  virtual void terminate() = 0;
};

class ClusterHost {
 public:
  using Found = std::move_only_function<void(Result<std::vector<Endpoint>>)>;

  virtual ~ClusterHost() = default;
  /// Errors: process.not_started.
  virtual Result<std::unique_ptr<Process>> spawn(ProcessOptions options) = 0;
  /// Finds the addresses of `name`; if its port is 0, those of the targets of its SRV records. Uses the system's name
  /// servers if `server` is empty. The caller makes one lookup at a time. Errors: net.name.
  virtual void look_up(const Endpoint& name, const std::string& server, Found done) = 0;
  /// Returns a path of the directory that is short enough for the address of a Unix socket in it.
  virtual std::string socket_directory(const std::string& path) = 0;
};

}  // namespace ph::port
