// RecordWriter: makes the topic, key, value and headers of the Kafka record of an event. Pure.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "codec/event/line_table.h"
#include "core/delivery/request.h"
#include "core/envelope/envelope.h"
#include "port/kafka.h"

namespace ph::relay {

struct RecordOptions {
  std::string topic = "{category}";  // a template, like `key`
  std::string key;
  envelope::Here here;
  bool envelopes = false;
};

/// Returns a valid name of a topic. A slash becomes a dot. If other characters are replaced or cut, the name ends with
/// the hash of the text, so that two categories never share it.
std::string kafka_topic_name(std::string_view text);

class RecordWriter {
 public:
  explicit RecordWriter(RecordOptions options) : options_(std::move(options)) {}

  std::string topic_of(const event::Block& block) const;
  /// The record is valid until the next call.
  port::KafkaRecord record_of(const post::Piece& event, const std::string& topic);
  /// Call it before the batch of the last record is freed.
  void release_batch() { entry_ = nullptr; }

 private:
  std::string fill(const std::string& text, const event::Block& block) const;
  void set_context(const event::Block& block, const event::Details& details);

  const RecordOptions options_;
  const post::Entry* entry_ = nullptr;  // of the last record; the next three members belong to it
  std::string key_;
  size_t id_prefix_ = 0;
  std::optional<envelope::Envelope> envelope_;
  std::string id_;
  std::string value_;
  std::string time_;
  std::vector<port::KafkaHeader> headers_;
};

}  // namespace ph::relay
