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

  MessageView view() const {
    return {topic, payload.view(), properties, qos, retain, expiry, received, quota ? &quota : nullptr};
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
