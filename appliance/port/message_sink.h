// The two interfaces between broker and event plane. MessageTap turns MQTT messages into events, MessageSink publishes
// events as MQTT messages.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/ids.h"
#include "base/result.h"
#include "base/retained_stamp.h"
#include "base/time.h"
#include "port/keyed_store.h"
#include "port/loop.h"

namespace ph::port {

/// An MQTT application message between broker and event plane.
struct Message {
  std::string topic;
  Slice payload;
  uint8_t qos = 0;
  bool retain = false;
  uint64_t expiry_seconds_plus_one = 0;  // 0: none
  std::string properties;  // encoded MQTT 5 properties without length, topic alias, subscription id and expiry
  // To a sink: position of the message in its source stream, the same after a restart. 0: not remembered.
  StreamId stream{};
  uint64_t position = 0;
  uint64_t part = 0;
  uint64_t identity = 0;  // to a sink: hash of the event's identity, the same on each node that has the event; 0: none
  uint64_t gateway = 0;   // to a sink: fnv1a() of the name of the event's origin, which gets no echo; 0: unknown
  // To a sink: in the first two minutes after a start, it is kept until its topic has a subscriber.
  bool awaits_subscriber = false;
  // To a sink: the node that has sent the message up a link without a grant to send it as a command. Clients get the
  // message, and gateways do not. Empty: it may become a command.
  std::string ungranted_sender{};
  bool from_link = false;  // to a sink: it has crossed a link, as an event or as a command
  // The time since its PUBLISH, from which its expiry counts. Unless it is exact, the message may be older.
  Duration age{};
  bool age_exact = true;
  // To a sink: the expiry can be the lifetime of a command, which must not run late (session::Lifetime). Subscribers
  // do not see a default.
  enum class Expiry : uint8_t { of_message, of_command, default_of_command };
  Expiry expiry_kind = Expiry::of_message;
  RetainedStamp stamp{};  // of a retained message
  // Of a retained message that has come over a route's link: event::encode_provenance(). Null: it has entered here.
  std::shared_ptr<const std::string> provenance{};
  uint32_t path = 0;  // to a sink: link::RetainedPath of a retained message from a link
  // To a sink: a comparison has found this retained value. It is published only if it replaces the present one.
  // `second_hand`: it was not published at the node that offers it.
  enum class Offer : uint8_t { none, first_hand, second_hand };
  Offer offer = Offer::none;
  std::string command{};       // to a sink: the encoded link::CommandMark of a command; empty: it has none
  bool keeps_command = false;  // to a sink: it is not retained in the place of a message that may become a command
};

/// The tap's state of a client's connection. Only the tap's loop changes it.
struct Publisher {
  std::string source{};  // its user and client id, by event::encode_source()
  // MQTT 3 cannot repeat one message. After a refusal, further ones with QoS 1 or 2 would overtake the refused one, so
  // the tap refuses them, too.
  bool repeats_all = false;
  bool refused = false;
  std::weak_ptr<void> latest_far{};  // its latest message that waits for the end of its path
};

/// Messages on their way to the tap: one buffer, and a row for each.
class MessageRun {
 public:
  /// Store entries that are committed atomically with a message, such as the packet id of one with QoS 2.
  struct Entries {
    WriteBatch batch{};
    std::string far_key{};  // for the state that ack = "far" waits for; empty: none
  };
  /// Its members have the meaning of those of Message.
  struct Row {
    uint8_t qos = 0;
    bool retain = false;
    bool age_exact = true;
    bool awaits_readable = false;  // subscribers here get it after Progress::readable
    uint64_t expiry_seconds_plus_one = 0;
    Duration age{};
    RetainedStamp stamp{};
    Duration sync_wait{};                    // so long may the result wait for a sync that other messages share
    std::shared_ptr<Publisher> publisher{};  // null: it is not of a client
    std::shared_ptr<Entries> entries{};      // may be null
  };
  struct Texts {
    ByteView topic{};
    ByteView properties{};
    ByteView payload{};
    size_t size() const { return topic.size() + properties.size() + payload.size(); }
  };

  static Row row_of(const Message& message);

  void add(Row row, const Texts& texts);
  /// Expects as many messages as `earlier` has.
  void reserve_like(const MessageRun& earlier);
  size_t size() const { return rows_.size(); }
  size_t bytes() const { return bytes_ ? bytes_->size() : 0; }
  const Row& row(size_t i) const { return rows_[i].row; }
  Texts texts(size_t i) const;
  /// Call it after the last add().
  Slice payload(size_t i) const { return {bytes_, texts(i).payload}; }

