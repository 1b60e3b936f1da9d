// Crypto and JobPool: cryptography for authentication, and threads that run slow jobs. io/ implements them with mbedTLS
// and real threads; tests use plain functions.
#pragma once

#include <cstdint>
#include <string>

#include "base/bytes.h"
#include "port/loop.h"

namespace ph::port {

enum class Hash : uint8_t { sha256, sha384, sha512, sha1 };  // sha1: not for secrets; WebSocket requires it

/// Pure functions that any thread may call.
class Crypto {
 public:
  virtual ~Crypto() = default;
  virtual std::string digest(Hash hash, ByteView data) const = 0;
  virtual std::string hmac(Hash hash, ByteView key, ByteView data) const = 0;
  /// Returns PBKDF2 (RFC 8018) with HMAC of the hash, as many bytes as the hash has. It is slow on purpose: never call
  /// it on an event loop.
  virtual std::string pbkdf2(Hash hash, ByteView password, ByteView salt, uint32_t iterations) const = 0;
  /// Returns the 31 characters of the digest of bcrypt; empty if the password has a zero byte. `salt`: its 22
  /// characters. It is as slow as pbkdf2().
  virtual std::string bcrypt(ByteView password, ByteView salt, uint32_t cost) const = 0;
  /// Returns true if `signature` of `data` is valid for the public key (PEM, or SubjectPublicKeyInfo in DER). RSA uses
  /// PKCS #1 1.5. For elliptic curves the signature is r and s, each as long as the curve's order, as in JWT (RFC 7518
  /// 3.4).
  virtual bool verify_rsa(Hash hash, ByteView key, ByteView data, ByteView signature) const = 0;
  virtual bool verify_ecdsa(Hash hash, ByteView key, ByteView data, ByteView signature) const = 0;
  /// Returns bytes for secrets.
  virtual std::string random(size_t count) const = 0;
};

/// Threads for jobs that would block an event loop.
class JobPool {
 public:
  virtual ~JobPool() = default;
  /// Runs `job` on another thread, then `done` on `loop`. Jobs of different sources take turns, so one source cannot
  /// delay the others. Returns false and runs neither if too many jobs are queued in total or for this source.
  virtual bool run(const std::string& source, Task job, Loop& loop, Task done) = 0;
};

}  // namespace ph::port
