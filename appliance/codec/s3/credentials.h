// The credentials of an S3 client, and their file in the format of ~/.aws/credentials. Pure.
#pragma once

#include <string>

#include "base/result.h"

namespace ph::s3 {

inline constexpr ErrorCode kBadCredentials{"s3.bad_credentials"};

struct Credentials {
  std::string key_id;
  std::string secret;
  std::string token;  // of a session; may be empty
};

/// Returns the profile `default`, or the only one. Errors: s3.bad_credentials, file.bad_text; they quote no value.
Result<Credentials> parse_credentials(std::string file);

/// Fails if a value is missing, or cannot be part of a header field.
Result<> check_credentials(const Credentials& credentials);

}  // namespace ph::s3
