// MessageDirectory: lists of a broker's topic filters and retained messages for operators, and messages that an
// operator publishes. Lists have pages, as those of sessions (session_directory.h).
//
// The broker implements it. All functions and callbacks run on the loop of the event plane.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "base/bytes.h"
#include "port/message_sink.h"
#include "port/session_directory.h"

namespace ph::port {

struct TopicRow {
  std::string filter;  // of at least one subscription
  ListPosition position() const { return {{}, {}, filter}; }
};

struct RetainedRow {
  std::string topic;
  uint8_t qos = 0;
  uint64_t payload_bytes = 0;
  WallTime published_at{};
  std::optional<WallTime> expires_at = {};
  Slice payload = {};  // not in lists
  ListPosition position() const { return {{}, {}, topic}; }
};

using TopicList = List<TopicRow>;
using RetainedList = List<RetainedRow>;

class MessageDirectory {
 public:
  virtual ~MessageDirectory() = default;
  /// `filter`: only this one; empty: all.
  virtual void topics(const std::string& filter, const ListPage& page, std::function<void(TopicList)> answer) = 0;
  /// Lists messages whose topics match the filter. Empty: all but $SYS/. `count` is known for it and for "#".
  virtual void retained(const std::string& filter, const ListPage& page, std::function<void(RetainedList)> answer) = 0;
  virtual void retained_message(const std::string& topic, std::function<void(std::optional<RetainedRow>)> answer) = 0;
  /// Publishes a message with all rights. Like those of clients it becomes an event of the routes that match its topic.
  /// The answer comes when it is as durable as its receivers require: whether there are any. Errors: broker.busy, and
  /// those of MessageTap; the message was then not published. Requires a valid topic. A message for later
  /// (codec/mqtt/delayed_topic.h) is answered when it is stored, and counts as received.
  virtual void publish(Message message, std::function<void(Result<bool> received)> answer) = 0;
};

}  // namespace ph::port
