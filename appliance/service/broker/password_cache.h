// PasswordCache: the passwords that matched their hashes, so that a further login needs no slow hash. All workers and
// the job pool share it. It holds only digests under a random key of the process, and is never stored: a stored copy
// would be a fast hash of each password.
//
// Bound: `entries_max`; then a new entry replaces a random one. Threads: any; the mutex is a leaf.
#pragma once

#include <array>
#include <mutex>
#include <set>

#include "core/security/password.h"
#include "port/crypto.h"

namespace ph::broker {

class PasswordCache {
 public:
  using Key = std::array<char, 32>;

  /// `crypto` null: there are no passwords.
  explicit PasswordCache(const port::Crypto* crypto, size_t entries_max = security::kUsersMax)
      : crypto_(crypto), secret_(crypto ? crypto->random(sizeof(Key)) : ""), entries_max_(entries_max) {}

  /// The hash is part of the key, so a change of the password invalidates the entry.
  Key key_of(const security::PasswordHash& hash, ByteView password) const {
    Key out{};
    crypto_->hmac(port::Hash::sha256, secret_, hash.to_string().append("\n").append(password))
        .copy(out.data(), out.size());
    return out;
  }
  bool contains(const Key& key) const {
    const std::lock_guard lock(mutex_);
    return keys_.contains(key);
  }
  void add(const Key& key) {
    const std::lock_guard lock(mutex_);
    const auto next = std::next(keys_.insert(key).first);
    if (keys_.size() > entries_max_) keys_.erase(next == keys_.end() ? keys_.begin() : next);
  }

 private:
  const port::Crypto* const crypto_;
  const std::string secret_;
  const size_t entries_max_;
  mutable std::mutex mutex_;
  std::set<Key> keys_;
};

}  // namespace ph::broker
