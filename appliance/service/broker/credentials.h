// Credentials: creates and verifies the stored forms of passwords through port::Crypto. All functions except those of
// the SCRAM server are slow on purpose, so never call them on an event loop.
#pragma once

#include <string>
#include <vector>

#include "core/security/jwt.h"
#include "core/security/policy.h"
#include "port/crypto.h"

namespace ph::broker {

/// The digest of a password under a hash's scheme and salt.
std::string password_digest(const port::Crypto& crypto, const security::PasswordHash& like, ByteView password);

/// A user of this password, with a fresh salt. A password that SCRAM has no form for (core/security/saslprep.h) is good
/// for all but SCRAM.
security::User make_user(const port::Crypto& crypto, ByteView password, uint32_t iterations, bool superuser);

/// Iterations only slow down guessing, and a generated secret cannot be guessed at any speed.
inline constexpr uint32_t kGeneratedIterations = 1;

struct GeneratedUser {
  std::string secret;  // 128 random bits in hexadecimal
  security::User user;
};
GeneratedUser generate_user(const port::Crypto& crypto);

/// Returns true if the proof shows that the client has the password (RFC 5802 3).
bool scram_proof_right(const port::Crypto& crypto, const security::ScramSecret& secret, ByteView auth_message,
                       ByteView proof);
/// Returns "v=...", which shows to the client that the server has the stored form of its password.
std::string scram_server_final(const port::Crypto& crypto, const security::ScramSecret& secret, ByteView auth_message);

/// Returns the key that has signed the token; null: none. For RSA and elliptic curves some milliseconds a key.
const security::JwtKey* token_signer(const port::Crypto& crypto, const security::Jwt& token,
                                     const std::vector<security::JwtKey>& keys);

}  // namespace ph::broker
