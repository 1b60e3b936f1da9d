// Evictor: the actions on the broker of one node that an evacuation or a rebalance needs. The event plane's loop.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

namespace ph::port {

class Evictor {
 public:
  /// Numbers of one moment in the recent past.
  struct Census {
    bool ready = false;          // the numbers are complete
    bool has_listeners = false;  // false for a witness
    uint64_t connected = 0;
    uint64_t offline = 0;
    bool spools_empty = false;  // the other nodes have stored all sessions and messages for them
  };

  virtual ~Evictor() = default;
  virtual Census census() const = 0;
  /// Refuses each CONNECT with this Server Reference, which may be empty. nullopt: accepts clients again.
  virtual void redirect(const std::optional<std::string>& server_reference) = 0;
  /// Closes up to `count` connections with the Server Reference of redirect().
  virtual void close_connections(uint64_t count) = 0;
  /// Moves up to `count` offline sessions to these nodes.
  virtual void move_sessions(uint64_t count, const std::vector<std::string>& nodes) = 0;
};

}  // namespace ph::port
