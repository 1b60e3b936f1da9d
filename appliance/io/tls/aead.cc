#include "io/tls/aead.h"

#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <sys/auxv.h>

#include "base/result.h"

namespace ph::io {
namespace {

const EVP_CIPHER* algorithm_of(Aead::Cipher cipher) {
  static const auto kAlgorithms = [] {
    // openssl.cnf could load modules. A cleanup at exit would race with threads that still encrypt.
    OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CONFIG | OPENSSL_INIT_NO_ATEXIT, nullptr);
    const auto fetch = [](const char* name) { return EVP_CIPHER_fetch(nullptr, name, nullptr); };
    return std::array{fetch("AES-128-GCM"), fetch("AES-256-GCM"), fetch("ChaCha20-Poly1305")};
  }();
  return kAlgorithms[static_cast<size_t>(cipher)];
}

}  // namespace

void Aead::Free::operator()(evp_cipher_ctx_st* context) const {
  EVP_CIPHER_CTX_free(context);
}

std::optional<Aead> Aead::make(Cipher cipher, ByteView key) {
  PH_ASSERT(key.size() == key_bytes(cipher), "libcrypto reads a whole key");
  const EVP_CIPHER* algorithm = algorithm_of(cipher);
  Aead made;
  made.context_.reset(EVP_CIPHER_CTX_new());
  const auto* bytes = reinterpret_cast<const unsigned char*>(key.data());
  if (!algorithm || !made.context_ ||
      EVP_CipherInit_ex2(made.context_.get(), algorithm, bytes, nullptr, 1, nullptr) != 1)
    return std::nullopt;
  return made;
}

bool Aead::begin(const Nonce& nonce, ByteView associated, bool encrypt) {
  const auto* bytes = reinterpret_cast<const unsigned char*>(nonce.data());
  return EVP_CipherInit_ex2(context_.get(), nullptr, nullptr, bytes, encrypt ? 1 : 0, nullptr) == 1 &&
         add(associated, nullptr);
}

bool Aead::add(ByteView bytes, char* into) {
  int written = 0;
  return bytes.empty() ||
         EVP_CipherUpdate(context_.get(), reinterpret_cast<unsigned char*>(into), &written,
                          reinterpret_cast<const unsigned char*>(bytes.data()), static_cast<int>(bytes.size())) == 1;
}

bool Aead::end() {
  unsigned char rest[EVP_MAX_BLOCK_LENGTH];  // stays empty with stream ciphers
  int written = 0;
  return EVP_CipherFinal_ex(context_.get(), rest, &written) == 1;
}

void Aead::seal(const Nonce& nonce, ByteView associated, ByteView plain, ByteView suffix, char* into) {
  char* const tag = into + plain.size() + suffix.size();
  const bool sealed = begin(nonce, associated, true) && add(plain, into) && add(suffix, into + plain.size()) && end() &&
                      EVP_CIPHER_CTX_ctrl(context_.get(), EVP_CTRL_AEAD_GET_TAG, kTagBytes, tag) == 1;
  PH_ASSERT(sealed, "a context with a key encrypts any input");
}

bool Aead::open(const Nonce& nonce, ByteView associated, ByteView sealed, char* into) {
  if (sealed.size() < kTagBytes) return false;
  char tag[kTagBytes];
  sealed.copy(tag, kTagBytes, sealed.size() - kTagBytes);
  sealed.remove_suffix(kTagBytes);
  return begin(nonce, associated, false) && add(sealed, into) &&
         EVP_CIPHER_CTX_ctrl(context_.get(), EVP_CTRL_AEAD_SET_TAG, kTagBytes, tag) == 1 && end();
}

bool has_aes_instructions() {
#if defined(__x86_64__)
  return __builtin_cpu_supports("aes") && __builtin_cpu_supports("pclmul");
#elif defined(__aarch64__)
  return (::getauxval(AT_HWCAP) & HWCAP_AES) != 0 && (::getauxval(AT_HWCAP) & HWCAP_PMULL) != 0;
#else
  return false;
#endif
}

}  // namespace ph::io
