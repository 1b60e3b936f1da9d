// RequestIntake: passes the ASK frames of one connection to the desk, as far as its peer has the right to send them
// (core/fleet/docs/requests.md). A connection that carries only requests sends no HELLO. Event plane's loop.
#pragma once

#include <memory>
#include <optional>

#include "service/link/peers.h"
#include "service/link/request_desk.h"

namespace ph::relay {

class RequestIntake {
 public:
  static constexpr size_t kOwnOpenMax = 6;
  static constexpr size_t kRelayedOpenMax = 4096;
  static constexpr uint64_t kStrangersASecond = 10;  // of all connections

  /// Without `desk` or `peers`, each request is refused. `send` is not called after the destructor.
  RequestIntake(RequestDesk* desk, Peers* peers, link::OnAnswer send)
      : desk_(desk), peers_(peers), send_(std::move(send)) {}

  void take(link::Ask ask, port::Connection& connection, Instant now);
  bool used() const { return asked_; }
  /// Returns true while requests keep a connection without HELLO open.
  bool active(Instant now) const { return own_open_ + relayed_open_ > 0 || now < active_until_; }

 private:
  std::optional<link::Answer> refusal(const link::Ask& ask, port::Connection& connection, Instant now);

  RequestDesk* const desk_;
  Peers* const peers_;
  const link::OnAnswer send_;
  size_t own_open_ = 0;
  size_t relayed_open_ = 0;
  bool asked_ = false;
  Instant active_until_ = Instant::min();
  std::shared_ptr<void> alive_ = std::make_shared<bool>();
};

}  // namespace ph::relay
