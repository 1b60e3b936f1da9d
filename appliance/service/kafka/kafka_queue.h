// KafkaQueue: the events of one source for a KafkaUpstream. It keeps each batch until all of its events are stored or
// rejected, and moves the cursor of a stream over the finished batches in their order. Event plane's loop.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "codec/event/block.h"
#include "port/event_source.h"
#include "service/kafka/sent_marks.h"
#include "service/kafka/topic_lane.h"

namespace ph::relay {

class KafkaQueue;

struct KafkaBatch {
  struct Part {
    uint64_t first = 0;
    uint64_t last = 0;
    Slice encoded;
    event::Block block;
  };
  KafkaQueue* queue = nullptr;
  StreamId stream;
  uint64_t first = 0;
  uint64_t last = 0;
  std::vector<Part> parts;  // without gaps
  std::vector<KafkaEvent> events;
  size_t unfinished = 0;
  uint64_t stored = 0;
  size_t bytes = 0;
};

class KafkaQueue {
 public:
  static constexpr size_t kPullBytes = 256UL * 1024;
  static constexpr size_t kEventCost = 128;  // memory of an event in the producer, besides its bytes
  static constexpr size_t kBatchesMax = 16'384;

  KafkaQueue(port::EventSource& source, SentMarks& marks) : source_(source), marks_(marks) {}
  ~KafkaQueue();
  KafkaQueue(const KafkaQueue&) = delete;
  KafkaQueue& operator=(const KafkaQueue&) = delete;

  /// `ready` runs when pull() may have events again.
  void start(std::function<void()> ready);
  /// Returns the next batch of the source; null if it has none. Pass the batch to keep() or to give_back().
  std::unique_ptr<KafkaBatch> pull();
  /// Returns false if the source cannot take the batch back. Otherwise the stream waits for resume_streams().
  bool give_back(const KafkaBatch& batch, const std::string& topic);
  void resume_streams(const std::function<bool(const std::string& topic)>& waits);
  /// Keeps the batch. `wait` returns the callback of a write that must be durable before an event of it is sent.
  KafkaBatch& keep(std::unique_ptr<KafkaBatch> batch, const std::function<port::Task()>& wait);

  void stored(const KafkaEvent& event);
  /// Makes dead letters of consecutive events of one batch.
  void reject(std::span<KafkaEvent* const> events, const std::string& reason);
  /// Moves the cursors, and frees the finished batches. No lane may refer to a finished event.
  void settle();

  port::EventSource& source() const { return source_; }
  /// If a topic waits, its events may fill the window and exceed it by one batch. Other topics then get a second
  /// window.
  bool has_room(size_t window, bool topic_waits) const {
    return has_more_ && batches_ < kBatchesMax &&
           bytes_ + events_ * kEventCost < (topic_waits ? 2 * window + largest_ : window);
  }
  bool empty() const { return batches_ == 0; }
  uint64_t bytes() const { return bytes_; }
  uint64_t events() const { return events_; }  // of unfinished batches
  std::vector<KafkaEvent*> in_flight() const;

 private:
  struct Stream {
    std::deque<std::unique_ptr<KafkaBatch>> batches;
    bool used = false;  // will_use() was called
  };
  void finish(KafkaBatch& batch, size_t events);
  void persist();

  port::EventSource& source_;
  SentMarks& marks_;
  std::map<StreamId, Stream> streams_;
  std::map<StreamId, std::string> given_back_;  // with the topic for which they wait
  std::vector<KafkaBatch*> finished_;
  std::map<StreamId, uint64_t> advanced_;  // cursors that persist() has not begun to write
  size_t batches_ = 0;
  uint64_t bytes_ = 0;
  uint64_t events_ = 0;
  uint64_t largest_ = 0;  // memory of the largest batch so far
  bool has_more_ = true;
  bool persisting_ = false;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace ph::relay
