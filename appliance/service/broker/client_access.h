// ClientAccess: decides which topics clients may publish and subscribe to, by the rules of the policy and, if no rule
// matches, by an HTTP server (http_authorizer.h). PolicyReview applies a new policy to clients and sessions.
//
// Connected clients have a security::Access. The server is asked before a packet is handled (ready_for()), so that
// PUBLISH and SUBSCRIBE find its answers in ClientConnection::decisions.
//
// Wills, delayed messages and the subscriptions of offline sessions outlive the connection. The rights of a client that
// left a will are kept with the will. Of all other absent clients only client id, user name, mountpoint and, for
// delayed messages, the address are known. Where these do not suffice (rules with addresses, rights from a token or a
// server), a right that was granted before remains, unless a rule forbids it. Their realm is unknown, too, so
// each realm can grant a right.
//
// A new subscription is refused if the rules deny any of its topics, and SUBACK says so. If such a rule comes later,
// the client gets no answer, and the end of the subscription would silently cost it the permitted topics, too. So the
// subscription is narrowed: it stays, and the rules then decide about each message.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "service/broker/authenticator.h"
#include "service/broker/connections.h"
#include "service/broker/http_authorizer.h"

namespace ph::broker {

/// The effect of the present rules on a subscription that was granted earlier.
enum class Standing : uint8_t {
  whole,
  narrowed,
  cut_off,  // it has to end although some of its topics are permitted: a group would lose the withheld messages
  denied,
};

class ClientAccess {
 public:
  ClientAccess(WorkerContext& context, port::Network& network, Connections& connections,
               const Authenticator& authenticator);

  /// Null: there is no policy, and every client may do everything.
  const security::PolicyPtr& policy() const { return policy_; }
  void set_policy(security::PolicyPtr policy);
  /// Returns the ban of a client; null: none. `claimed`: user name that is not verified yet.
  const security::Ban* ban_of(const security::Identity& client, std::optional<ByteView> claimed = {}) const;

  // --- connected clients
  /// Returns whether the packet can be handled now. If not, the server was asked, and the connection continues with
  /// go_on() when it has answered.
  bool ready_for(ClientConnection& connection, const mqtt::Publish& publish);
  bool ready_for(ClientConnection& connection, const mqtt::Subscribe& subscribe);
  /// Topics and filters are those after rewriting, without the mountpoint.
  bool may_publish(const ClientConnection& connection, ByteView topic, uint8_t qos, bool retain) const;
  bool may_subscribe(const ClientConnection& connection, ByteView filter, uint8_t qos) const;
  /// Runs `then` with whether a client that is still connecting may publish its will.
  void when_will_decided(ClientConnection& connection, const session::Message& will,
                         std::move_only_function<void(ClientConnection&, bool may)> then);
  /// Like the function above, under new rules. Permissions that the server granted before remain.
  bool may_keep_will(const ClientConnection& connection, const session::Message& will) const;
  bool may_keep_subscription(const ClientConnection& connection, ByteView filter, uint8_t qos) const;
  Standing standing(const ClientConnection& connection, ByteView filter, uint8_t qos);
  /// Withdraws the question to the server.
  void connection_closed(uint64_t connection) { authorizer_.forget(connection); }

  // --- absent clients
  bool may_publish(const session::Publisher& absent, ByteView topic);
  bool may_publish_will(Client& client, const session::Message& will);
  Standing standing(const Client& offline, ByteView filter);
  /// Returns nullopt if the client was a user of the policy that does not exist any more, or its name is disabled.
  std::optional<bool> superuser_now(const security::Access& access, bool local_user, const std::string& realm) const;

 private:
  using Questions = std::vector<security::AccessQuestion>;
  std::optional<security::HttpVerdict::Result> decision(const ClientConnection& connection,
                                                        const security::AccessQuestion& question) const;
  bool allowed(const ClientConnection& connection, const security::AccessQuestion& question) const;
  bool ask_first(ClientConnection& connection, Questions questions);
  void ask_one(ClientConnection& connection, std::shared_ptr<Questions> questions, size_t next);
  template <class Ask>
  bool in_any_realm(const session::Publisher& absent, const Ask& ask);
  bool may_receive(const session::Session& session, const session::Output* output, ByteView topic);
  bool may_get_waiting(const ClientConnection& connection, ByteView topic) const;
  bool may_get_narrowed(const ClientConnection& connection, ByteView topic) const;
  bool may_collect(const session::Session& offline, ByteView topic);
  bool may_keep_subscription(const Client& offline, ByteView filter);
  Standing standing_of_part(ByteView filter);
  bool may_have_other_rights(ByteView username) const;

  WorkerContext& context_;
  Connections& connections_;
  const Authenticator& authenticator_;
  HttpAuthorizer authorizer_;
  security::PolicyPtr policy_;
  bool any_narrowed_ = false;  // ever; spares the search for the client of each offline session
  session::Publisher absent_;  // the absent client that was asked about last, and its rights in each realm
  std::vector<std::unique_ptr<security::Access>> absent_access_;
};

}  // namespace ph::broker
