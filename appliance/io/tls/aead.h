// Aead: authenticated encryption with one key (RFC 5116), by libcrypto, which is ten times faster than mbedTLS
// (docs/tls.md). This is the only use of libcrypto. Private to this room; one thread at a time uses an object.
#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <optional>

#include "base/bytes.h"

struct evp_cipher_ctx_st;

namespace ph::io {

class Aead {
 public:
  enum class Cipher : uint8_t { aes_128_gcm, aes_256_gcm, chacha20_poly1305 };
  using Nonce = std::array<char, 12>;
  static constexpr size_t kTagBytes = 16;

  static size_t key_bytes(Cipher cipher) { return cipher == Cipher::aes_128_gcm ? 16 : 32; }
  /// Returns nullopt if libcrypto does not provide the cipher.
  static std::optional<Aead> make(Cipher cipher, ByteView key);

  /// Encrypts `plain` and `suffix` to `into`, and appends the tag. Never use a nonce twice with one key.
  void seal(const Nonce& nonce, ByteView associated, ByteView plain, ByteView suffix, char* into);
  /// Decrypts `sealed`, which ends with its tag. Returns false if it is not authentic; `into` must not be used then.
  [[nodiscard]] bool open(const Nonce& nonce, ByteView associated, ByteView sealed, char* into);

 private:
  struct Free {
    void operator()(evp_cipher_ctx_st* context) const;
  };
  Aead() = default;
  bool begin(const Nonce& nonce, ByteView associated, bool encrypt);
  bool add(ByteView bytes, char* into);
  bool end();

  std::unique_ptr<evp_cipher_ctx_st, Free> context_;
};

/// Returns true if the processor has instructions for AES. Without them, ChaCha20 is faster.
bool has_aes_instructions();

}  // namespace ph::io
