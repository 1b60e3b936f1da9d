// Classifies the errors of http::Client, for callers that count possible duplicates.
#pragma once

#include "port/network.h"

namespace ph::http {

/// Returns false if the server cannot have received the request.
inline bool was_sent(const Error& error) {
  namespace net = port::net_errors;
  return error.code != net::refused && error.code != net::name && error.code != net::timeout &&
         error.code != net::tls && error.code != net::proxy;
}

}  // namespace ph::http
