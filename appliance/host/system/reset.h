// `posthouse reset config|state|all`. The request is stored, the machine restarts, and the next boot deletes before any
// program uses the data. A power cut during the deletion repeats it: the request is removed last.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"

namespace ph::host {

enum class Reset : uint8_t {
  config,  // configuration and its revisions; certificates and SSH keys stay, so that the machine stays reachable
  state,   // events, MQTT sessions, retained messages, received files; all settings stay (reset_state.h)
  all,     // both, with keys, certificates and logs: the machine starts like a new one
};

std::optional<Reset> parse_reset(std::string_view name);

/// Stores the request below `root`.
Result<> request_reset(const std::string& root, Reset what);

/// Performs a stored request. Returns whether there was one. `errors` gets the faults that do not stop the reset.
Result<bool> perform_reset(const std::string& root, std::vector<std::string>& errors);

/// Returns the size of the files that producers left in the spool below `root`. Only an agent can determine which of
/// them are delivered.
uint64_t source_file_bytes(const std::string& root);

/// The events that a reset of the state would delete, from the node's status document.
struct UnsentEvents {
  uint64_t events = 0;
  uint64_t unread_bytes = 0;  // in source files: their events are not counted yet
  std::vector<std::string>
      outside_routes{};  // describes those that no route counts, such as the queue of a removed one

  bool any() const { return events + unread_bytes > 0 || !outside_routes.empty(); }
};
std::optional<UnsentEvents> unsent_events(std::string_view status);

/// Returns true if the status document shows that a reset of the state could not keep users, rules and bans.
bool waits_with_damaged_store(std::string_view status);

}  // namespace ph::host
