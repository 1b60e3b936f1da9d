// LoginGuard: shared defence of passwords for all workers: the limit on failed logins (core/security/login_failures.h)
// and the secret from which the salts of unknown users derive. Thread-safe; each call holds the mutex for one look-up.
#pragma once

#include <mutex>
#include <string>
#include <utility>

#include "core/security/login_failures.h"
#include "port/crypto.h"
#include "service/broker/password_cache.h"

namespace ph::broker {

class LoginGuard {
 public:
  /// `secret` empty: random bytes. `crypto` null: there are no passwords to defend.
  LoginGuard(const port::Crypto* crypto, std::string secret) : crypto_(crypto), secret_(std::move(secret)) {
    if (secret_.empty() && crypto_) secret_ = crypto_->random(32);
  }

  /// Returns the key of a pair. It is a keyed digest, so that clients cannot choose names with colliding keys.
  std::string pair(const std::string& source, ByteView username) const {
    return crypto_->hmac(port::Hash::sha256, secret_, source + "\n" + std::string(username));
  }
  bool blocked(const std::string& pair, Instant now) const {
    std::lock_guard lock(mutex_);
    return failures_.blocked(pair, now);
  }
  void failed(const std::string& pair, Instant now) {
    std::lock_guard lock(mutex_);
    failures_.failed(pair, now);
  }
  void succeeded(const std::string& pair) {
    std::lock_guard lock(mutex_);
    failures_.succeeded(pair);
  }
  const std::string& secret() const { return secret_; }
  PasswordCache& verified() { return verified_; }

 private:
  const port::Crypto* crypto_;
  std::string secret_;
  mutable std::mutex mutex_;
  security::LoginFailures failures_;
  PasswordCache verified_{crypto_};
};

}  // namespace ph::broker
