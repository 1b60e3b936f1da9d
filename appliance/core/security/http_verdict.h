// Request and response of an HTTP server that authenticates or authorizes clients, in the format of EMQX. Pure.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "core/security/acl.h"

namespace ph::security {

struct HttpVerdict {
  enum class Result : uint8_t { ignore, allow, deny, unreachable };
  Result result = Result::ignore;
  std::vector<Rule> rules;
  bool superuser = false;
  bool broken = false;               // "ignore" because it was no answer
  std::optional<int64_t> expires{};  // seconds since the epoch
};

/// Reads a response. 204 allows; other status codes than 200, and a body that is no verdict, are "ignore".
HttpVerdict read_verdict(int status, ByteView body);

/// A request of a client that needs authorization.
struct AccessQuestion {
  Action action = Action::publish;
  std::string topic;  // or filter
  uint8_t qos = 0;
  bool retain = false;
  Flags flags() const { return {qos, retain}; }
  /// Equal for equal questions of one client.
  std::string key() const;
};
/// The body of a question whether it may.
std::string authorization_question(const Identity& who, const AccessQuestion& question);

/// Returns the body of the request, without the values that are nullopt.
std::string http_question(ByteView client_id, const std::optional<std::string>& username,
                          const std::optional<std::string>& password, ByteView address, ByteView certificate);

}  // namespace ph::security
