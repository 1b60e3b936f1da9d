#include "io/tls/pbkdf2.h"

#include <openssl/crypto.h>
#include <openssl/sha.h>

#include <algorithm>
#include <array>

#include "base/result.h"

// The EVP functions that replace these allocate memory for each copy of a hash's state.
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wdeprecated-declarations"

namespace ph::io {
namespace {

/// Hashes the two padded keys of HMAC (RFC 2104) once, so that an iteration costs two blocks instead of four.
template <class State, size_t DigestSize, auto Init, auto Update, auto Final>
std::string first_pbkdf2_block(ByteView password, ByteView salt, uint32_t iterations) {
  struct {
    std::array<unsigned char, 2 * DigestSize> key;  // one block of SHA-256 or SHA-512
    State inner, outer, running;
    uint64_t mac[DigestSize / 8], sum[DigestSize / 8];
  } secret{};
  if (password.size() > secret.key.size()) {
    Init(&secret.running);
    Update(&secret.running, password.data(), password.size());
    Final(secret.key.data(), &secret.running);
  } else {
    std::ranges::copy(password, secret.key.begin());
  }
  const auto begin = [&](State& state, unsigned char pad) {
    for (unsigned char& byte : secret.key) byte ^= pad;
    Init(&state);
    Update(&state, secret.key.data(), secret.key.size());
    for (unsigned char& byte : secret.key) byte ^= pad;
  };
  begin(secret.inner, 0x36);
  begin(secret.outer, 0x5C);

  auto* const mac = reinterpret_cast<unsigned char*>(secret.mac);
  const auto iterate = [&](const void* message, size_t size) {
    secret.running = secret.inner;
    Update(&secret.running, message, size);
    Final(mac, &secret.running);
    secret.running = secret.outer;
    Update(&secret.running, mac, DigestSize);
    Final(mac, &secret.running);
    for (size_t i = 0; i < DigestSize / 8; ++i) secret.sum[i] ^= secret.mac[i];
  };
  const std::string numbered_salt = std::string(salt).append({0, 0, 0, 1});
  iterate(numbered_salt.data(), numbered_salt.size());
  for (uint32_t i = 1; i < iterations; ++i) iterate(mac, DigestSize);
  std::string out(reinterpret_cast<const char*>(secret.sum), DigestSize);
  OPENSSL_cleanse(&secret, sizeof secret);
  return out;
}

}  // namespace

std::string derive_pbkdf2(port::Hash hash, ByteView password, ByteView salt, uint32_t iterations) {
  if (hash == port::Hash::sha256)
    return first_pbkdf2_block<SHA256_CTX, SHA256_DIGEST_LENGTH, SHA256_Init, SHA256_Update, SHA256_Final>(
        password, salt, iterations);
  PH_ASSERT(hash == port::Hash::sha512, "no password scheme uses another hash");
  return first_pbkdf2_block<SHA512_CTX, SHA512_DIGEST_LENGTH, SHA512_Init, SHA512_Update, SHA512_Final>(password, salt,
                                                                                                        iterations);
}

}  // namespace ph::io

#pragma GCC diagnostic pop
