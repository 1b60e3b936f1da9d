// The answer of a server to a request, in the terms that all protocols share. lane.h draws the consequences.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/time.h"

namespace ph::post {

enum class Outcome : uint8_t {
  accepted,
  too_large,   // the request is divided
  refused,     // because of an unknown event: the request is divided until that event is found
  rejected,    // likewise, but the server may have the other events: all become dead letters
  invalid,     // the events can never be sent: they become dead letters
  busy,        // the same request is sent again, and later events wait for it
  throttled,   // likewise, but a smaller request may succeed
  unanswered,  // likewise, but an event may be the reason
  denied,      // the destination is missing or forbidden
  failed,      // the reason may be the server or one of the events
};

/// An event whose outcome differs from that of its request.
struct EventFault {
  uint64_t place = 0;  // in the request
  Outcome outcome = Outcome::failed;
  std::string reason;
};

struct Answer {
  Outcome outcome = Outcome::accepted;
  std::string reason;  // "HTTP 429 Too Many Requests: ..."
  std::optional<Duration> retry_after;
  std::vector<EventFault> faults;  // ascending. Unless the request is accepted, each is accepted or invalid
  uint64_t duplicates = 0;         // events that the server had already
  uint64_t discarded = 0;          // OTLP: events of an accepted request that the server has rejected, for `reason`
  uint64_t uncertain = 0;          // events that the server may have, although they are sent again
};

/// If a server refuses more events without accepting one, the reason may be the configuration: they are kept.
inline constexpr size_t kRefusalsMax = 20;

}  // namespace ph::post
