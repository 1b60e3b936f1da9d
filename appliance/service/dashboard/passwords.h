// Passwords: hashes and checks the passwords of accounts outside of the loop. Failures are limited for each pair of
// address and account, so an attacker at another address cannot lock an administrator out. Loop only.
//
// If a function does not call its callback, it has responded to the exchange.
#pragma once

#include <functional>
#include <string>

#include <set>
#include "core/security/login_failures.h"
#include "port/crypto.h"
#include "service/dashboard/accounts.h"
#include "service/http/exchange.h"

namespace ph::dashboard {

class Passwords {
 public:
  static constexpr size_t kBytesMin = 8;
  static constexpr size_t kBytesMax = 256;
  // Each guessed name is a new pair, so without this limit a few addresses could fill the queue of jobs.
  static constexpr size_t kJobsOfAddressMax = 4;
  using Hashed = std::function<void(const security::PasswordHash& hash)>;

  Passwords(port::Loop& loop, const port::Crypto& crypto, port::JobPool& jobs, const Accounts& accounts)
      : loop_(loop), crypto_(crypto), jobs_(jobs), accounts_(accounts) {}

  /// Hashes a new password.
  void hash(const http::ExchangePtr& exchange, std::string password, Hashed done);
  /// Calls `right` if the account has this password; otherwise responds with the status `wrong`. An unknown name takes
  /// the same time.
  void check(const http::ExchangePtr& exchange, const std::string& name, std::string password, int wrong,
             std::function<void(const Account&)> right);
  /// Returns true if a setup code is the expected one, under the same limit of failures; otherwise responds.
  bool check_code(const http::ExchangePtr& exchange, ByteView given, ByteView expected);

 private:
  void derive(const http::ExchangePtr& exchange, security::PasswordHash like, std::string password, Hashed done);
  /// Counts an attempt as failed until it has succeeded, so that parallel attempts are limited, too.
  bool admit(const http::ExchangePtr& exchange, const std::string& pair);

  port::Loop& loop_;
  const port::Crypto& crypto_;
  port::JobPool& jobs_;
  const Accounts& accounts_;
  security::LoginFailures failures_;
  std::multiset<std::string> sources_;  // of the unfinished jobs
};

}  // namespace ph::dashboard
