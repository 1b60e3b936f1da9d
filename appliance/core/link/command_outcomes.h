// The outcomes of commands (docs/commands.md): the mark by which a gateway recognizes a command in its broker,
// the queue in which outcomes wait for the link, and the message that applications get. Pure.
#pragma once

#include <deque>
#include <functional>
#include <memory>
#include <string>
#include <utility>

#include "base/watchers.h"
#include "core/link/command_messages.h"

namespace ph::link {

inline constexpr size_t kOutcomeFieldMax = 4096;  // of topic and correlation data; a gateway reports no longer ones
inline constexpr size_t kOutcomeTextMax = 256;    // of client id and reason
inline constexpr size_t kOutcomeBatchMax = 16UL * 1024;

/// Stays with a command in the broker of its gateway, also on disk. So the gateway needs no table of open commands.
struct CommandMark {
  uint64_t gateway = 0;   // fnv1a() of the name under which the node has got the command
  uint64_t upstream = 0;  // fnv1a() of its name
  uint64_t id = 0;        // CommandHead::id
  uint64_t serial = 0;    // random; it also distinguishes commands with QoS 0
  std::string topic;      // in the datacenter; empty: no outcome is reported
  bool restored = false;  // the gateway has read the command from its disk again, so a device may have got it before
  PH_FIELDS(gateway, upstream, id, serial, topic, peer::kMayEnd, restored)
};

/// Returns the Correlation Data in a block of MQTT properties; empty if it has none.
ByteView correlation_of(ByteView properties);
/// Returns true if a gateway may report this outcome.
bool is_valid_report(const CommandOutcome& outcome);
/// Returns true if the batch has outcomes, and is no larger than those of an OutcomeQueue.
bool is_valid_batch(const ChannelOutcomes& batch);

/// These three are the MQTT message of an outcome.
std::string outcome_topic(ByteView gateway, ByteView command_topic);
std::string outcome_payload(ByteView gateway, const CommandOutcome& outcome);
std::string outcome_properties(const CommandOutcome& outcome);

/// The outcomes of one upstream that the datacenter has not acknowledged. One batch is in flight at a time.
class OutcomeQueue {
 public:
  static constexpr size_t kBytesMax = 4UL << 20;  // further outcomes are lost
  static constexpr size_t kRetainedKept = 4096;

  void add(CommandOutcome outcome);
  /// Does the same for a retained command, unless it repeats a recent outcome. A device gets such a command again with
  /// each SUBSCRIBE, which must not cost traffic on the link each time. `serial`: of its CommandMark.
  void add_once(CommandOutcome outcome, uint64_t serial);
  /// Runs `added` after each new outcome, until the result is destroyed.
  [[nodiscard]] std::shared_ptr<void> watch(std::function<void()> added) { return watchers_.add(std::move(added)); }

  /// Returns the oldest outcomes; none while a batch is in flight.
  ChannelOutcomes next_batch();
  /// Removes the batch in flight.
  void acknowledge();
  /// The channel has ended, so the batch in flight is sent again.
  void rewind() { in_flight_ = 0; }
  uint64_t lost() const { return lost_; }

 private:
  std::deque<CommandOutcome> waiting_;
  size_t bytes_ = 0;
  size_t in_flight_ = 0;
  uint64_t lost_ = 0;
  std::deque<uint64_t> retained_;  // hashes of the latest outcomes of add_once()
  Watchers<> watchers_;
};

}  // namespace ph::link
