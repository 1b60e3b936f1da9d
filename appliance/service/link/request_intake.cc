#include "service/link/request_intake.h"

#include <utility>

#include "base/guarded.h"
#include "core/fleet/takeover.h"
#include "service/link/requester.h"

namespace ph::relay {

void RequestIntake::take(link::Ask ask, port::Connection& connection, Instant now) {
  const uint64_t id = ask.id;
  if (auto answer = refusal(ask, connection, now)) {
    if (desk_) ++desk_->refused;
    answer->id = id;
    return send_(std::move(*answer));
  }
  size_t& open = ask.origin == connection.peer().certificate_name ? own_open_ : relayed_open_;
  ++open;
  desk_->serve(std::move(ask), guarded(alive_, [this, id, &open](link::Answer answer) {
                 --open;
                 answer.id = id;
                 send_(std::move(answer));
               }));
}

std::optional<link::Answer> RequestIntake::refusal(const link::Ask& ask, port::Connection& connection, Instant now) {
  using link::Answer;
  if (!desk_ || !desk_->serve || !peers_) return Answer::refused("requests of a fleet need a link with TLS");
  const port::Peer& peer = connection.peer();
  const std::string& name = peer.certificate_name;
  const bool first = !std::exchange(asked_, true);
  if (name.empty()) {
    if (!first || (ask.kind != link::Ask::Kind::certificate && ask.kind != fleet::kTakeoverAsk))
      return Answer::refused("a connection without a certificate may only request one");
    if (!desk_->strangers.try_take(kStrangersASecond, now))
      return Answer::unavailable("too many gateways request a certificate");
    return std::nullopt;
  }
  if (std::string reason = peers_->refusal(peer); !reason.empty()) return Answer::refused(std::move(reason));
  if (!connection.authenticated(name)) return Answer::unavailable("the receiver is at its maximum of connections");
  const bool own = ask.origin == name;
  if (own && ask.kind == link::Ask::Kind::witness) return Answer::refused("only a relay reports certificates");
  if (!own && !peers_->may_ask_for(peer, ask.origin))
    return Answer::refused("'" + name + "' may not relay for '" + ask.origin +
                           "': its receiver needs a table [[receiver.peer]] with `relays`");
  if (own ? own_open_ >= kOwnOpenMax : relayed_open_ >= kRelayedOpenMax)
    return Answer::unavailable("too many open requests of '" + name + "'");
  active_until_ = now + 2 * Requester::kTimeout;
  return std::nullopt;
}

}  // namespace ph::relay
