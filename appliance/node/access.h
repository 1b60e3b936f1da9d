// Access: decides which MQTT clients may connect, and their rights. It joins the users and rules of the configuration
// with those that operators added since, and passes each change on to the broker. It also has the keys of the HTTP API.
// Event plane's loop.
#pragma once

#include <map>
#include <memory>
#include <string>

#include "core/security/policy.h"
#include "core/settings/settings.h"
#include "node/commit.h"
#include "node/key_set.h"
#include "node/ports.h"
#include "service/admin/access_api.h"
#include "service/admin/api_login.h"
#include "service/broker/broker.h"
#include "service/events/line_server.h"
#include "store/access/access_store.h"
#include "store/access/api_keys.h"
#include "store/access/credential_history.h"

namespace ph::node {

/// Users, rules and keys of the configuration, with the content of the files that it names.
struct AccessMaterial {
  security::PolicyData policy;
  broker::TokenOptionsPtr tokens;  // null: tokens are refused
  std::optional<KeySetOptions> key_set{};
  bool asks_server = false;  // about logins
};

/// Returns the users and rules that stand in the settings themselves.
AccessMaterial access_material(const settings::Access& from);

class Access {
 public:
  static std::unique_ptr<Access> open(AccessMaterial material, const Ports& ports, table::TableStore& tables);

  /// Changes users, rules and keys (commit.h). Clients that may no longer connect are disconnected.
  Commit prepare(AccessMaterial material);
  /// Closes each input that has lost its last credential. The commit notes the inputs that have one.
  Commit prepare_inputs(const settings::Settings& from, std::map<std::string, relay::InputMaterial>& inputs);
  /// The broker gets all later changes. It must outlive the last call of this object.
  void attach(broker::Broker& broker) { broker_ = &broker; }

  const security::PolicyPtr& policy() const { return policy_; }
  const broker::TokenOptionsPtr& tokens() const { return tokens_; }
  const std::string& key_set_trouble() const { return key_set_->trouble(); }
  access::AccessStore& store() { return *store_; }
  const access::AccessStore& store() const { return *store_; }
  admin::AccessApi& api() { return *api_; }
  admin::ApiLogin& api_login() { return *api_login_; }

  /// Gets each user that has connected, or with a reason each that has left. May be null.
  std::function<void(const std::string& user, std::string reason)> on_visit;

 private:
  Access() = default;
  void set_tokens(AccessMaterial& material);
  void publish_tokens();
  bool needs_locked_user(const std::string& realm) const;
  void guard_realms(AccessMaterial& material);
  void publish_policy();

  std::unique_ptr<access::CredentialHistory> history_;
  bool others_decide_ = false;
  security::PolicyPtr stored_policy_;  // policy_ may have one more user: see publish_policy()
  security::PolicyPtr policy_;
  broker::TokenOptionsPtr configured_tokens_;
  broker::TokenOptionsPtr tokens_;  // with the keys of key_set_
  std::unique_ptr<KeySet> key_set_;
  broker::Broker* broker_ = nullptr;
  std::unique_ptr<access::AccessStore> store_;
  std::unique_ptr<admin::AccessApi> api_;
  std::unique_ptr<access::ApiKeys> api_keys_;
  std::unique_ptr<admin::ApiLogin> api_login_;
};

}  // namespace ph::node
