// The part of Logins for enhanced authentication: SCRAM-SHA-256 with the users of the policy, at CONNECT and again
// while the client is connected.
#include "base/base64.h"
#include "core/security/saslprep.h"
#include "service/broker/credentials.h"
#include "service/broker/logins.h"
#include "service/broker/scram_exchange.h"

namespace ph::broker {

using mqtt::ReasonCode;

namespace {

constexpr size_t kNonceBytes = 18;
constexpr size_t kFakeSaltBytes = 16;

/// Reads the client's first message and makes the reply. Returns null if the message is malformed.
std::unique_ptr<ScramExchange> begin(const port::Crypto& crypto, const security::Policy& policy, ByteView message,
                                     const std::string& secret) {
  auto first = security::parse_scram_first(message);
  // The time to sort combining marks grows with the square of their number.
  if (!first || first->username.size() > security::kUsernameMax) return nullptr;
  auto prepared = security::saslprep(first->username);
  if (!prepared) return nullptr;
  first->username = std::move(*prepared);
  auto exchange = std::make_unique<ScramExchange>();
  exchange->first = std::move(*first);
  const security::User* user = policy.user(exchange->first.username);
  exchange->known = user && user->scram;
  if (exchange->known)
    exchange->secret = *user->scram;
  else  // always the same salt for a name, or a second attempt would show that the user does not exist
    exchange->secret.salt = crypto.hmac(port::Hash::sha256, secret, exchange->first.username).substr(0, kFakeSaltBytes);
  const std::string own = security::base64_encode(crypto.random(kNonceBytes));
  exchange->nonce = exchange->first.nonce + own;
  exchange->server_first =
      security::scram_server_first(exchange->first, own, exchange->secret.salt, exchange->secret.iterations);
  return exchange;
}

/// Returns the server's last message; nullopt if the password is wrong.
std::optional<std::string> finish(const port::Crypto& crypto, const ScramExchange& exchange, ByteView message) {
  const auto last = security::parse_scram_final(message, exchange.first);
  if (!last || last->nonce != exchange.nonce) return std::nullopt;
  const std::string signed_text = security::scram_auth_message(exchange.first, exchange.server_first, *last);
  // Computed for unknown users, too: the response time must not depend on whether the user exists.
  const bool right = scram_proof_right(crypto, exchange.secret, signed_text, last->proof);
  if (!right || !exchange.known) return std::nullopt;
  return scram_server_final(crypto, exchange.secret, signed_text);
}

}  // namespace

void Logins::begin_scram(ClientConnection& connection, const mqtt::Properties& properties, PendingConnect pending,
                         Login login) {
  session::Channel& channel = connection.channel();
  if (*properties.authentication_method != security::kScramMethod || !authenticator_.uses_users(*connection.listener))
    return connection.visit.refuse(Cause::authentication_method, {{"method", *properties.authentication_method}});
  if (!start_scram(connection, properties.authentication_data.value_or(ByteView()))) return refuse_scram(connection);
  scram_.insert_or_assign(connection.id(), std::pair(std::move(pending), std::move(login)));
  channel.challenge(connection.scram->server_first);
}

/// Returns false if the message is malformed, or if this user has failed too often from this address.
bool Logins::start_scram(ClientConnection& connection, ByteView message) {
  LoginGuard& guard = authenticator_.guard();
  connection.scram = begin(*context_.options.security.crypto, *realm_of(access_.policy(), connection.listener->realm),
                           message, guard.secret());
  if (!connection.scram) return false;
  const std::string source = security::network_of_peer(connection.peer().address);
  connection.scram->pair = guard.pair(source, connection.scram->first.username);
  if (!guard.blocked(connection.scram->pair, context_.loop.now())) return true;
  context_.counters.limit_login_failures.add();
  return false;
}

void Logins::refuse_scram(ClientConnection& connection) {
  context_.counters.logins_failed.add();
  const std::string username = connection.scram ? connection.scram->first.username : std::string();
  connection.scram.reset();
  scram_.erase(connection.id());
  if (connection.channel().open()) return connection.visit.dismiss(Cause::bad_login, {{"username", username}});
  connection.visit.refuse(Cause::bad_login, {{"username", username}});
}

void Logins::on_auth(ClientConnection& connection, const mqtt::Auth& auth) {
  const ByteView data = auth.properties.authentication_data.value_or(ByteView());
  if (auth.reason != ReasonCode::reauthenticate) return finish_scram(connection, data);
  // A connected client must not become another user.
  if (!start_scram(connection, data) || !connection.access ||
      connection.access->who().username != connection.scram->first.username)
    return refuse_scram(connection);
  connection.channel().challenge(connection.scram->server_first);
}

void Logins::finish_scram(ClientConnection& connection, ByteView message) {
  const auto exchange = std::move(connection.scram);
  auto last = exchange ? finish(*context_.options.security.crypto, *exchange, message) : std::nullopt;
  if (exchange && !last) authenticator_.guard().failed(exchange->pair, context_.loop.now());
  if (!last) return refuse_scram(connection);
  authenticator_.guard().succeeded(exchange->pair);
  if (connection.channel().open()) return connection.channel().reauthenticated(*last);
  auto node = scram_.extract(connection.id());
  if (node.empty()) return refuse_scram(connection);
  auto& [pending, login] = node.mapped();
  pending.auth_data = std::move(*last);
  // The user may have been deleted or changed since the first message.
  const security::User* user = realm_of(access_.policy(), connection.listener->realm)->user(exchange->first.username);
  if (!user || !user->scram || *user->scram != exchange->secret) return refuse_scram(connection);
  Verdict verdict;
  verdict.username = exchange->first.username;
  verdict.superuser = user->superuser;
  verdict.local_user = true;
  verdict.proof = {AuthMethod::users, connection.listener->realm};
  admit(connection.id(), std::move(pending), login, std::move(verdict));
}

}  // namespace ph::broker
