// ControlSocket: requests of the command line to the process of a node that systemd does not run.
//
// The socket stays open while the node restarts or fails to start, which that of the API does not. Its name is in the
// abstract namespace and stands for the configuration file, because a change of the file may move each path in it.
// Such a name has no mode, so both ends check the user of the other end.
//
// Protocol (SOCK_SEQPACKET), over one connection for each request:
//   client: the request as text
//   node:   "+" for success, or "-" and the reason
#pragma once

#include <sys/socket.h>

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "base/result.h"
#include "base/time.h"
#include "io/descriptor.h"
#include "io/loop.h"

namespace ph::io {

namespace control_errors {
inline constexpr ErrorCode failed{"control.failed"};
inline constexpr ErrorCode unreachable{"control.unreachable"};  // no process listens, or it has ended
inline constexpr ErrorCode refused{"control.refused"};          // the detail is the node's reason
}  // namespace control_errors

struct ControlRequest {
  std::string text;
  Descriptor connection;

  /// Sends the result. Returns false if the client has ended.
  bool answer(const Result<>& result) const;
};

class ControlSocket {
 public:
  /// Listens for the configuration at this path. Errors: control.failed, also if another process listens for it.
  static Result<ControlSocket> open(const std::string& config);

  /// Returns the next request of root or of this user. Returns nullopt after `wait`, and after each other event.
  std::optional<ControlRequest> next(Duration wait);
  /// Calls `ready` on the loop while next() has an event, until the result is destroyed.
  Result<std::shared_ptr<void>> watch(IoLoop& loop, port::Task ready) const;

 private:
  ControlSocket() = default;
  void accept();

  Descriptor directory_;  // an overlay file system keeps the inode number of a directory only while it is open
  Descriptor listener_, events_;
  std::map<int, Descriptor> connections_;  // whose request has not arrived
};

class ControlClient {
 public:
  /// Errors: control.unreachable.
  static Result<ControlClient> connect(const std::string& config);

  /// Returns the ids of the process that listens. Any local user can take a free name, so check them before ask().
  const ucred& peer() const { return peer_; }
  int descriptor() const { return connection_.get(); }
  /// Sends the one request of this connection and waits for its result. Errors: control.*
  Result<> ask(std::string_view request, Duration timeout) const;

 private:
  ControlClient() = default;

  Descriptor connection_;
  ucred peer_{};
};

}  // namespace ph::io
