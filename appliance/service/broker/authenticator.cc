#include "service/broker/authenticator.h"

#include <algorithm>
#include <utility>

#include "base/hash.h"
#include "core/security/device_login.h"
#include "core/security/web_origin.h"
#include "service/broker/credentials.h"

namespace ph::broker {

using mqtt::ReasonCode;

namespace {

/// Returns 0 for null.
uint64_t key_hash(const security::JwtKey* key) {
  return key ? fnv1a(key->key) | 1 : 0;
}

}  // namespace

bool is_ended_login(const security::PolicyPtr& policy, const LoginProof& proof, ByteView certificate, ByteView username,
                    WallTime now) {
  using By = security::DeviceLogin::By;
  if (!policy) return security::name_in_certificate(certificate) != certificate;
  const bool password = proof.method == AuthMethod::users && proof.realm.empty();
  const By by = password ? By::password : proof.method == AuthMethod::certificate ? By::certificate : By::other;
  return security::is_ended_login(*policy, {by, certificate, username}, now);
}

Authenticator::Authenticator(const BrokerOptions& options, port::Loop& loop, port::Network& network,
                             session::Counters& counters, LoginGuard& guard)
    : options_(options),
      crypto_(options.security.crypto),
      loop_(loop),
      counters_(counters),
      guard_(guard),
      http_(loop, network),
      policy_(options.security.policy) {
  set_tokens(options.security.tokens);
}

void Authenticator::set_tokens(TokenOptionsPtr tokens) {
  tokens_ = std::move(tokens);
  token_keys_.clear();
  if (!tokens_) return;
  for (const security::JwtKey& key : tokens_->keys) token_keys_.insert(key_hash(&key));
}

bool Authenticator::still_accepts(const LoginProof& proof, const ListenerOptions& listener,
                                  const std::optional<security::Address>& address) const {
  if (proof.realm != listener.realm) return false;
  if (!proof.method) return listener.anonymous_allowed(address);
  if (std::ranges::count(order(listener), *proof.method) == 0) return false;
  if (proof.method == AuthMethod::certificate) return listener.certificate_as != CertificateAs::none;
  if (proof.method == AuthMethod::http) return !options_.security.http.endpoint.host.empty();
  if (proof.method == AuthMethod::unverified) return listener.anonymous_allowed(address);
  return proof.method != AuthMethod::jwt ||
         (token_keys_.contains(proof.key) && tokens_->accepts(proof.audiences, proof.issuer));
}

bool Authenticator::accepts_page(const LoginProof& proof, const ListenerOptions& listener, std::string_view origin) {
  if (origin.empty()) return true;
  if (!listener.origins.empty()) return security::origin_listed(origin, listener.origins);
  const bool anonymous = !proof.method || proof.method == AuthMethod::unverified;
  return !anonymous || security::origin_is_local(origin);
}

void Authenticator::check(uint64_t connection, Login&& login, Done done) {
  if (login.listener->for_operators) {
    Verdict verdict;
    verdict.superuser = true;
    return done(login, std::move(verdict));
  }
  auto attempt = std::make_shared<Attempt>();
  attempt->connection = connection;
  attempt->login = std::move(login);
  attempt->done = std::move(done);
  attempt->begun = loop_.now();
  attempt->realm = attempt->login.listener->realm;
  if (crypto_ && attempt->login.password)
    attempt->pair = guard_.pair(attempt->login.source, attempt->login.username.value_or(attempt->login.client_id));
  go_on(attempt);
  if (attempt->done) attempts_.emplace(connection, std::move(attempt));
}

void Authenticator::cancel(uint64_t connection) {
  const auto node = attempts_.extract(connection);
  if (node.empty()) return;
  Attempt& attempt = *node.mapped();
  attempt.gone = true;
  attempt.done = nullptr;
  if (attempt.question) http_.take_back(attempt.question);
  counters_.abandoned.add();
}

void Authenticator::answer(const AttemptPtr& attempt, Verdict&& verdict) {
  attempts_.erase(attempt->connection);
  verdict.proof.method = attempt->method;
  verdict.proof.realm = attempt->realm;
  std::exchange(attempt->done, nullptr)(attempt->login, std::move(verdict));
}

const std::vector<AuthMethod>& Authenticator::order(const ListenerOptions& listener) const {
  return listener.authn ? *listener.authn : options_.security.order;
}

bool Authenticator::rights_from_others() const {
  return tokens_ || !options_.security.http.endpoint.host.empty();
}

bool Authenticator::trusts_names() const {
  return std::ranges::any_of(options_.listeners, [this](const ListenerOptions& listener) {
    return std::ranges::count(order(listener), AuthMethod::unverified) > 0;
  });
}

bool Authenticator::uses_users(const ListenerOptions& listener) const {
  const auto& methods = order(listener);
  return policy_ && crypto_ && std::find(methods.begin(), methods.end(), AuthMethod::users) != methods.end();
}

void Authenticator::go_on(const AttemptPtr& attempt) {
  const std::vector<AuthMethod>& methods = order(*attempt->login.listener);
  while (attempt->next < methods.size())
    if (!try_method(methods[attempt->next++], attempt)) return;
  nobody_knows(attempt);
}

bool Authenticator::try_method(AuthMethod method, const AttemptPtr& attempt) {
  attempt->method = method;
  switch (method) {
    case AuthMethod::unverified:
      return try_unverified(attempt);
    case AuthMethod::users:
      return try_users(attempt);
    case AuthMethod::certificate:
      return try_certificate(attempt);
    case AuthMethod::psk:
      return try_psk(attempt);
    case AuthMethod::jwt:
      return try_jwt(attempt);
    case AuthMethod::http:
      return try_http(attempt);
  }
  return true;
}

void Authenticator::nobody_knows(const AttemptPtr& attempt) {
  const Login& login = attempt->login;
  attempt->method.reset();
  if (attempt->any_knew && (login.username || login.password))
    return refuse(attempt,
                  attempt->unreachable ? ReasonCode::server_unavailable : ReasonCode::bad_user_name_or_password);
  if (!login.listener->anonymous_allowed(login.address)) return refuse(attempt, ReasonCode::not_authorized);
  answer(attempt, {});
}

void Authenticator::refuse(const AttemptPtr& attempt, ReasonCode reason) {
  if (reason == ReasonCode::bad_user_name_or_password && !attempt->pair.empty() && !attempt->counted) {
    if (std::exchange(attempt->unknown, false) && policy_of(*attempt)->has_users()) {
      // The first bytes of the pair's key always select the same hash for a name.
      uint64_t draw = 0;
      for (const char c : attempt->pair.substr(0, sizeof draw)) draw = draw << 8 | static_cast<unsigned char>(c);
      return check_password(attempt, policy_of(*attempt)->decoy(draw), [this, attempt](Checked checked) {
        return checked == Checked::limited ? refuse_limited(attempt)
                                           : refuse(attempt, ReasonCode::bad_user_name_or_password);
      });
    }
    guard_.failed(attempt->pair, attempt->begun);
  }
  counters_.logins_failed.add();
  Verdict verdict;
  verdict.reason = reason;
  answer(attempt, std::move(verdict));
}

bool Authenticator::try_certificate(const AttemptPtr& attempt) {
  const Login& login = attempt->login;
  const CertificateAs as = login.listener->certificate_as;
  // A name that could not be one in CONNECT is none: it becomes part of topics and of the log.
  const std::string name(security::name_in_certificate(login.certificate_name));
  if (as == CertificateAs::none || !security::name_valid(name)) return true;
  if (as == CertificateAs::username) {
    accept_name(attempt, name);
    return false;
  }
  if (name.size() > options_.channel.client_id_max) return true;
  Verdict verdict;
  verdict.client_id = name;
  answer(attempt, std::move(verdict));
  return false;
}

/// The handshake has shown that the client has the identity's key.
bool Authenticator::try_psk(const AttemptPtr& attempt) {
  if (attempt->login.psk_identity.empty()) return true;
  accept_name(attempt, attempt->login.psk_identity);
  return false;
}

/// A user name that TLS has verified; a user of that name gives it its rights.
void Authenticator::accept_name(const AttemptPtr& attempt, const std::string& username) {
  Verdict verdict;
  verdict.username = username;
  const security::User* user = policy_ ? policy_of(*attempt)->user(username) : nullptr;
  verdict.superuser = user && user->superuser;
  verdict.local_user = user != nullptr;
  answer(attempt, std::move(verdict));
}

/// Such a client proves no more than an anonymous one, so the listener has to allow those.
bool Authenticator::try_unverified(const AttemptPtr& attempt) {
  const Login& login = attempt->login;
  if (login.username.value_or("").empty() || !login.listener->anonymous_allowed(login.address)) return true;
  Verdict verdict;
  verdict.username = login.username;
  answer(attempt, std::move(verdict));
  return false;
}

// --- users

bool Authenticator::try_users(const AttemptPtr& attempt) {
  if (!policy_ || !policy_of(*attempt)->has_users() || !crypto_) return true;
  const Login& login = attempt->login;
  // Some libraries always send both fields. An empty name is none, as in Mosquitto.
  const bool has_token = login.password && security::looks_like_jwt(*login.password);
  if (login.username == "" && !has_token && login.listener->anonymous_allowed(login.address)) return true;
  attempt->any_knew = true;
  if (!login.username) return true;
  const security::User* user = policy_of(*attempt)->user(*login.username);
  if (!user) {
    attempt->unknown = true;
    return true;
  }
  if (!login.password) {
    refuse(attempt, ReasonCode::bad_user_name_or_password);
    return false;
  }
  check_password(attempt, user->hash, [this, attempt, hash = user->hash](Checked checked) {
    if (checked == Checked::limited) return refuse_limited(attempt);
    // The user may have gone, or have another password, by now.
    const security::User* now = policy_of(*attempt)->user(*attempt->login.username);
    if (checked == Checked::wrong || !now || now->hash != hash)
      return refuse(attempt, ReasonCode::bad_user_name_or_password);
    accept_user(attempt, *now);
  });
  return false;
}

void Authenticator::check_password(const AttemptPtr& attempt, const security::PasswordHash& hash,
                                   std::move_only_function<void(Checked)> then) {
  const PasswordCache::Key key = guard_.verified().key_of(hash, *attempt->login.password);
  if (guard_.verified().contains(key)) return then(Checked::right);
  auto checked = std::make_shared<Checked>(Checked::limited);
  auto compare = [crypto = crypto_, guard = &guard_, attempt, hash, key, checked] {
    // Attempts in front of this one may have verified the password, or have failed.
    if (!guard->verified().contains(key)) {
      if (guard->blocked(attempt->pair, attempt->begun)) return;
      if (!security::equal_secrets(password_digest(*crypto, hash, *attempt->login.password), hash.digest)) {
        *checked = Checked::wrong;
        return guard->failed(attempt->pair, attempt->begun);
      }
      guard->verified().add(key);
    }
    *checked = Checked::right;
  };
  auto report = [attempt, checked, then = std::move(then)]() mutable {
    attempt->counted = *checked == Checked::wrong;
    then(*checked);
  };
  if (hash.iterations > kGeneratedIterations) return run_job(attempt, std::move(compare), std::move(report));
  // This takes microseconds. On the pool it would wait behind slow hashes, or be refused with them.
  compare();
  report();
}

void Authenticator::refuse_limited(const AttemptPtr& attempt) {
  counters_.limit_login_failures.add();
  Verdict verdict;
  verdict.reason = ReasonCode::connection_rate_exceeded;
  answer(attempt, std::move(verdict));
}

void Authenticator::run_job(const AttemptPtr& attempt, port::Task job, port::Task done) {
  port::Task unless_gone = [attempt, job = std::move(job)]() mutable {
    if (!attempt->gone) job();
  };
  port::Task then = [attempt, done = std::move(done)]() mutable {
    if (!attempt->gone) done();
  };
  if (options_.security.jobs->run(attempt->login.source, std::move(unless_gone), loop_, std::move(then))) return;
  counters_.connects_shed.add();
  Verdict busy;
  busy.reason = ReasonCode::server_busy;
  answer(attempt, std::move(busy));
}

// --- HTTP

bool Authenticator::try_http(const AttemptPtr& attempt) {
  const HttpCheckOptions& options = options_.security.http;
  if (options.endpoint.host.empty()) return true;
  attempt->any_knew = true;
  if (!attempt->pair.empty() && guard_.blocked(attempt->pair, attempt->begun)) {
    refuse_limited(attempt);
    return false;
  }
  const Login& login = attempt->login;
  const std::string question =
      security::http_question(login.client_id, login.username, login.password,
                              login.address ? login.address->to_string() : login.peer, login.certificate_name);
  attempt->question = http_.ask(
      options, question, [this, attempt](security::HttpVerdict verdict) { on_http(attempt, std::move(verdict)); },
      attempt->login.source);
  if (attempt->question) return false;
  counters_.connects_shed.add();
  Verdict busy;
  busy.reason = ReasonCode::server_busy;
  answer(attempt, std::move(busy));
  return false;
}

void Authenticator::on_http(const AttemptPtr& attempt, security::HttpVerdict verdict) {
  using Result = security::HttpVerdict::Result;
  attempt->question = 0;
  const auto end = verdict.expires.transform([](int64_t seconds) { return from_unix_ms(seconds * 1000); });
  if (verdict.result == Result::deny || (end && *end <= loop_.wall_now()))
    return refuse(attempt, ReasonCode::bad_user_name_or_password);
  if (verdict.result != Result::allow) {
    if (verdict.result == Result::unreachable) {
      counters_.http_unreachable.add();
      attempt->unreachable = true;
    }
    return go_on(attempt);
  }
  Verdict out;
  out.username = attempt->login.username;
  out.superuser = verdict.superuser;
  out.expires = end;
  out.claims = std::move(verdict.rules);
  if (!attempt->pair.empty()) guard_.succeeded(attempt->pair);
  answer(attempt, std::move(out));
}

// --- tokens

bool Authenticator::try_jwt(const AttemptPtr& attempt) {
  if (!tokens_ || !crypto_) return true;
  attempt->any_knew = true;
  const Login& login = attempt->login;
  if (!login.password || !security::looks_like_jwt(*login.password)) return true;
  auto token = security::parse_jwt(*login.password, tokens_->claims);
  if (!token) {
    attempt->login.token_fault = "its algorithm or one of its claims is not supported";
    refuse(attempt, ReasonCode::bad_user_name_or_password);
    return false;
  }
  if (token->algorithm <= security::JwtAlgorithm::hs512) {
    const uint64_t key = key_hash(token_signer(*crypto_, *token, tokens_->keys));
    finish_jwt(attempt, std::move(*token), key);
    return false;
  }
  auto shared = std::make_shared<security::Jwt>(std::move(*token));
  auto key = std::make_shared<uint64_t>(0);
  run_job(
      attempt,
      [crypto = crypto_, tokens = tokens_, shared, key] {
        *key = key_hash(token_signer(*crypto, *shared, tokens->keys));
      },
      [this, attempt, shared, key] { finish_jwt(attempt, std::move(*shared), *key); });
  return false;
}

void Authenticator::finish_jwt(const AttemptPtr& attempt, security::Jwt token, uint64_t key) {
  const auto at = [](int64_t seconds) { return from_unix_ms(seconds * 1000); };
  const WallTime now = loop_.wall_now();
  std::string_view fault;
  if (!token_keys_.contains(key))
    fault = "no key of broker.jwt has signed it";
  else if (!tokens_->accepts(token.audiences, token.issuer))
    fault = tokens_->accepts(token.audiences, tokens_->issuer) ? "iss is not broker.jwt.issuer"
            : tokens_->no_audience                             ? "it has aud, and broker.jwt.no_audience is set"
                                                               : "aud lacks broker.jwt.audience";
  else if (token.expires && at(*token.expires) <= now)
    fault = "it has expired";
  else if (token.not_before && now < at(*token.not_before))
    fault = "it is not valid yet";
  if (!fault.empty()) {
    attempt->login.token_fault = fault;
    return refuse(attempt, ReasonCode::bad_user_name_or_password);
  }
  Verdict verdict;
  verdict.username = std::move(token.username);
  verdict.claims = std::move(token.rules);
  verdict.proof = {{}, {}, key, std::move(token.audiences), std::move(token.issuer)};
  if (token.expires) verdict.expires = at(*token.expires);
  answer(attempt, std::move(verdict));
}

void Authenticator::accept_user(const AttemptPtr& attempt, const security::User& user) {
  guard_.succeeded(attempt->pair);
  Verdict verdict;
  verdict.username = attempt->login.username;
  verdict.superuser = user.superuser;
  verdict.local_user = true;
  answer(attempt, std::move(verdict));
}

}  // namespace ph::broker
