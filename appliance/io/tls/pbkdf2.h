// PBKDF2 (RFC 8018 5.2) on the hash functions of libcrypto. io/docs/tls.md compares it with those of the libraries.
#pragma once

#include "port/crypto.h"

namespace ph::io {

/// See port::Crypto::pbkdf2(). Requires SHA-256 or SHA-512.
std::string derive_pbkdf2(port::Hash hash, ByteView password, ByteView salt, uint32_t iterations);

}  // namespace ph::io
