// Outbox: messages on their way to an MQTT broker, with QoS 1 or 2. Pure.
//
// A run is a group of consecutive messages of one stream. They have consecutive packet ids. The record contains the
// place, the packet ids and the acknowledged prefix of each run. It is on disk before a message of the run is
// published, and again before the broker may release one (PUBREL). After a restart, the source returns the same
// messages again, and they get their former packet ids. The broker therefore recognizes messages that it has.
//
// The record also has the place behind the last complete run of each stream, until the cursor of the source is stored
// there. A source can only store its cursor between blocks, and does so later.
//
// Record (integers varint unless noted): number of streams, each: u64 stream, position and part behind its complete
// messages; number of runs, each: u64 stream, position and part of the first message, u8 QoS, with bit 2 for an
// abandoned run, first packet id, number of messages, acknowledged prefix, messages ever sent; number of refused
// messages in the prefix, each: index, sized reason. Up to the end of the record, for messages with a remembered
// outcome: u64 stream, position and part of the first and of the last one, sized reason.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "base/coding.h"
#include "base/ids.h"
#include "base/time.h"

namespace ph::bridge {

struct Message {
  std::string topic;
  Slice payload;
  bool retain = false;
  std::optional<uint32_t> expiry;    // seconds that are left
  std::string properties;            // encoded MQTT 5 properties, as in event::Block
  bool skipped = false;              // is not published, but keeps its place in the run
  uint8_t qos_max = 2;               // a run of an earlier process may have a higher QoS than the settings allow now
  std::optional<Instant> read_at{};  // when `expiry` was left; nullopt: it is not counted down
};

/// Place of a message in its stream: the position of its block and, if further messages have the same position, the
/// number of the message there.
struct Place {
  uint64_t position = 0;
  uint64_t part = 0;
  auto operator<=>(const Place&) const = default;
};

/// A change of the outbox that its user acts on.
struct RunEvent {
  enum class Kind : uint8_t {
    settled,    // all messages of the run are acknowledged: call forget() in the order of the stream
    refused,    // the broker refused `message` permanently
    uncertain,  // the broker may have `messages` of the run, which will be sent again: call counted() to continue
  };
  Kind kind = Kind::settled;
  uint64_t run = 0;
  size_t message = 0;
  uint64_t messages = 0;
  std::string reason;
};

/// The part of the record that is ahead of the cursors of the sources.
class Progress {
 public:
  /// Keeps the outcome of a message until the cursor has passed it, because the source may return it again. `reason`:
  /// of its refusal; empty: the broker has it. `previous`: the place of the message before it, or its own.
  void remember(StreamId stream, const Place& previous, const Place& place, const std::string& reason);
  /// Returns that reason, or null.
  const std::string* outcome(StreamId stream, const Place& place) const;
  /// Returns the place behind the complete messages of a stream; the source may return them again after a restart.
  Place complete(StreamId stream) const;
  /// The source has stored its cursor at `position`.
  void passed(StreamId stream, uint64_t position);
  /// Forgets the places of streams that the sources do not have.
  void keep_streams(const std::function<bool(StreamId)>& exists);

 private:
  friend class Outbox;
  /// Consecutive messages with the same remembered outcome.
  struct Refused {
    Place last;
    std::string reason;
  };
  std::map<StreamId, Place> complete_;
  std::map<std::pair<StreamId, Place>, Refused> refused_;  // by the first message; until the cursor has passed them
};

class Outbox {  // Large class: the record, the sources and the broker all change the states of the same runs
 public:
  static constexpr size_t kRunsMax = 112;  // and as many of an earlier process
  static constexpr size_t kRunMessagesMax = 128;
  static constexpr size_t kMessagesMax = 4096;
  static constexpr uint16_t kPacketIdMax = 60'000;  // larger ones are for other packets
  static_assert(2 * kRunsMax * (2 * kRunMessagesMax - 1) + kRunMessagesMax <= kPacketIdMax,
                "packet ids suffice even if the unused ones between the runs are too few for another run");

  /// Returns false if the bytes are damaged; the outbox is empty then.
  bool load(Reader& record);
  /// Appends the record. `clean`: no more messages will be sent, so the number of sent ones is exact.
  void save(std::string& record, bool clean);
  /// The record of the last save() is on disk.
  void saved();
  /// Returns true if the record has changed since the last save(), and the messages wait for it.
  bool changed() const { return changed_; }
  void touch() { changed_ = true; }

  // --- from the sources
  /// Returns true if the sources may be read. Runs whose messages are missing do not count: only reading fills them.
  bool has_room() const {
    const bool only_missing = unfilled_ > 0 && messages_ == missing_ && runs_.size() < 2 * kRunsMax - 1;
    return only_missing || (runs_.size() - unfilled_ < kRunsMax && messages_ - missing_ < kMessagesMax);
  }
  /// Adds a run of 1 to kRunMessagesMax messages, and returns its number.
  uint64_t add(StreamId stream, const Place& first, uint8_t qos, std::vector<Message> messages);
  struct Restored {
    uint64_t run = 0;
    StreamId stream;
    Place first;
    size_t messages = 0;
  };
  /// Returns the runs of an earlier process whose messages are missing, in the order of their places.
  std::vector<Restored> restored() const;
  /// Gives a restored run its messages. Returns false, and abandons the run, if their number is another one.
  bool fill(uint64_t run, std::vector<Message> messages);
  /// Removes a run whose messages the source does not return again.
  void abandon(uint64_t run);
  /// Removes a settled run. All messages of its stream before `next` are complete.
  void forget(uint64_t run, const Place& next);
  Progress& progress() { return progress_; }
  /// Refuses the messages of a stream that the broker cannot have. `topic`: empty for all.
  void refuse_unsent(StreamId stream, const std::string& topic, const std::string& reason);
  void counted(uint64_t run);

