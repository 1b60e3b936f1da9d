// MemberClock: compares the clock of a gateway or relay with that of its manager. When TLS refuses a certificate for
// its dates, it fetches a signed time, so a wrong clock needs no visit and no unchecked link. Event plane's loop.
#pragma once

#include <functional>
#include <optional>

#include "port/crypto.h"
#include "service/fleet/member_host.h"

namespace ph::fleet {

class MemberClock {
 public:
  /// `corrected` runs when TLS has got another time.
  MemberClock(MemberHost& host, port::Loop& loop, const port::Crypto& crypto, std::function<void()> corrected)
      : host_(host), loop_(loop), crypto_(crypto), corrected_(std::move(corrected)) {}

  /// Call it once a second.
  void tick();
  /// Notes the time in an answer of the manager. It has no signature, so it is only shown.
  void heard(uint64_t unix_ms);
  /// Returns the offset as clock_offset() does; nullopt while the manager's time is unknown.
  std::optional<std::chrono::seconds> offset() const;

 private:
  void take(uint64_t unix_ms);
  void pause(int polls_max);

  MemberHost& host_;
  port::Loop& loop_;
  const port::Crypto& crypto_;
  const std::function<void()> corrected_;
  uint64_t heard_ = 0;
  Instant heard_at_{};
  uint64_t refusals_ = 0;  // of TLS, at the last proof
  unsigned attempts_ = 0;
  Instant due_{};
};

}  // namespace ph::fleet
