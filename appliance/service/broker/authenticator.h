// Authenticator: identifies clients. Passes the credentials of a CONNECT to the listener's methods, in order. One per
// worker; slow work (PBKDF2) runs on the job pool, and its result returns to the worker's loop.
//
// Each method accepts, denies or ignores the client; the first decision counts. If all of them ignore a client with
// credentials, it is refused if any method could have known it. Otherwise it is as anonymous as a client without
// credentials: its user name is not trusted.
//
// Passwords: a wrong one takes as long for an unknown name as for a user (Policy::decoy()). Clients of different
// addresses take turns, on the job pool and at the HTTP server. Too many failures of one user from one address end in
// 0x9F before anything is computed (login_guard.h).
//
// Bounds: the pool's queue; a CONNECT that finds it full is refused with 0x89 and counted. A client has one login at a
// time, which is cancelled when the client disconnects: its request to a server is withdrawn, its password is not
// hashed any more. A verified password is not hashed again (password_cache.h).
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <unordered_map>
#include <unordered_set>
#include <vector>

#include "core/security/policy.h"
#include "port/crypto.h"
#include "service/broker/login_guard.h"
#include "service/broker/options.h"

namespace ph::broker {

/// Names and credentials that a client sent, copied from its packets.
struct Login {
  std::string client_id;
  std::optional<std::string> username;
  std::optional<std::string> password;
  std::string peer;                          // "10.0.0.1:1234"
  std::optional<security::Address> address;  // of `peer`
  std::string source;                        // security::network_of(address)
  std::string certificate_name;
  std::string psk_identity;
  std::shared_ptr<const ListenerOptions> listener;
  std::string_view token_fault;  // why its token was refused; static text, which the client does not get
};

/// How a client has logged in, so that a reload can check it again.
struct LoginProof {
  std::optional<AuthMethod> method;  // nullopt: anonymous
  std::string realm;
  // Of a token:
  uint64_t key = 0;  // hash of the key that has signed it
  std::vector<std::string> audiences{};
  std::string issuer{};
  bool operator==(const LoginProof&) const = default;
};

struct Verdict {
  mqtt::ReasonCode reason = mqtt::ReasonCode::success;
  std::optional<std::string> username;   // verified
  std::optional<std::string> client_id;  // instead of the client's own
  bool superuser = false;
  bool local_user = false;             // `username` is a user of the policy, and no other's word for one
  std::vector<security::Rule> claims;  // that came with the credentials
  std::optional<WallTime> expires;     // of the credentials: the client is put out then
  LoginProof proof;
};

/// Returns true if a fleet does not admit this login (security::is_ended_login()). `policy` may be null.
bool is_ended_login(const security::PolicyPtr& policy, const LoginProof& proof, ByteView certificate, ByteView username,
                    WallTime now);

class Authenticator {
 public:
  using Done = std::move_only_function<void(const Login&, Verdict&&)>;

  Authenticator(const BrokerOptions& options, port::Loop& loop, port::Network& network, session::Counters& counters,
                LoginGuard& guard);

  /// `done` runs once on the loop, now or later; never if the pool ends before, or after cancel() of the connection.
  void check(uint64_t connection, Login&& login, Done done);
  /// The client has gone.
  void cancel(uint64_t connection);
  void set_policy(security::PolicyPtr policy) { policy_ = std::move(policy); }
  void set_tokens(TokenOptionsPtr tokens);
  /// Returns whether the listener and the keys for tokens still accept a login.
  bool still_accepts(const LoginProof& proof, const ListenerOptions& listener,
                     const std::optional<security::Address>& address) const;
  /// Returns whether the listener accepts this login from a web page. `origin` is empty for other clients.
  static bool accepts_page(const LoginProof& proof, const ListenerOptions& listener, std::string_view origin);
  /// Whether this listener's clients may be users of the policy.
  bool uses_users(const ListenerOptions& listener) const;
  /// Whether there are clients whose rights come with their credentials, from a token or a server.
  bool rights_from_others() const;
  /// Whether the owner of an anonymous session may have had the rights of a user name.
  bool trusts_names() const;
  LoginGuard& guard() { return guard_; }

 private:
  struct Attempt {
    uint64_t connection = 0;
    Login login;
    Done done;  // null after the answer
    Instant begun{};
    std::string pair;                  // LoginGuard::pair(); empty: there is no password
    bool counted = false;              // a failure of it is in the guard
    bool unknown = false;              // the policy has no user of that name
    uint64_t question = 0;             // to an HTTP server, while it is open
    std::atomic<bool> gone{false};     // the client is
    size_t next = 0;                   // method
    std::optional<AuthMethod> method;  // that decides
    std::string realm;                 // of the listener when the attempt began
    bool unreachable = false;          // a method that may have an entry for the client did not respond
    bool any_knew = false;             // a method could have known the client
  };
  using AttemptPtr = std::shared_ptr<Attempt>;

  const std::vector<AuthMethod>& order(const ListenerOptions& listener) const;
  const security::PolicyPtr& policy_of(const Attempt& attempt) const { return realm_of(policy_, attempt.realm); }
  void go_on(const AttemptPtr& attempt);
  /// Returns true if the method has no entry for the client. Otherwise the result is set now or later.
  bool try_method(AuthMethod method, const AttemptPtr& attempt);
  bool try_certificate(const AttemptPtr& attempt);
  bool try_psk(const AttemptPtr& attempt);
  void accept_name(const AttemptPtr& attempt, const std::string& username);
  bool try_unverified(const AttemptPtr& attempt);
  bool try_users(const AttemptPtr& attempt);
  bool try_http(const AttemptPtr& attempt);
  void on_http(const AttemptPtr& attempt, security::HttpVerdict verdict);
  bool try_jwt(const AttemptPtr& attempt);
  void finish_jwt(const AttemptPtr& attempt, security::Jwt token, uint64_t key);
  enum class Checked : uint8_t { right, wrong, limited };
  /// Compares the password with the hash, a slow one on the pool, unless the pair has failed too often by then.
  void check_password(const AttemptPtr& attempt, const security::PasswordHash& hash,
                      std::move_only_function<void(Checked)> then);
  void refuse_limited(const AttemptPtr& attempt);
  /// Runs `job` on the pool, then `done` here; refuses the login as busy when the pool is full.
  void run_job(const AttemptPtr& attempt, port::Task job, port::Task done);
  void answer(const AttemptPtr& attempt, Verdict&& verdict);
  void nobody_knows(const AttemptPtr& attempt);
  void accept_user(const AttemptPtr& attempt, const security::User& user);
  void refuse(const AttemptPtr& attempt, mqtt::ReasonCode reason);

  const BrokerOptions& options_;
  const port::Crypto* crypto_;
  port::Loop& loop_;
  session::Counters& counters_;
  LoginGuard& guard_;
  HttpCheck http_;
  security::PolicyPtr policy_;
  TokenOptionsPtr tokens_;
  std::unordered_set<uint64_t> token_keys_;            // their hashes
  std::unordered_map<uint64_t, AttemptPtr> attempts_;  // that have no answer yet, by connection
};

}  // namespace ph::broker
