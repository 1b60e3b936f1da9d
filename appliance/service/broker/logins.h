// Logins: decides which clients may connect, and under which user name.
//
//   on_connect() -> bans -> Authenticator, or SCRAM-SHA-256 in several AUTH packets -> admit() -> bans again, now with
//   verified names -> may the will be published? -> SessionClaims::connect()
//
// It also detects clients that connect and disconnect all the time (flapping). The home worker of a client id counts.
//
// SCRAM costs a few hashes for each packet; the expensive part was computed when the user was created.
#pragma once

#include <cstdint>
#include <string>
#include <unordered_map>
#include <utility>

#include "core/security/flapping.h"
#include "service/broker/authenticator.h"
#include "service/broker/client_access.h"
#include "service/broker/session_claims.h"

namespace ph::broker {

class Logins {
 public:
  Logins(WorkerContext& context, Connections& connections, Authenticator& authenticator, ClientAccess& access,
         Wills& wills, SessionClaims& claims)
      : context_(context),
        connections_(connections),
        authenticator_(authenticator),
        access_(access),
        wills_(wills),
        claims_(claims) {}

  void on_connect(ClientConnection& connection, const mqtt::Connect& connect);
  void on_auth(ClientConnection& connection, const mqtt::Auth& auth);
  void connection_closed(uint64_t connection);
  void on(uint32_t from, const ConnectionEnded& m);
  /// Forgets old ends of connections. Call regularly.
  void tick(Instant now);

 private:
  void authenticate(ClientConnection& connection, const mqtt::Connect& connect, PendingConnect&& pending);
  mqtt::ReasonCode check_names(const Login& login, Verdict& verdict) const;
  std::shared_ptr<const LoginProof> shared_proof(const LoginProof& proof);
  void admit(uint64_t ticket, PendingConnect&& pending, const Login& login, Verdict&& verdict);
  void check_access(ClientConnection& connection, PendingConnect&& pending, const Login& login, Verdict&& verdict);
  bool rename_will(ClientConnection& connection, PendingConnect& pending);
  void refuse_will(ClientConnection& connection, ByteView topic);
  void recognize_bridge(ClientConnection& connection, PendingConnect& pending, const Login& login, Verdict& verdict);
  void refuse_banned(ClientConnection& connection);

  void begin_scram(ClientConnection& connection, const mqtt::Properties& properties, PendingConnect pending,
                   Login login);
  bool start_scram(ClientConnection& connection, ByteView message);
  void finish_scram(ClientConnection& connection, ByteView message);
  void refuse_scram(ClientConnection& connection);

  WorkerContext& context_;
  Connections& connections_;
  Authenticator& authenticator_;
  ClientAccess& access_;
  Wills& wills_;
  SessionClaims& claims_;
  std::unordered_map<uint64_t, std::pair<PendingConnect, Login>> scram_;  // by connection, between AUTH packets
  security::Flapping flapping_;                                           // of the client ids with this home
  Instant flapping_sweep_{};                                              // time of the next sweep
  std::shared_ptr<const LoginProof> last_proof_;
};

}  // namespace ph::broker