  // --- to and from the broker
  /// A connection exists. If the broker has no session, it has lost the state of all packet ids. `doubtful`: the
  /// session may be one that began after messages were accepted. `qos_max`: of the broker.
  void connected(bool session_present, bool doubtful = false, uint8_t qos_max = 2);
  /// Calls `release` with the packet id of each message that the broker may release now.
  void send_releases(const std::function<void(uint16_t id)>& release);
  enum class Sent : uint8_t { yes, too_large, later };
  using Publish = std::function<Sent(const Message& message, uint16_t id, uint8_t qos, bool again)>;
  struct Window {
    size_t messages = 1;  // in flight
    /// The limit of the broker is unknown, and the broker may drop a message above it and still acknowledge it. A
    /// message with QoS 2 is then the only one in flight.
    bool unknown = false;
    uint16_t only = 0;  // the packet id of the only message to send; 0: all
  };
  /// Calls `publish` for further messages, in their order, until the window is full or it returns Sent::later.
  void send_messages(const Window& window, const Publish& publish);
  /// Visits the messages that send_messages() can publish now, in their order.
  void for_each_unsent(const std::function<void(uint16_t id, const Message& message)>& visit) const;
  /// PUBACK, PUBREC and PUBCOMP. `refusal`: empty, or the reason why the broker did not accept the message; a temporary
  /// one is sent again. Unknown packet ids are ignored.
  void acknowledged(uint16_t id, const std::string& refusal, bool temporary);
  void received(uint16_t id, const std::string& refusal, bool temporary);
  void completed(uint16_t id);
  /// Returns true if the last PUBLISH of this message repeated an earlier one.
  bool repeated(uint16_t id) const;
  /// Returns the message if the broker has neither accepted nor permanently refused it; otherwise null.
  const Message* unaccepted(uint16_t id) const;
  /// Returns true if the broker owes an answer for this packet id.
  bool awaits(uint16_t id) const;
  /// Sends such a message with QoS 1 from now on. It counts as uncertain, because a restart would repeat it.
  void lower_qos(uint16_t id);
  /// Refuses a message for which unaccepted() is not null.
  void give_up(uint16_t id, const std::string& reason);

  std::vector<RunEvent> take_events() { return std::exchange(events_, {}); }
  size_t in_flight() const { return in_flight_; }
  size_t messages() const { return messages_; }  // not settled
  size_t bytes() const { return bytes_; }        // of them, in memory

 private:
  enum class State : uint8_t { waiting, again, sent, accepted, releasing, done };
  struct Run {
    uint64_t number = 0;
    StreamId stream;
    Place first;
    uint8_t qos = 1;
    uint16_t id = 0;
    size_t accepted = 0;        // prefix that the broker has, or refused
    size_t accepted_saved = 0;  // as of the last save()
    size_t releasable = 0;      // as of the last saved()
    bool in_record = false;     // as of the last save()
    bool sendable = false;      // as of the last saved()
    size_t done = 0;
    bool filled = true;
    bool counting = false;
    bool abandoned = false;
    unsigned lost_releases = 0;             // connections that ended after the PUBREL of a refused message
    std::map<size_t, std::string> refused;  // reasons, until the source has stored them with its cursor
    std::vector<State> states;
    std::vector<bool> repeated;     // see repeated()
    std::vector<Message> messages;  // empty if not filled
  };
  struct Slot {
    Run* run = nullptr;
    size_t index = 0;
  };

  Run* find(uint64_t number);
  std::optional<Slot> find_id(uint16_t id) const;
  uint16_t free_ids(size_t count);
  uint64_t waits_for_earlier() const;
  bool send_message(Run& run, size_t index, const Window& window, const Publish& publish);
  void overtake(const Run& run, size_t index);
  void move_prefix(Run& run);
  void finish(Run& run, size_t index);
  void refuse(Run& run, size_t index, const std::string& reason, bool temporary);
  void report_refusal(Run& run, size_t index, const std::string& reason);
  void session_lost(Run& run, State next, uint64_t& uncertain);
  void erase(uint64_t number);

  std::map<uint64_t, std::unique_ptr<Run>> runs_;  // by number
  std::map<uint16_t, Run*> by_id_;                 // by first packet id
  Progress progress_;
  uint8_t last_qos_ = 2;  // of the last published message
  uint64_t next_run_ = 1;
  uint16_t next_id_ = 1;
  bool changed_ = false;
  size_t in_flight_ = 0;
  size_t messages_ = 0;
  size_t unfilled_ = 0;  // runs
  size_t missing_ = 0;   // of messages_, those of unfilled runs
  size_t bytes_ = 0;
  std::vector<RunEvent> events_;
};

}  // namespace ph::bridge
