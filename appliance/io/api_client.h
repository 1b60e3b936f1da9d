// A blocking HTTP client for the API socket of a node on this machine, for the command line and the host's services.
#pragma once

#include <functional>
#include <string>
#include <string_view>

#include "base/result.h"
#include "base/time.h"
#include "codec/http/message.h"

namespace ph::io {

inline constexpr size_t kApiResponseMax = 64UL * 1024 * 1024;
inline constexpr Duration kApiTimeout = 5s;

namespace api_errors {
inline constexpr ErrorCode unreachable{"http.unreachable"};  // no process listens at the socket
inline constexpr ErrorCode denied{"http.denied"};            // the mode of the socket excludes this user
inline constexpr ErrorCode timeout{"http.timeout"};
inline constexpr ErrorCode failed{"http.failed"};
}  // namespace api_errors

/// Sends a request and waits for the response, at most `timeout` in all. Any response is a result, whatever its status.
/// With `on_part`, the body of a response with status 200 goes there as it arrives, and only its head has the timeout.
Result<http::Response> ask_api(const std::string& socket_path, http::Request request, Duration timeout = kApiTimeout,
                               std::function<void(ByteView part)> on_part = {});

/// Sends a request, and passes each line of the response as it arrives, until the node ends the response. The timeout
/// applies to its head. A status other than 200 returns the response with its body.
Result<http::Response> stream_api(const std::string& socket_path, http::Request request,
                                  const std::function<void(std::string_view line)>& on_line);

}  // namespace ph::io
