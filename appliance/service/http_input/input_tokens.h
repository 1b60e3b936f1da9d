// InputTokens: finds the token that a request to an HTTP or OTLP input presents. Owned by the input's server.
#pragma once

#include <map>
#include <string>

#include "service/events/line_server.h"
#include "service/http/server.h"

namespace ph::relay {

class InputTokens {
 public:
  explicit InputTokens(const LineServerContext& context);

  /// Returns the token with the request's bearer token or Basic password; null if there is none.
  const settings::InputToken* find(const http::Request& request) const;
  /// Returns the token of a caller that find() has named; null if the input has no tokens.
  const settings::InputToken* of(const http::Caller& caller) const;
  /// Returns true if the last token of the input was removed, so that it admits nobody.
  bool are_lost() const { return lost_; }

 private:
  const port::Crypto& crypto_;
  const bool lost_;
  // By the digest of the secret, so the time of a search tells nothing about secrets.
  std::map<std::string, const settings::InputToken*> by_digest_;
  std::map<std::string, const settings::InputToken*> by_name_;
};

}  // namespace ph::relay
