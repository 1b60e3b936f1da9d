// Files of users to import. Pure.
//
//   Mosquitto   "name:hash" in each line (password.h)
//   EMQX, CSV   a head with user_id, then password_hash and salt, or password; and is_superuser. The separator is ',',
//   ';'
//               or a tab. Rows before the head and empty rows are skipped; cells may be in quotes (RFC 4180)
//   EMQX, JSON  an array of objects with the same names
//
// EMQX does not write the algorithm. A hash is bcrypt, or by its length SHA-1, SHA-256 or SHA-512 in hexadecimal.
#pragma once

#include <boost/json/object.hpp>
#include <optional>
#include <string>
#include <vector>

#include "core/security/policy.h"

namespace ph::security {

struct ImportedUser {
  std::string name;
  User user;
  std::optional<std::string> password{};  // not hashed yet; then `user` has no hash
};

/// The file may have no users. Errors: security.bad_password_file, with the line or entry. A name that occurs twice,
/// and an unknown column or member, which could restrict the user, are errors.
Result<std::vector<ImportedUser>> parse_user_file(ByteView text);

/// Reads one user of a request or of EMQX's JSON. Its name is not checked. Errors: security.bad_password_file.
Result<ImportedUser> read_user_object(const boost::json::object& from);

}  // namespace ph::security
