// PolicyReview: applies a new policy to clients that are connected already, and to the sessions of offline clients, so
// that no session collects messages that its client may not have.
#pragma once

#include <string>
#include <vector>

#include "service/broker/client_access.h"
#include "service/broker/subscribe_handler.h"
#include "service/broker/wills.h"

namespace ph::broker {

class PolicyReview {
 public:
  PolicyReview(WorkerContext& context, Connections& connections, Authenticator& authenticator, ClientAccess& access,
               SubscribeHandler& subscriptions, Wills& wills)
      : context_(context),
        connections_(connections),
        authenticator_(authenticator),
        access_(access),
        subscriptions_(subscriptions),
        wills_(wills) {}

  void set_policy(const security::PolicyPtr& policy);
  /// Disconnects the clients that their listener, or the keys for tokens, would refuse now.
  void review_logins();
  /// Applies the rules to the subscriptions of offline sessions, in several turns. Call it at start, too: the
  /// rules may have changed since the sessions subscribed.
  void review_offline();

 private:
  bool still_authorized(const ClientConnection& connection) const;
  bool still_accepted(const ClientConnection& connection) const;
  bool review(ClientConnection& connection);
  void disconnect(ClientConnection& connection);
  void review_some();

  WorkerContext& context_;
  Connections& connections_;
  Authenticator& authenticator_;
  ClientAccess& access_;
  SubscribeHandler& subscriptions_;
  Wills& wills_;
  std::vector<std::string> offline_;  // keys of sessions that were not reviewed yet
  bool scheduled_ = false;
};

}  // namespace ph::broker
