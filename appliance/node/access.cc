#include "node/access.h"

#include "service/broker/credentials.h"

namespace ph::node {

AccessMaterial access_material(const settings::Access& from) {
  AccessMaterial out;
  out.policy.no_match = from.authz.no_match;
  out.policy.deny_action = from.authz.on_deny;
  out.policy.default_rules = from.authz.default_rules;
  out.policy.rules = from.rules;
  for (const auto& u : from.users) out.policy.users.emplace(u.username, security::User{u.hash, {}, u.superuser});
  return out;
}

namespace {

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

std::unique_ptr<Access> Access::open(AccessMaterial material, const Ports& ports, table::TableStore& tables) {
  std::unique_ptr<Access> out(new Access);
  out->tokens_ = std::move(material.tokens);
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

Commit Access::prepare(AccessMaterial material) {
  return [this, material = std::move(material)]() mutable {
    tokens_ = std::move(material.tokens);
    if (broker_) broker_->set_tokens(tokens_);
    store_->configure(std::move(material.policy));
  };
}

}  // namespace ph::node
