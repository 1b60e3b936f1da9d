// One application message on its way from a publisher to many sessions of a worker.
//
// A message is first a MessageView into the read buffer. It is copied once, when the first session has to store it
// (share()), and encoded once per protocol version for all receivers with equal packets (QoS 0, no subscription
// identifier). So a QoS 0 message to connected clients allocates no memory, and a payload exists once, however many
// sessions queue it.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>

#include "base/bytes.h"
#include "base/retained_stamp.h"
#include "base/time.h"
#include "codec/mqtt/packet.h"

namespace ph::session {

class MessageTaker;

/// Where packets leave: one client's connection, appended to during a turn and written once at its end.
class Output {
 public:
  virtual ~Output() = default;
  virtual void send(Slice bytes) = 0;
  virtual void send_copy(ByteView bytes) = 0;
  virtual size_t unsent_bytes() const = 0;
  /// Session::on_drained() is to be called once unsent_bytes() <= mark.
  virtual void notify_below(size_t mark) = 0;

  MessageTaker* taker = nullptr;  // null: messages leave as PUBLISH packets
};

/// Name of the user that a retained message is counted for; null: none.
using QuotaName = std::shared_ptr<const std::string>;

/// The meaning of a message's expiry.
enum class Lifetime : uint8_t {
  message,  // as in MQTT
  // Of a command that has come down a link. It must not run late: it is not sent again once it has expired, and it
  // expires in a downtime of unknown length.
  command,
  command_default,  // the same, but the publisher has set no expiry, so subscribers see none
};

/// Shape of a message with borrowed bytes. `properties` are encoded, as mqtt::forwarded() gives them.
struct MessageView {
  ByteView topic;
  ByteView payload;
  ByteView properties;
  uint8_t qos = 0;
  bool retain = false;
  std::optional<uint32_t> expiry;  // seconds from `received`
  Instant received{};
  const QuotaName* quota = nullptr;  // of a retained message
  Lifetime lifetime = Lifetime::message;
};

/// The name of an event, which is the same after a restart of the node that publishes it: a place in its source's
/// stream.
struct Origin {
  uint64_t stream = 0;  // 0: not an event
  uint64_t position = 0;
  uint64_t part = 0;      // of several messages at one position
  bool again = false;     // may have been published before a restart
  uint64_t identity = 0;  // port::Message::identity
  uint64_t gateway = 0;   // port::Message::gateway
};

/// The same with its own bytes. Immutable, and shared by all sessions that store it.
struct Message {
  std::string topic;
  Slice payload;
  std::string properties;
  uint8_t qos = 0;
  bool retain = false;
  std::optional<uint32_t> expiry;
  Instant received{};
  uint64_t number = 0;  // its key in the store, never used twice; 0: no durable session can store it
  bool redo = false;    // it was stored before it is routed, and is routed again after a crash (m/h/ in records.h)
  Origin origin;        // sessions that get an event leave a record, which its source ends (m/k/ in records.h)
  QuotaName quota;      // of a retained message
  // port::Message::ungranted_sender; null: the message may become a command. Unlike `origin`, it stays with the message
  // on disk and at other nodes. A message that has it has no `quota`.
  std::shared_ptr<const std::string> ungranted_sender{};
  bool from_link = false;  // port::Message::from_link; only in memory
  bool offered = false;    // port::Message::offer; only in memory, like the next
  bool second_hand = false;
  bool keeps_command = false;  // port::Message::keeps_command; only in memory
  bool raised = false;         // its version was raised after its PUBLISH; only in memory
  Lifetime lifetime = Lifetime::message;
  bool age_exact = true;        // false: it was published at `received` or earlier
  RetainedStamp stamp{};        // of a retained message or deletion
  uint32_t path = 0;            // port::Message::path
  uint64_t deleted_origin = 0;  // of a deletion: the node and the path of the value that it has removed here
  std::shared_ptr<const std::string> provenance{};  // port::Message::provenance
  // port::Message::command; null: it is none. It is stored like `ungranted_sender`, and excludes that and `quota`.
  std::shared_ptr<const std::string> command{};

