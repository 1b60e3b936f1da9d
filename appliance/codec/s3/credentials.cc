#include "codec/s3/credentials.h"

#include <algorithm>
#include <map>
#include <utility>

#include "base/ascii.h"
#include "base/saved_text.h"

namespace ph::s3 {

Result<Credentials> parse_credentials(std::string file) {
  PH_ASSIGN(const std::string text, decode_installed_text(std::move(file)));
  std::map<std::string_view, Credentials> profiles;
  std::string_view profile = "default", rest = text;
  for (size_t number = 1; !rest.empty(); ++number) {
    const std::string_view line = without_blanks(take_line(rest));
    if (line.empty() || line[0] == '#' || line[0] == ';') continue;
    if (line[0] == '[' && line.contains(']')) {
      profile = without_blanks(line.substr(1, line.find(']') - 1));
      continue;
    }
    const size_t equals = line.find('=');
    if (equals == std::string_view::npos)
      return fail(kBadCredentials, "line " + std::to_string(number) + " is neither `[profile]` nor `name = value`");
    const std::string name = ascii_lower(without_blanks(line.substr(0, equals)));
    const std::string_view value = without_blanks(line.substr(equals + 1));
    Credentials& own = profiles[profile];
    if (name == "aws_access_key_id") own.key_id = value;
    if (name == "aws_secret_access_key") own.secret = value;
    if (name == "aws_session_token") own.token = value;
  }
  if (profiles.size() > 1 && !profiles.contains("default"))
    return fail(kBadCredentials, "there are several profiles, but none is [default]");
  const Credentials& chosen = profiles.size() == 1 ? profiles.begin()->second : profiles["default"];
  PH_TRY(check_credentials(chosen));
  return chosen;
}

Result<> check_credentials(const Credentials& credentials) {
  if (credentials.key_id.empty()) return fail(kBadCredentials, "the access key id (aws_access_key_id) is missing");
  if (credentials.secret.empty()) return fail(kBadCredentials, "the secret key (aws_secret_access_key) is missing");
  const auto visible = [](char c) { return c > ' ' && c < 0x7F && c != '"'; };
  if (!std::ranges::all_of(credentials.key_id + credentials.token, visible))
    return fail(kBadCredentials, "the access key id or the session token has blanks, quotes or other odd characters");
  return {};
}

}  // namespace ph::s3
