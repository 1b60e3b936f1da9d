// OutboxFeeder: turns the batches of an upstream's DeliveryQueues into runs of its bridge::Outbox, and reports their
// outcomes. It keeps the messages of denied topics out of the outbox. Event plane's loop; decisions: docs/README.md.
#pragma once

#include <deque>
#include <set>

#include "base/elapsed_clock.h"
#include "core/bridge/outbox.h"
#include "core/envelope/envelope.h"
#include "service/bridge/retained_copies.h"
#include "service/events/delivery_queue.h"

namespace ph::relay {

struct MessageOptions {
  std::string topic = "{topic}";  // template
  std::string strip;              // prefix to remove before
  std::string site;               // of this node
  std::optional<uint8_t> qos;     // nullopt: of each message, at least 1
  NodeId broker;                  // origin of the broker's own messages, which are not returned to it
  uint8_t qos_max = 2;
  std::optional<envelope::Here> envelope{};  // nullopt: payloads stay as they are
  const ElapsedClock* clock = nullptr;
  envelope::Here here{};
  std::shared_ptr<RetainedCopies> copies{};  // null: the route has no topics, or the node no broker
};

class OutboxFeeder final : public DeliveryTarget {
 public:
  OutboxFeeder(const std::string& upstream, size_t window_bytes, std::map<std::string, MessageOptions> routes,
               bridge::Outbox& outbox, port::Loop& on);

  void start(const std::vector<port::EventSource*>& sources);
  /// Call when the broker has accepted a connection.
  void connected();
  /// Adds a bounded amount of messages to the outbox. Returns the time of the next call.
  Instant feed();
  void apply(const bridge::RunEvent& event);
  /// Moves the cursors over the batches that are done.
  void advance();
  /// Call it when the outbox is saved. Returns the task to run when that record is on disk.
  port::Task saving();
  void stop();
  void add_status(UpstreamStatus& to, size_t server) const;

 private:
  struct Stream;
  /// The position of a message in its batch.
  struct Cursor {
    size_t entry = 0;
    size_t offset = 0;  // of a line in the payload
    uint64_t line = 0;
  };
  /// A batch, which has one stream.
  struct Work {
    Stream* stream;
    post::Batch* batch;
    Cursor next{};
    size_t in_runs = 0;           // messages
    bool awaits_record = false;   // the source's cursor could stop inside one of its runs
    std::set<size_t> reported{};  // entries that have an outcome as a whole
    size_t described = SIZE_MAX;  // the entry that has this topic and fault
    std::string topic{};
    std::string_view fault{};
  };
  enum class Fate : uint8_t { delivered, expired, invalid, refused, parked, denied };
  struct Item {
    uint64_t work = 0;
    Cursor at;
    post::Piece piece;
    bridge::Place place;
    Fate fate = Fate::delivered;
    std::string reason{};
  };
  struct Run {
    uint64_t number = 0;  // in the outbox
    uint8_t qos = 1;
    bool settled = false;
    bool probe = false;
    std::vector<Item> items;
  };
  struct Stream {
    StreamId id;
    DeliveryQueue* queue;
    const MessageOptions* options;
    bool usable = false;  // will_use() is durable
    std::string topic{};  // of a file, or of a parked queue after a denial; a spool has none
    bool is_copies = false;
    bool waits_whole = false;  // a spool that could not park a denied message; it has that topic until the hold ends
    std::deque<bridge::Outbox::Restored> restored{};  // runs whose messages are to come, in order
    std::deque<Run> runs{};                           // in the outbox
    Run open{};                                       // being filled
    std::vector<bridge::Message> messages{};          // of that run
  };
  /// A denied topic, with the batches that wait for it.
  struct Hold {
    std::string reason;
    std::set<uint64_t> waiting;
    unsigned failures = 0;
    Instant probe_at{};  // Instant::max(): a probe is on its way
  };

  // DeliveryTarget
  bool reachable() const override { return outbox_.has_room() && outbox_.bytes() < options_.window_bytes; }
  void cursor_stored(StreamId stream, uint64_t position) override { outbox_.progress().passed(stream, position); }
  void stream_closed(StreamId id) override;

  Stream& stream_of(StreamId id, DeliveryQueue& queue);
  bool pull(DeliveryQueue& queue);
  Instant probe();
  void read_ready();
  bool read(uint64_t number, bool probe);
  void read_message(uint64_t number, Work& work);
  void choose_run(Stream& stream, const bridge::Place& place, uint8_t qos);
  void abandon_before(Stream& stream, uint64_t position);
  void close_run(Stream& stream);
  void refused(Stream& stream, Run& run, size_t index, const std::string& reason);
  /// Returns true for the first denied message of the stream.
  bool deny(Stream& stream, Item& item, const std::string& topic);
  bool park(Item& item, const std::string& topic);
  void remember(const Stream& stream, const Run& run, size_t index);
  void note_retained(const Stream& stream, const Item& item, bool confirmed) const;
  void report(const Item& item);
  void settle(Stream& stream);
  void finish_if_done(uint64_t number);

  const DeliveryOptions options_;
  std::map<std::string, MessageOptions> routes_;
  bridge::Outbox& outbox_;
  port::WriteBatch obsolete_;         // stays empty: no bounds of batches are stored
  std::deque<DeliveryQueue> queues_;  // those of the routes, and then those of their RetainedCopies
  size_t route_queues_ = 0;
  Instant connected_at_{};
  size_t next_queue_ = 0;
  std::map<StreamId, Stream> streams_;
  std::map<uint64_t, Stream*> runs_;
  std::map<uint64_t, Work> works_;  // numbered in the order of their pulls
  uint64_t last_work_ = 0;
  std::set<uint64_t> ready_;                  // have unread messages, and are in no hold
  std::vector<uint64_t> unrecorded_;          // are done, and wait for the next record
  std::set<const Stream*> rewinding_;         // have a denied message, and wait for the answers to their other ones
  std::map<std::string, Hold> holds_;         // by topic
  std::map<std::string, uint64_t> returned_;  // events of the broker itself, by route
  const std::shared_ptr<void> token_ = std::make_shared<bool>();
};

}  // namespace ph::relay
