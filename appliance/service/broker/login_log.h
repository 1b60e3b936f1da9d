// Log events about clients that may not connect. Programs that block addresses, such as fail2ban, read them
// (config/fail2ban). The address is therefore the first field: a client chooses the text of the others.
#pragma once

#include <string>
#include <string_view>

#include "base/log.h"
#include "base/utf8.h"

namespace ph::broker {

inline constexpr size_t kLoggedTextMax = 128;  // of a client that is not authenticated

/// `address`: with the port.
inline void log_refused_login(const std::string& address, const std::string& client_id, const std::string& username,
                              std::string_view reason) {
  log_info("login_refused", {{"address", address},
                             {"client_id", beginning(client_id, kLoggedTextMax)},
                             {"username", beginning(username, kLoggedTextMax)},
                             {"reason", reason}});
}
/// The client gets no cause, so the operator needs it here.
inline void log_refused_token(const std::string& address, const std::string& client_id, std::string_view cause) {
  log_info("token_refused",
           {{"address", address}, {"client_id", beginning(client_id, kLoggedTextMax)}, {"cause", cause}});
}
inline void log_banned_client(const std::string& address, const std::string& client_id) {
  log_info("client_banned", {{"address", address}, {"client_id", beginning(client_id, kLoggedTextMax)}});
}

}  // namespace ph::broker
