// MqttTarget: publishes events to the MQTT subscribers of this node: `to = [{ mqtt = "events/{category}" }]`. A message
// keeps its payload, QoS, retain flag, properties and remaining expiry; a line becomes a QoS 1 message. The cursor
// moves when the messages are in the queues of the sessions. Each message has its position in the source's stream.
// Durable sessions store it until the commit that moves the cursor, so that no message is delivered twice after a
// crash. Other sessions get messages at least once, and those of links with QoS 0 at most once (published_mark.h).
//
// Back-pressure: at most kSliceMessages are in flight to the broker, and the next ones follow when all of them are
// confirmed. The broker confirms later while the queue of a subscriber that keeps reading is over half full
// (port::MessageSink). Published messages are also offered to this node's routes with topics (Tap::pass_on), and the
// cursor waits for these. Expired messages are reported to the source as dropped, invalid ones as rejected; they do not
// stop the route.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "base/elapsed_clock.h"
#include "codec/event/block.h"
#include "core/envelope/envelope.h"
#include "port/event_source.h"
#include "port/loop.h"
#include "port/message_sink.h"
#include "port/peers.h"
#include "port/retained_state.h"
#include "service/events/lazy_answer.h"
#include "service/events/message_age.h"
#include "service/events/output.h"
#include "service/events/published_mark.h"
#include "service/events/pump.h"
#include "service/events/remote_wills.h"
#include "service/events/tap.h"

namespace ph::relay {

/// Replaces {topic}, {category} and {origin}, the site where the event entered. The {topic} of a line is its category.
/// Replaces wildcards and NUL in the values by '_', because topic names cannot contain them.
std::string fill_topic(std::string_view topic_template, std::string_view topic, std::string_view category,
                       std::string_view origin = {});
/// Replaces {site} and {node} of this node.
std::string fill_node(std::string topic_template, std::string_view site, std::string_view node);

/// Returns why the event cannot be published under the topic; empty if it can. A peer may have sent anything.
std::string_view publish_fault(const event::Block& block, std::string_view topic);
inline constexpr std::string_view kReservedTopic = "mqtt.reserved_topic";
/// After the broker or a route has refused a message of an MqttTarget.
inline constexpr Duration kPublishRetry = std::chrono::seconds(1);

class MqttTarget final : public Output {
 public:
  static constexpr size_t kSliceMessages = 256;

  /// `tap` is null if no route of the node has topics. `site` is the site of this node, for events that have passed no
  /// other one. With `envelope`, each message has the envelope of its event as payload.
  MqttTarget(std::string topic_template, port::EventSource& source, port::MessageSink& sink, port::Loop& loop,
             Tap* tap = nullptr, std::string site = {}, std::optional<envelope::Here> envelope = {},
             const port::Peers* cluster = nullptr);
  ~MqttTarget() override;
  void start() override;
  /// Takes no more events. Those that it has are published until stop(): see drained().
  void finish() override;
  bool drained() const override { return !batch_ && !upcoming_ && !settling(); }
  /// Publishes nothing more. Subscribers without a durable session get the messages of an unfinished batch again.
  void stop() override;
  /// Returns true while a cursor is committed.
  bool settling() const override { return cursor_.settling > 0 || cursor_.unsettled; }

  /// What the broker must know of a block to keep it from gateways: the members of port::Message with these names.
  struct Sender {
    uint64_t gateway = 0;
    std::string ungranted_sender{};
    bool keeps_command = false;
  };
  /// Is asked once for each block, with the topic that it gets. `out` has the default values, which suit a source that
  /// has no events of links.
  std::function<void(const event::Block&, std::string_view topic, Sender& out)> sender_of = [](const auto&, auto,
                                                                                               auto&) {};
  const ElapsedClock* clock = nullptr;  // of the node; null: the age of a message follows from the wall clock

  /// The target's part in the comparison of retained values (docs/retained_state.md).
  struct Retained {
    port::RetainedState* state = nullptr;  // null: values that enter here get no stamp
    std::function<void(const event::Block& summary, link::RetainedPath path)> answer = [](const auto&, auto) {};
    std::function<void(Age)> published_value = [](Age) {};
    bool of_bridge = false;  // the values remember their origin, although they have crossed no link
    RemoteWills* wills = nullptr;
    std::function<void(const link::RetainedRequest&)> ask_for_wills = [](const auto&) {};
  };
  Retained retained;
  std::unique_ptr<PublishedMark> published;  // null: the source has no events of links
  commit::Committer* committer = nullptr;    // of the node; null: each batch commits its own cursor
  /// Returns the name of this target in RemoteWills.
  uint64_t id() const;
  /// Sets the {sender} of the events that have entered at this node.
  void set_node_name(std::string name) { here_.node = std::move(name); }
  /// Returns the topic under which the block is published.
  std::string topic_of(const event::Block& block) const;

