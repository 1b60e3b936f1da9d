#include "node/access.h"

#include "service/broker/credentials.h"

namespace ph::node {

namespace {

security::PolicyData policy_of(const settings::Access& from, const settings::Authz& authz, const std::string& realm) {
  security::PolicyData out;
  static_cast<security::PolicyOptions&>(out) = settings::policy_options(from, authz);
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

constexpr const char* kOthersPlace = "broker";  // [broker.jwt] and [broker.http], which serve all realms

std::string realm_place(const std::string& realm) {
  return "realm/" + realm;
}

/// Takes the place of the last user of a realm, so that unknown names stay refused. No real user can have this name.
constexpr const char* kLockedName = ":";

security::User locked_user() {
  security::User out{.disabled = true};
  out.hash.iterations = broker::kGeneratedIterations;
  out.hash.salt.assign(security::kSaltBytes, '.');
  return out;
}

}  // namespace

AccessMaterial access_material(const settings::Access& from) {
  AccessMaterial out{.policy = policy_of(from, from.authz, {}), .asks_server = from.http.has_value()};
  for (const settings::Realm& realm : from.realms) out.policy.realms.push_back(policy_of(from, realm, realm.name));
  return out;
}

std::unique_ptr<Access> Access::open(AccessMaterial material, const Ports& ports, table::TableStore& tables) {
  std::unique_ptr<Access> out(new Access);
  out->key_set_ = std::make_unique<KeySet>(ports, [access = out.get()] { access->publish_tokens(); });
  out->history_ = std::make_unique<access::CredentialHistory>(ports.loop, tables,
                                                              [access = out.get()] { access->publish_policy(); });
  out->guard_realms(material);
  out->set_tokens(material);
  const auto changed = [access = out.get()](const security::PolicyPtr& policy) {
    access->stored_policy_ = policy;
    access->publish_policy();
  };
  out->store_ = std::make_unique<access::AccessStore>(ports.loop, tables, std::move(material.policy), changed);
  out->api_ = std::make_unique<admin::AccessApi>(
      *out->store_, [&loop = ports.loop] { return loop.wall_now(); }, user_maker(ports));
  out->api_keys_ = std::make_unique<access::ApiKeys>(ports.loop, tables);
  out->api_login_ = std::make_unique<admin::ApiLogin>(ports.loop, ports.crypto, *out->api_keys_);
  return out;
}

/// While tokens or a server decide about logins, they refuse unknown names themselves.
bool Access::needs_locked_user(const std::string& realm) const {
  return history_->contains(realm_place(realm)) || (!others_decide_ && history_->contains(kOthersPlace));
}

void Access::guard_realms(AccessMaterial& material) {
  others_decide_ = material.tokens || material.asks_server;
  if (others_decide_) history_->add(kOthersPlace);
  for (security::PolicyData& realm : material.policy.realms) {
    if (!realm.users.empty())
      history_->add(realm_place(realm.realm));
    else if (needs_locked_user(realm.realm))
      realm.users.emplace(kLockedName, locked_user());
  }
}

void Access::publish_policy() {
  policy_ = stored_policy_;
  if (policy_->has_users()) {
    history_->add(realm_place({}));
  } else if (needs_locked_user({})) {
    auto guarded = std::make_shared<security::Policy>(*policy_);
    const security::User locked = locked_user();
    guarded->set_user(kLockedName, &locked);
    policy_ = std::move(guarded);
  }
  if (broker_) broker_->set_policy(policy_);
}

Commit Access::prepare_inputs(const settings::Settings& from, std::map<std::string, relay::InputMaterial>& inputs) {
  std::vector<std::string> checking;
  for (const settings::LineInput& input : from.inputs) {
    std::string place = "input/" + from.node.name + "/" + input.name;
    if (!input.tokens.empty())
      checking.push_back(std::move(place));
    else if (input.ca.empty() && !input.allow_anonymous && history_->contains(place))
      inputs[input.name].lost_tokens = true;
  }
  return [this, checking = std::move(checking)] {
    for (const std::string& place : checking) history_->add(place);
  };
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
    guard_realms(material);
    set_tokens(material);
    store_->configure(std::move(material.policy));
  };
}

}  // namespace ph::node
