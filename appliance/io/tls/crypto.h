// MbedCrypto: port::Crypto on mbedTLS, 2.28 and 3.6, and on libcrypt for bcrypt. Without state: one object serves every
// thread.
#pragma once

#include "core/security/jwt.h"
#include "port/crypto.h"

namespace ph::io {

class MbedCrypto final : public port::Crypto {
 public:
  MbedCrypto();
  std::string digest(port::Hash hash, ByteView data) const override;
  std::string hmac(port::Hash hash, ByteView key, ByteView data) const override;
  std::string pbkdf2(port::Hash hash, ByteView password, ByteView salt, uint32_t iterations) const override;
  std::string bcrypt(ByteView password, ByteView salt, uint32_t cost) const override;
  bool verify_rsa(port::Hash hash, ByteView key, ByteView data, ByteView signature) const override;
  bool verify_ecdsa(port::Hash hash, ByteView key, ByteView data, ByteView signature) const override;
  std::string random(size_t count) const override;
};

/// Returns the kind of a PEM file's public key. Errors: tls.bad_file, with the given path.
Result<security::JwtKey::Kind> public_key_kind(ByteView pem, const std::string& path);

}  // namespace ph::io
