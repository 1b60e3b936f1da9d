// PublisherPace: finds out whether a publisher waits for its PUBACKs. If it does not, they may wait for a shared sync
// (store/docs/commits.md). Pure; one for each connection whose messages wait for the disk.
//
// MQTT does not tell how many messages a client sends without an answer, so only its timing can show that. An error in
// one direction costs flash wear. In the other, it would cut a client from thousands of messages a second to ten. So a
// publisher that might be waiting is answered at once, until it shows that it is not, or that it has time to spare
// (publisher_schedule.h).
//
// A round consists of the messages between two acknowledgements.
#pragma once

#include <cstdint>
#include <optional>

#include "base/time.h"
#include "core/session/publisher_schedule.h"

namespace ph::session {

class PublisherPace {
 public:
  /// Most short connections send a message and wait. Longer ones show their window in this time without a stall.
  static constexpr Duration kFirstSecond = std::chrono::seconds(1);
  /// A client that is silent for longer after a PUBACK has not been waiting for it.
  static constexpr Duration kReactionMax = std::chrono::milliseconds(50);
  static constexpr Duration kRememberFor = std::chrono::seconds(10);
  static constexpr Duration kProbeEvery = std::chrono::seconds(2);

  explicit PublisherPace(Instant now) : hurried_until_(now + kFirstSecond) {}

  /// Returns how long the acknowledgement of this message may wait without holding up its publisher. Duration::max():
  /// the publisher sets no limit.
  Duration on_message(Instant now);
  void on_acknowledged(Instant now);

 private:
  struct Round {
    uint32_t messages = 0;
    Instant first{};
    Instant last{};
    uint32_t unanswered = 0;  // when its first acknowledgement came; 0: none has come
    Instant answered{};
    Duration probe{};  // the intended delay of its answer; zero: it is no probe
    Duration spacing() const { return (last - first) / (messages - 1); }
  };

  void end_round(Instant now);
  std::optional<bool> has_stopped(const Round& round, Instant now) const;

  Instant hurried_until_;
  uint32_t unanswered_ = 0;
  Round round_;
  Duration reaction_{};  // from the acknowledgement that ended the previous round to the next message
  uint8_t stops_ = 0;    // successive rounds at whose end the publisher seemed to wait
  int64_t probed_period_ = 0;
  PublisherSchedule schedule_;
  /// The publisher has stopped at so many unanswered messages.
  struct Window {
    uint32_t messages = 0;
    Instant until{};
  } window_;
  /// The publisher has sent at this spacing, whenever the answers came.
  struct OwnPace {
    Duration spacing{};
    Instant until{};
  } own_pace_;
};

}  // namespace ph::session
