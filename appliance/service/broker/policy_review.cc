#include "service/broker/policy_review.h"

#include <utility>

namespace ph::broker {

namespace {

constexpr size_t kReviewsPerTurn = 256;  // sessions

}  // namespace

void PolicyReview::set_policy(const security::PolicyPtr& policy) {
  const security::PolicyPtr before = access_.policy();
  access_.set_policy(policy);
  authenticator_.set_policy(policy);
  std::vector<uint64_t> unauthorized;
  for (const auto& [id, connection] : connections_.all()) {
    if (!connection->access) continue;
    if (!still_authorized(*connection) || !review(*connection)) unauthorized.push_back(id);
  }
  if (!before || !before->same_rights(*policy)) review_offline();
  for (uint64_t id : unauthorized)
    if (ClientConnection* const connection = connections_.find(id)) disconnect(*connection);
}

/// Returns whether a client that connected under its old policy could connect under the new one.
bool PolicyReview::still_authorized(const ClientConnection& connection) const {
  const security::Access& access = *connection.access;
  if (access_.ban_of(access.who())) return false;
  if (is_ended_login(access_.policy(), *connection.proof, connection.peer().certificate_name,
                     access.who().username.value_or(""), context_.loop.wall_now()))
    return false;
  if (!access.who().username) return true;
  const security::User* before = access.policy()->user(*access.who().username);
  const security::User* after = realm_of(access_.policy(), connection.proof->realm)->user(*access.who().username);
  if (after && !after->admits(access.who().client_id)) return false;
  return !connection.local_user || !before || (after && after->hash == before->hash);
}

void PolicyReview::review_logins() {
  std::vector<uint64_t> refused;
  for (const auto& [id, connection] : connections_.all())
    if (!connection->listener->for_operators && !still_accepted(*connection)) refused.push_back(id);
  for (const uint64_t id : refused)
    if (ClientConnection* const connection = connections_.find(id))
      connection->visit.dismiss(Cause::listener_changed, {{"listener", connection->listener->name}});
}

bool PolicyReview::still_accepted(const ClientConnection& connection) const {
  const ListenerOptions& listener = *connection.listener;
  if ((listener.tls || listener.psk) && listener.tls_context && !connection.peer().encrypted) return false;
  if (!connection.proof) return true;
  if (!Authenticator::accepts_page(*connection.proof, listener, connection.peer().origin)) return false;
  if (!authenticator_.still_accepts(*connection.proof, listener, security::address_of_peer(connection.peer().address)))
    return false;
  if (!connection.access) return true;
  const security::Identity& who = connection.access->who();
  // The session belongs to its mountpoint, so the client has to connect again to get the new one.
  if (connection.mountpoint != topics::fill_client(listener.mountpoint, who.client_id, username_of(connection)))
    return false;
  if (listener.username_as_clientid) return who.username == who.client_id;
  return listener.certificate_as == CertificateAs::clientid || who.client_id.starts_with(listener.clientid_prefix);
}

/// Returns false if the client has lost permitted topics with a subscription. Only a DISCONNECT can tell it that.
bool PolicyReview::review(ClientConnection& connection) {
  security::Access& access = *connection.access;
  const std::string& realm = connection.proof->realm;
  access.follow(realm_of(access_.policy(), realm),
                access_.superuser_now(access, connection.local_user, realm).value_or(access.superuser()));
  if (!connection.client) return true;
  const bool cut_off = subscriptions_.apply_rules(*connection.client);
  session::Session& session = *connection.client->session;
  if (session.will() && !access_.may_keep_will(connection, *session.will()->message)) {
    context_.counters.publish_denied.add();
    connection.visit.report(Cause::will_denied, {{"topic", session.will()->message->topic}});
    session.set_will(std::nullopt);
    wills_.changed(*connection.client);
  }
  return !cut_off;
}

void PolicyReview::disconnect(ClientConnection& connection) {
  const bool banned = access_.ban_of(connection.access->who()) != nullptr;
  if (banned) context_.counters.banned.add();
  connection.visit.dismiss(banned ? Cause::newly_banned : Cause::rules_changed);
}

// --- offline sessions

void PolicyReview::review_offline() {
  offline_.clear();
  if (!access_.policy() || access_.policy()->asks_addresses()) return;
  for (const auto& [key, client] : context_.clients)
    if (!client->connection && !client->arriving && !client->session->subscriptions().empty()) offline_.push_back(key);
  review_some();
}

void PolicyReview::review_some() {
  for (size_t left = kReviewsPerTurn; left > 0 && !offline_.empty(); --left) {
    Client* const client = context_.find_client(offline_.back());
    offline_.pop_back();
    if (!client || client->connection || client->arriving) continue;  // reviewed when its client connects
    subscriptions_.apply_rules(*client);
  }
  if (offline_.empty() || std::exchange(scheduled_, true)) return;
  context_.loop.post([this] {
    scheduled_ = false;
    if (!context_.stopping) review_some();
  });
}

}  // namespace ph::broker
