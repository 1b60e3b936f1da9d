#include "service/http_input/input_tokens.h"

#include <algorithm>

#include "base/ascii.h"
#include "base/base64.h"
#include "base/saved_text.h"

namespace ph::relay {
namespace {

/// Returns a bearer token, or the password of Basic authentication; empty if the request has neither.
std::string presented_secret(const http::Request& request) {
  const ByteView field = request.fields.single("Authorization");
  const size_t space = std::min(field.find(' '), field.size());
  const std::string scheme = ascii_lower(field.substr(0, space));
  const ByteView value = without_blanks(field.substr(space));
  if (scheme == "bearer") return std::string(value);
  const std::string login = scheme == "basic" ? security::base64_decode(value).value_or("") : "";
  return login.contains(':') ? std::string(without_blanks(ByteView(login).substr(login.find(':') + 1))) : "";
}

}  // namespace

InputTokens::InputTokens(const LineServerContext& context)
    : crypto_(context.crypto), lost_(context.material.lost_tokens) {
  for (const settings::InputToken& token : context.settings.tokens) {
    by_name_.emplace(token.name, &token);
    const auto secret = context.material.secrets.find(token.name);
    if (secret != context.material.secrets.end() && !secret->second.empty())
      by_digest_.emplace(crypto_.digest(port::Hash::sha256, secret->second), &token);
  }
}

const settings::InputToken* InputTokens::find(const http::Request& request) const {
  if (by_digest_.empty()) return nullptr;
  const auto found = by_digest_.find(crypto_.digest(port::Hash::sha256, presented_secret(request)));
  return found == by_digest_.end() ? nullptr : found->second;
}

const settings::InputToken* InputTokens::of(const http::Caller& caller) const {
  if (by_name_.empty()) return nullptr;
  const auto found = by_name_.find(caller.name);
  PH_ASSERT(found != by_name_.end(), "an input with tokens admits only their holders");
  return found->second;
}

}  // namespace ph::relay
