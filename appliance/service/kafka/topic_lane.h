// TopicLane: the events for one Kafka topic, in their order. It decides which ones are sent next, and which ones become
// dead letters. Pure.
//
// - After a failure, the lane sends nothing until all of its records have a report. It then continues with the oldest.
// - Kafka refuses whole batches. The lane then sends rounds, and waits for the reports of each. A refused round is
// halved
//   until one event is refused alone, which becomes a dead letter. Each stored round doubles the size again.
// - After kRefusalsMax dead letters in a row, the reason may be a setting of the topic, and the events are kept. The
//   lane tries the oldest and the newest event in turns. A stored event proves that the older ones are at fault.
// - If a topic takes no event for kPatience while other topics do, the lane gives up: its events become dead letters,
//   because they would stop the other topics of their spool.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <string>
#include <vector>

#include "base/time.h"
#include "port/kafka.h"

namespace ph::relay {

class TopicLane;
struct KafkaBatch;

/// An event until Kafka has stored it, or it is a dead letter.
struct KafkaEvent {
  KafkaBatch* batch = nullptr;
  TopicLane* lane = nullptr;
  uint64_t number = 0;  // order in the lane
  uint32_t block = 0;   // index in the batch
  uint32_t offset = 0;  // in the payload of the block
  uint32_t size = 0;    // of a line with its newline
  bool in_flight = false;
  bool counted = false;  // as a possible duplicate
};

class TopicLane {
 public:
  static constexpr size_t kRoundMax = 4096;
  static constexpr uint64_t kRefusalsMax = 20;
  static constexpr Duration kPatience = 1min;
  static constexpr Duration kUnprovenInterval = 1s;

  explicit TopicLane(std::string topic) : topic_(std::move(topic)) {}

  void add(KafkaEvent& event);
  /// Returns the number of events that may be taken now. `in_rounds`: the producer continues after a refusal.
  size_t room(Instant now, bool in_rounds) const;
  /// Returns the next event, which stays in the lane.
  KafkaEvent& next() const { return probes_newest_ ? *waiting_.back() : *waiting_.front(); }
  /// Removes next(), which is in flight from now on.
  void take(Instant now);
  /// Removes next(), which is never sent.
  void discard();
  /// Ends the flight of an event.
  void reported(KafkaEvent& event, const port::KafkaReport& report, Instant now);
  /// Decides about the failed events once none is in flight. Returns those that become dead letters, for reason().
  /// `stored_at`: the last time at which any topic has stored an event.
  std::vector<KafkaEvent*> resolve(Instant now, std::optional<Instant> stored_at);

  const std::string& topic() const { return topic_; }
  std::string_view reason() const { return reason_; }  // of the last failure
  size_t in_flight() const { return in_flight_; }
  bool has_waiting() const { return !waiting_.empty(); }
  bool idle() const { return waiting_.empty() && failed_.empty() && in_flight_ == 0; }
  Instant not_before() const { return not_before_; }
  /// Returns true if the events wait because their topic takes none.
  bool refuses() const { return failures_ > 0 && !idle() && !given_up_; }
  /// Returns true if no record in flight has had a report for `timeout`.
  bool stalled(Instant now, Duration timeout) const { return in_flight_ > 0 && now - progress_at_ >= timeout; }

 private:
  void put_back();
  void back_off(Instant now, Duration most);

  const std::string topic_;
  std::deque<KafkaEvent*> waiting_;   // by number
  std::vector<KafkaEvent*> failed_;   // since the last resolve()
  std::vector<KafkaEvent*> refused_;  // those of them with this outcome
  bool no_topic_ = false;             // an outcome of them
  size_t in_flight_ = 0;
  size_t round_ = kRoundMax;
  uint64_t last_number_ = 0;
  uint64_t proven_below_ = 0;  // number of the newest stored event
  uint64_t dead_in_row_ = 0;
  unsigned failures_ = 0;  // rounds that the lane has kept since the last stored event
  bool probes_newest_ = false;
  bool given_up_ = false;
  bool stored_ = false;  // since the last resolve()
  Instant failing_since_{};
  Instant not_before_{};
  Instant progress_at_{};
  std::string_view reason_;
};

}  // namespace ph::relay
