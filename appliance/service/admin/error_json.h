// The body of an answer of the API that is not 200.
#pragma once

#include <string>
#include <string_view>

#include "service/http/exchange.h"

namespace ph::admin {

/// {"code": ..., "message": ...}; of a longer message the first 500 bytes.
std::string error_json(std::string_view code, std::string_view message);

inline void refuse_request(const http::ExchangePtr& exchange, std::string_view why) {
  exchange->respond(400, error_json("BAD_REQUEST", why));
}

}  // namespace ph::admin