  MessageView view() const {
    return {topic, payload.view(), properties, qos, retain, expiry, received, quota ? &quota : nullptr, lifetime};
  }
  /// Returns its size as queues count it.
  size_t bytes() const { return topic.size() + payload.size() + properties.size(); }
};
using MessagePtr = std::shared_ptr<const Message>;

/// Returns a copy of the bytes in one allocation.
Slice copy_payload(ByteView bytes);

/// Returns the message without `redo` and `origin`, for sessions that get it later than the others.
MessagePtr without_records(const MessagePtr& message);

inline size_t bytes_of(const MessagePtr& message) {
  return message ? message->bytes() : 0;
}

inline bool expired(const MessageView& m, Instant now) {
  return m.expiry && now - m.received >= std::chrono::seconds(*m.expiry);
}

/// The shared subscription ($share/<group>/<filter>) that brought a message; null for an ordinary one.
using SharedKey = std::shared_ptr<const std::string>;

/// The properties of a message that differ between its receivers.
struct Copy {
  uint8_t qos = 0;  // at most the message's and the subscription's
  bool retain = false;
  bool dup = false;
  uint16_t packet_id = 0;
  std::span<const uint32_t> subscription_ids;
  const SharedKey* shared = nullptr;
  size_t topic_skip = 0;     // bytes of the topic that the client does not see: its mountpoint
  uint16_t topic_alias = 0;  // 0: none
  bool topic_known = false;  // the client has the alias: the topic is omitted
  bool plain() const {
    return qos == 0 && !retain && !dup && subscription_ids.empty() && topic_skip == 0 && topic_alias == 0;
  }
};

/// Takes the messages of a session as values instead of packets.
class MessageTaker {
 public:
  virtual ~MessageTaker() = default;
  /// `sequence`: of the entry in a durable queue, the same when it is sent again. Must not call the session.
  virtual void take(const MessagePtr& message, const Copy& copy, uint64_t sequence) = 0;
  /// The session has dropped a retained message of this topic. Must not call the session.
  virtual void missed(ByteView topic) = 0;
};

/// Returns numbers that are never used twice, also after restarts.
class MessageNumbers {
 public:
  virtual ~MessageNumbers() = default;
  virtual uint64_t next() = 0;
};

/// A message during its fan-out. One per worker, reused: its buffers keep their capacity.
class Outgoing {
 public:
  /// Payloads up to this size are copied into each connection's output: cheaper than a reference and an iovec.
  static constexpr size_t kInlinePayload = 1024;

  /// Borrows the view's bytes until the next reset. `payload` may hold the payload already, as a shared slice.
  void reset(const MessageView& view, Slice payload = {});
  void reset(MessagePtr message);

  const MessageView& view() const { return view_; }
  /// Sets the source of numbers for messages that share() makes. Null: they have none.
  void set_numbers(MessageNumbers* numbers) { numbers_ = numbers; }
  const MessagePtr& share();
  bool shared() const { return shared_ != nullptr; }
  /// Returns the message if it has an `ungranted_sender`, otherwise null. Such a message is never a borrowed view.
  const Message* ungranted() const { return shared_ && shared_->ungranted_sender ? shared_.get() : nullptr; }
  /// Does the same for Message::command.
  const Message* command() const { return shared_ && shared_->command ? shared_.get() : nullptr; }
  /// The payload as shared memory, copied at most once.
  const Slice& payload();

  /// Bytes of the packet for this receiver; expired() must be false.
  size_t size(mqtt::Version version, const Copy& copy, Instant now) const;
  void write(Output& output, mqtt::Version version, const Copy& copy, Instant now);

 private:
  mqtt::PublishHead head(const Copy& copy, Instant now) const;
  void encode(mqtt::Version version, const Copy& copy, Instant now, std::string& bytes) const;

  MessageView view_;
  MessagePtr shared_;
  Slice payload_;
  bool payload_kept_ = false;
  std::string plain_[2];  // encoded for 3.x and for 5; with the payload if that is small
  bool plain_valid_[2] = {false, false};
  std::string scratch_;
  MessageNumbers* numbers_ = nullptr;
};

}  // namespace ph::session