 private:
  struct Placed {
    Row row;
    size_t offset;
    uint32_t topic;  // sizes
    uint32_t properties;
    uint32_t payload;
  };
  std::shared_ptr<std::string> bytes_;
  std::vector<Placed> rows_;
};

constexpr Message::Offer offer_of(bool offered, bool second_hand) {
  if (!offered) return Message::Offer::none;
  return second_hand ? Message::Offer::second_hand : Message::Offer::first_hand;
}

/// The Message::ungranted_sender of a message that nobody has tried to send as a command. No name has a space.
inline constexpr std::string_view kNoSender = "no sender";

namespace errors {
/// Error of a tap for messages that do not fit into the event plane at any time.
inline constexpr ErrorCode never_taken{"relay.message_too_large"};
}  // namespace errors

/// The event plane implements it, the workers of the broker call it.
class MessageTap {
 public:
  virtual ~MessageTap() = default;
  /// Returns true if a route matches this topic. Cheap and callable from each worker, because it uses an immutable
  /// snapshot.
  virtual bool matches(std::string_view topic) const = 0;
  /// Reports on consecutive messages of a run, on the event plane's loop; the caller posts to its own.
  struct Progress {
    /// Runs once for each message: when it is as durable as its routes require (`local`: group commit; `far`: end of
    /// the path). After an error (spool full, disk error) no part of it is stored: send no PUBACK, or reason code 0x97
    /// to a version 5 client.
    std::move_only_function<void(size_t first, size_t count, const Result<>&)> done;
    /// May precede `done`, if that has to wait for a shared sync. Targets then have the messages, and only a failing
    /// disk can still refuse them. Needed if a row `awaits_readable`.
    std::move_only_function<void(size_t first, size_t count)> readable{};
  };
  /// Stores each message for every matching route.
  virtual void take_run(MessageRun run, Progress progress) = 0;
  /// Does that for one message of the broker itself, and commits `with` atomically with it.
  void take(const Message& message, WriteBatch with, std::move_only_function<void(Result<>)> done);
  /// After a restart: continues to wait for the state under a far_key. `done` runs on the event plane's loop when the
  /// message has arrived, or if that state no longer exists.
  virtual void resume_far(std::string waits_for, Task done) {
    (void)waits_for;
    done();
  }
};

class CommandSource;

/// The broker implements it, the event plane calls it on its loop.
class MessageSink {
 public:
  virtual ~MessageSink() = default;
  /// Publishes to local subscribers. `done` runs on the event plane's loop when the message is in the queues of the
  /// sessions. While the queue of a connected client that keeps reading is over half full, the message waits. Queues of
  /// offline and stalled clients do not delay it; their limits apply. A source with few outstanding messages therefore
  /// cannot overflow the queue of a client that keeps reading.
  /// The event plane keeps the hop list: a message from a sink becomes an event again only if a route leads to a site
  /// that is not on the list.
  virtual void publish(Message message, std::move_only_function<void(Result<>)> done) = 0;
  /// Does the same for one or more messages, with one answer for all: the ascending indexes of the refused ones. A sink
  /// on another thread overrides it, so that the messages cross threads together. `done` may run on that thread, so
  /// that the caller can decide whether the answer is worth a wake-up.
  using Refused = std::vector<size_t>;
  virtual void publish_all(std::span<const Message> messages, std::move_only_function<void(Refused)> done);
  /// Returns the sessions of gateways (commands.h); null: the sink has none.
  virtual CommandSource* commands() { return nullptr; }
  /// Returns true if durable sessions store the stream and position of received messages, so that a message that is
  /// published again after a restart is not delivered twice. settle() then advances the cursor.
  virtual bool remembers() const { return false; }
  /// All messages of the stream below `upto` are acknowledged. Commits `cursor` and deletes the stored positions in one
  /// batch, then runs `done` on the event plane's loop. Without `synced`, that may be a second before the sync.
  virtual void settle(StreamId stream, uint64_t upto, WriteBatch cursor, Task done, bool /*synced*/) {
    (void)stream, (void)upto, (void)cursor, (void)done;
  }
};

}  // namespace ph::port
