#include "node/access.h"

#include "service/broker/credentials.h"

namespace ph::node {

namespace {

security::PolicyData policy_of(const settings::Access& from, const settings::Authz& authz, const std::string& realm) {
  security::PolicyData out;
  static_cast<security::PolicyOptions&>(out) = {authz.default_rules, authz.no_match, authz.on_deny, authz.reads,
                                                authz.rules_see_mountpoint};
  out.realm = realm;
  for (const security::Rule& rule : from.rules)
    if (rule.realm == realm) out.rules.push_back(rule);
  for (const auto& u : from.users)
    if (u.realm == realm)
      out.users.emplace(u.username, security::User{u.hash, {}, u.superuser, u.disabled, u.client_id});
  return out;
}

/// Returns a function that hashes passwords on the threads of the broker's logins.
admin::AccessApi::MakeUser user_maker(const Ports& ports) {
  return [&ports](std::string password, bool superuser, std::function<void(security::User)> done) {
    if (!ports.broker.jobs) return false;
    auto user = std::make_shared<security::User>();
    return ports.broker.jobs->run(
        "api",
        [user, password = std::move(password), superuser, &crypto = ports.crypto] {
          *user = broker::make_user(crypto, password, security::kIterationsDefault, superuser);
        },
        ports.loop, [user, done = std::move(done)] { done(std::move(*user)); });
  };
}

}  // namespace

AccessMaterial access_material(const settings::Access& from) {
  AccessMaterial out{policy_of(from, from.authz, {}), nullptr};
  for (const settings::Realm& realm : from.realms) out.policy.realms.push_back(policy_of(from, realm, realm.name));
  return out;
}

std::unique_ptr<Access> Access::open(AccessMaterial material, const Ports& ports, table::TableStore& tables) {
  std::unique_ptr<Access> out(new Access);
  out->key_set_ = std::make_unique<KeySet>(ports, [access = out.get()] { access->publish_tokens(); });
  out->set_tokens(material);
  const auto changed = [access = out.get()](const security::PolicyPtr& policy) {
    access->policy_ = policy;
    if (access->broker_) access->broker_->set_policy(policy);
  };
  out->store_ = std::make_unique<access::AccessStore>(ports.loop, tables, std::move(material.policy), changed);
  out->api_ = std::make_unique<admin::AccessApi>(
      *out->store_, [&loop = ports.loop] { return loop.wall_now(); }, user_maker(ports));
  out->api_keys_ = std::make_unique<access::ApiKeys>(ports.loop, tables);
  out->api_login_ = std::make_unique<admin::ApiLogin>(ports.loop, ports.crypto, *out->api_keys_);
  return out;
}

void Access::set_tokens(AccessMaterial& material) {
  configured_tokens_ = std::move(material.tokens);
  key_set_->configure(std::move(material.key_set));
  publish_tokens();
}

void Access::publish_tokens() {
  tokens_ = configured_tokens_;
  if (tokens_ && !key_set_->keys().empty()) {
    auto all = std::make_shared<broker::TokenOptions>(*tokens_);
    all->keys.insert(all->keys.end(), key_set_->keys().begin(), key_set_->keys().end());
    tokens_ = std::move(all);
  }
  if (broker_) broker_->set_tokens(tokens_);
}

Commit Access::prepare(AccessMaterial material) {
  return [this, material = std::move(material)]() mutable {
    set_tokens(material);
    store_->configure(std::move(material.policy));
  };
}

}  // namespace ph::node
