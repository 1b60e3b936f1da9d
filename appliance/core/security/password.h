// Password hashes in the format of Mosquitto's password files, and these files. Pure; the hashes are computed with
// port::Crypto outside of the event loops.
//
//   $7$<iterations>$<salt>$<digest>   PBKDF2-HMAC-SHA512 of the password, 64 bytes; the format of new hashes
//   $6$<salt>$<digest>                SHA-512 of password and salt, 64 bytes; can only be read
//   $sha256$<salt>$<digest>           of EMQX, which has the salt before or behind the password; also $sha1$, $sha512$
//   $2b$<cost>$<salt><digest>         bcrypt, also with $2a$ or $2y$; 22 and 31 characters of its own alphabet
// Otherwise salt and digest are base64. A password file has a line "<user>:<hash>" for each user. Empty lines and lines
// that begin with '#' are ignored.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"

namespace ph::security {

inline constexpr uint32_t kIterationsDefault = 100'000;
/// A stored count is work that a CONNECT can ask for: beyond this it is refused when it is read.
inline constexpr uint32_t kIterationsMax = 10'000'000;
inline constexpr uint32_t kBcryptCostMax = 16;
inline constexpr size_t kBcryptSaltSize = 22;
inline constexpr size_t kSaltBytes = 16;
inline constexpr size_t kSaltMax = 128;
inline constexpr size_t kDigestBytes = 64;
inline constexpr size_t kUsernameMax = 1024;
inline constexpr size_t kUsersMax = 100'000;

namespace errors {
inline constexpr ErrorCode bad_hash{"security.bad_hash"};
inline constexpr ErrorCode bad_file{"security.bad_password_file"};
}  // namespace errors

struct PasswordHash {
  enum class Scheme : uint8_t { sha512, pbkdf2_sha512, bcrypt, salted_sha1, salted_sha256, salted_sha512 };
  Scheme scheme = Scheme::pbkdf2_sha512;
  uint32_t iterations = kIterationsDefault;  // of bcrypt: the cost
  std::string salt;
  std::string digest;

  std::string to_string() const;
  std::string_view algorithm() const;
  bool operator==(const PasswordHash&) const = default;
};

/// Errors: security.bad_hash with the reason, never with the text itself.
Result<PasswordHash> parse_password_hash(ByteView text);

/// Returns true if a name from a certificate can be a user name or client id: 1 to kUsernameMax bytes of valid UTF-8
/// without control characters.
bool name_valid(ByteView name);
/// Whether a name can be a user's: 1 to kUsernameMax bytes of valid UTF-8 without control characters and ':'.
bool username_valid(ByteView name);

using PasswordEntries = std::vector<std::pair<std::string, PasswordHash>>;
/// A whole password file. Errors name the line: security.bad_password_file. A name that comes twice is an error.
Result<PasswordEntries> parse_password_file(ByteView text);

/// Compares in a time that does not depend on the position of a difference.
bool equal_secrets(ByteView a, ByteView b);

}  // namespace ph::security
