// The paths of this room that the command line and the console use.
#pragma once

#include <string>
#include <string_view>

#include "codec/http/message.h"

namespace ph::dashboard {

inline constexpr std::string_view kAccountsPath = "/api/v5/accounts";
/// Only on the Unix socket: {"code", "until"}, or 404 if the dashboard is set up or not served.
inline constexpr std::string_view kSetupCodePath = "/api/v5/dashboard/setup_code";

/// The URL of the dashboard as text, or 404 if it is not served.
inline constexpr std::string_view kAddressPath = "/api/v5/dashboard/address";

/// Returns the code in a response of that path; empty if it has none.
std::string setup_code_in(const http::Response& response);

}  // namespace ph::dashboard
