// PathMemory: chooses the address and the segment size of the next connection to a name, from the way in which earlier
// connections have ended. Only delivery proves a path, so a connection that merely opens counts for nothing. Pure.
//
//   a connection ends                               the next one
//   without a delivery                              prefers the other addresses of the name
//   in silence, which began in its first minute     has the next segment size: the system's, 1,200 or 536 bytes
//   otherwise                                       is the same, but new
//
// A path that drops large packets without ICMP passes the handshake and small messages, and then falls silent. TCP
// cannot lower the segment size of an open connection, so a new one announces less, which limits both directions.
// A NAT that has forgotten an old connection is silent too, but only once. A size that is too large fails again as soon
// as the events are repeated. That is why only a young connection counts.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/time.h"

namespace ph {

class PathMemory {
 public:
  static constexpr Duration kRemembered = 6h;  // then the first address and the system's size get another chance
  static constexpr Duration kYoung = 1min;
  static constexpr Duration kSilenceMin = 900ms;  // below the shortest request timeout
  static constexpr Duration kDelayMax = 8s;
  static constexpr size_t kFailuresMax = 64;  // addresses; the oldest failure is forgotten

  struct Choice {
    std::string address;
    size_t index = 0;          // in the argument of choose()
    uint16_t segment_max = 0;  // 0: the system's
    /// Head start of the addresses before this one. Without it, a near address that fails would always win the race
    /// against a far one that works.
    Duration delay{};
  };
  struct End {
    bool delivered = false;
    Duration age{};      // when the peer was last heard
    Duration silence{};  // since then, if an answer was due
  };

  /// Returns the addresses in the order in which to try them. Those without a failure keep their order.
  std::vector<Choice> choose(const std::vector<std::string>& addresses, Instant now);
  /// Reports whether any address has accepted a connection. If none has, an outage explains the last silence.
  void dialed(bool connected);
  void delivered(const Choice& used) { failures_.erase(used.address); }
  void ended(const Choice& used, const End& end, Instant now);

 private:
  struct Failure {
    Instant at{};
    unsigned in_row = 0;
    std::optional<uint16_t> segment_max;
  };

  std::map<std::string, Failure> failures_;
  uint16_t segment_max_ = 0;
  std::optional<uint16_t> segment_before_;  // until the next connection is dialed
  Instant segment_changed_at_{};
};

/// One connection's use of a PathMemory. The network fills in the other members while it dials.
struct PathAttempt {
  std::shared_ptr<PathMemory> memory;
  PathMemory::Choice choice{};  // that has connected, or else was tried last
  size_t addresses = 0;         // of the name
  bool connected = false;       // with TCP
};

}  // namespace ph