 private:
  /// The block of batch_ that is being published. The next block reuses its memory.
  struct Piece {
    uint64_t first = 0;
    uint64_t last = 0;
    event::Block block;
    std::string topic;
    Sender sender;
    bool open = false;     // false: it is in a slice, or left out
    size_t offset = 0;     // lines: offset of the next one
    bool offered = false;  // this and the next as in port::Message::Offer
    bool second_hand = false;
    bool returned = false;  // as in event::OfferedValue
    /// Of the latest retained message, with the fields of its block from which it was made.
    struct Provenance {
      event::Block of;
      std::shared_ptr<const std::string> encoded;
    } provenance;
    /// Returns the position of the next line. Lines of a file have separate positions; others share the position of
    /// their block.
    std::pair<uint64_t, uint64_t> place() const {
      const bool own = last - first >= block.id.last - block.id.first;
      return own ? std::pair(first + (event::position_at(block, offset) - block.id.first), uint64_t{0})
                 : std::pair(first, uint64_t{offset});
    }
  };

  /// A step of the cursor.
  struct Progress {
    StreamId stream;
    uint64_t upto = 0;
    uint64_t events = 0;
  };

  void pump();
  bool read_piece();
  bool unpack(const Slice& encoded);
  void next_slice();
  bool unpack_state();
  void ask_sender();
  void write_topic(const event::Block& block, std::string& out) const;
  void send_slice();
  void take_wills(const event::Block& block);
  bool needs_mark(const Piece& piece) const;
  void take_message(Piece& piece);
  void take_lines(Piece& piece);
  void describe_retained(Piece& piece, port::Message& message) const;
  void pass_on(const Piece& piece, event::EventId id, const Slice& payload);
  void pass_on_slice();
  void passed_on();
  void wait_and(port::Task then);
  void publish_batch();
  void settle(Progress progress, port::Task then);
  void settle_published();
  void publish_slice();
  bool follows_shared_sync() const;
  bool has_more();
  void ask_answer();
  void follow_sync();
  void answered(const std::vector<size_t>& refused);
  void batch_published();

  std::string template_;
  port::EventSource& source_;
  port::MessageSink& sink_;
  port::Loop& loop_;
  Tap* tap_;
  envelope::Here here_;  // without the id
  std::optional<envelope::Here> envelope_;
  const port::Peers* cluster_;  // null: the node is in none
  std::optional<port::Batch> batch_;
  std::optional<port::Batch> upcoming_;  // taken from the source, and not begun
  /// The progress within batch_.
  struct Reading {
    size_t offset = 0;  // of the next entry in `packed`
    uint64_t position = 0;
    enum class Mark : uint8_t { not_needed, due, moved };
    Mark mark = Mark::not_needed;  // of `published`
  };
  Reading reading_;
  Piece piece_;
  /// The messages that the broker is accepting. Their strings keep their memory for the next slice.
  class Sending {
   public:
    std::span<port::Message> messages() { return {all_.data(), size_}; }
    size_t size() const { return size_; }
    /// Returns a further message, with default values.
    port::Message& add();
    /// Keeps the messages with these ascending indexes.
    void keep_only(std::span<const size_t> indexes);

    Instant aged_at{};                                               // the time at which the messages had their `age`
    std::shared_ptr<LazyAnswer<port::MessageSink::Refused>> answer;  // null once it is asked for

   private:
    std::vector<port::Message> all_;
    size_t size_ = 0;
  };
  Sending slice_;
  struct PassedOn {
    event::Block block;
    std::string topic;
  };
  /// The messages for the node's routes, before the slice is published.
  struct Passing {
    std::vector<PassedOn> waiting;
    size_t outstanding = 0;
  };
  Passing passing_;
  /// The commits of the source's cursor.
  struct Cursor {
    StreamId begun;       // the stream whose first position here is on disk, so that it has the same name after a crash
    size_t settling = 0;  // commits in progress
    std::optional<Progress> unsettled;  // of published batches whose commit has not begun
    bool awaits_sync = false;           // in follow_sync()
  };
  Cursor cursor_;
  std::unique_ptr<port::Timer> retry_;
  Pump pump_{loop_, [this] { pump(); }};
  enum class Phase : uint8_t { running, finishing, stopped };
  Phase phase_ = Phase::running;
  const std::shared_ptr<void> alive_ = std::make_shared<bool>();
};

}  // namespace ph::relay
