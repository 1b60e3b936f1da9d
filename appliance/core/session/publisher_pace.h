// PublisherPace: finds out whether a publisher waits for its PUBACKs. If it does not, they may wait for a shared sync
// (store/docs/commits.md). Pure; one for each connection whose messages wait for the disk.
//
// MQTT does not tell how many messages a client sends without an answer, so only its timing can show that. An error in
// one direction costs flash wear. In the other, it would cut a client from thousands of messages a second to ten. So a
// publisher that might be waiting is answered at once, until it shows that it is not, or that it has time to spare
// (publisher_schedule.h).
//
// A round consists of the messages between two acknowledgements. Its silence lasts from its last message to the answer,
// and its reaction from the answer to the next message. Two decisions follow; in each, the first matching row counts.
//
// 1. After a round: had the publisher stopped for the answer? (has_stopped)
//
//   round                                                   stop?    case
//   ------------------------------------------------------  -------  ------------------------------------------------
//   the reaction took kReactionMax or more                  no       a sensor that sends once a second
//   several messages; silence of kMuchLonger spacings       yes      a full window
//   several, within kBurstSpacingMax each; not a probe      unknown  a window of 2 on a quick disk; with "no", it can
//                                                                    fall to a tenth of its rate
//   several messages                                        no       it went on without an answer
//   one message, while older ones were unanswered           unknown
//   one message; no own pace is remembered                  yes      a window of 1, until a probe shows otherwise
//   one message; silence of kMuchLonger reactions, and of   yes      it has begun to wait
//     kMuchLonger own spacings or kReactionMax
//   one message                                             no       the answer came just before its next turn by
//                                                                    chance; with "yes", syncs can triple
//
// A "no" remembers the publisher's own pace for kRememberFor. A clear "yes" (kClearBurst messages, and twice the
// silence) remembers its window for as long. With a weaker test, random bursts pass for windows.
//
// 2. For a message: how long may its acknowledgement wait? (on_message)
//
//   message                                                 wait     case
//   ------------------------------------------------------  -------  ------------------------------------------------
//   in the kFirstSecond of its connection                   none     a script that connects, publishes and leaves
//   more than half of a remembered window is unanswered     none     without it, such a sender loses about 5 %
//   fewer than kStopsToBelieve stops in a row               any      one stop can be chance; believing it doubles the
//                                                                    syncs of publishers with random pauses
//   of a probe, in each kProbeEvery; with a known           probe    a device that does not wait sends meanwhile,
//     schedule, in each kRememberFor                                 and so gets a "no"
//   the first of a round, on its schedule                   spare    a device that waits, and then pauses
//   any other                                               none     a sender without a pause
//
// The single rule "wait for as long as the sender would have paused" does worse than these. A pause looks the same
// as a round trip or a sleep until an answer is late, and among publishers with random pauses, some always look as if
// they had waited. One such error makes the disk sync for all.
//
// To change a row, run publisher_pace_test.cc. Its table has the rate and the syncs of 84 kinds of publishers, and
// shows the price of these rules too: a publisher with a small window and pauses of its own can be slowed down.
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
