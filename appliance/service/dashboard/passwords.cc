#include "service/dashboard/passwords.h"

#include <fmt/core.h>

#include "base/log.h"
#include "base/utf8.h"
#include "core/security/peer_network.h"
#include "service/dashboard/json.h"

namespace ph::dashboard {
namespace {

std::string source_of(const ExchangePtr& exchange) {
  return security::peer_name(exchange->peer().address);
}

void log_refusal(const ExchangePtr& exchange, ByteView name) {
  log_info(
      "login_refused",
      {{"address", source_of(exchange)}, {"listener", "dashboard"}, {"username", beginning(name, Accounts::kNameMax)}});
}

}  // namespace

void Passwords::derive(const ExchangePtr& exchange, security::PasswordHash like, std::string password, Hashed done) {
  const auto out = std::make_shared<security::PasswordHash>(std::move(like));
  auto job = [&crypto = crypto_, out, password = std::move(password)] {
    out->digest = crypto.pbkdf2(port::Hash::sha512, password, out->salt, out->iterations);
  };
  const std::string source = source_of(exchange);
  auto finish = [this, source, out, done = std::move(done)] {
    sources_.erase(sources_.find(source));
    done(*out);
  };
  if (sources_.count(source) >= kJobsOfAddressMax || !jobs_.run(source, std::move(job), loop_, std::move(finish)))
    return exchange->respond(http::too_many_response("TOO_MANY_REQUESTS", "too many passwords are being checked", 1));
  sources_.insert(source);
}

void Passwords::hash(const ExchangePtr& exchange, std::string password, Hashed done) {
  if (password.size() < kBytesMin || password.size() > kBytesMax)
    return refuse(exchange, 400, "BAD_PASSWORD", fmt::format("a password has {} to {} bytes", kBytesMin, kBytesMax));
  derive(exchange, {.salt = crypto_.random(security::kSaltBytes)}, std::move(password), std::move(done));
}

bool Passwords::admit(const ExchangePtr& exchange, const std::string& pair) {
  if (failures_.blocked(pair, loop_.now())) {
    exchange->respond(http::locked_out_response());
    return false;
  }
  failures_.failed(pair, loop_.now());
  return true;
}

void Passwords::check(const ExchangePtr& exchange, const std::string& name, std::string password, int wrong,
                      std::function<void(const Account&)> right) {
  const std::string pair = source_of(exchange) + "\n" + name.substr(0, Accounts::kNameMax + 1);
  if (!admit(exchange, pair)) return;
  const Account account = accounts_.find(name).value_or(Account{.name = name, .hash = {.salt = pair}});
  derive(exchange, account.hash, std::move(password),
         [this, exchange, pair, account, wrong, right = std::move(right)](const security::PasswordHash& given) {
           if (account.hash.digest.empty() || !security::equal_secrets(given.digest, account.hash.digest)) {
             log_refusal(exchange, account.name);
             return refuse(exchange, wrong, "BAD_USERNAME_OR_PWD", "no account has this name and password");
           }
           failures_.succeeded(pair);
           right(account);
         });
}

bool Passwords::check_code(const ExchangePtr& exchange, ByteView given, ByteView expected) {
  if (!admit(exchange, source_of(exchange))) return false;
  if (!expected.empty() && security::equal_secrets(given, expected)) {
    failures_.succeeded(source_of(exchange));
    return true;
  }
  log_refusal(exchange, "");
  refuse(exchange, 401, "BAD_SETUP_CODE", "this is not the code that `posthouse status` shows on this node");
  return false;
}

}  // namespace ph::dashboard
