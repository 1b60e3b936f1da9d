// Sends requests to the handlers of this room's tests, without a network.
#pragma once

#include <string>

#include "service/http/router.h"

namespace ph::admin {

/// Returns "<status> <body>", or "unanswered" if `settle` ran without a response. `settle` runs the posted tasks.
inline std::string ask(const http::Router& router, const std::string& method, std::string_view target,
                       const std::string& body, const std::function<void()>& settle = {}) {
  std::string out = "unanswered";
  router.handle({.method = method, .target = std::string(target), .body = body},
                [&](const http::Response& r) { out = std::to_string(r.status) + " " + r.body; });
  if (settle) settle();
  return out;
}

}  // namespace ph::admin
