// MessageReader: the events of one stream as MQTT messages for a foreign broker, one after the other. Each message has
// a place in the stream, which is the same when the source returns the events again after a restart. Pure.
#pragma once

#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "codec/event/block.h"
#include "core/bridge/outbox.h"
#include "core/envelope/envelope.h"
#include "port/event_source.h"

namespace ph::relay {

struct MessageReaderOptions {
  std::string topic = "{topic}";  // template
  std::string strip;              // prefix to remove before
  std::string site;               // of this node
  std::optional<uint8_t> qos;     // nullopt: of each message, at least 1
  NodeId broker;                  // origin of the broker's own messages, which are not returned to it
  uint8_t qos_max = 2;
  std::optional<envelope::Here> envelope{};  // nullopt: payloads stay as they are
};

class MessageReader {
 public:
  /// A block of a batch. Messages refer to it until they are acknowledged.
  struct Source {
    uint64_t first = 0;
    uint64_t last = 0;
    uint64_t events = 0;  // 0 for gaps
    Slice encoded;
    uint64_t refused = 0;  // events that were reported to the source as rejected or expired
    bool closed = false;   // the whole block was reported
  };
  /// The place of a message in its block.
  struct Origin {
    std::shared_ptr<Source> block;
    bridge::Place place;
    size_t offset = 0;  // of a line in the payload
    size_t size = 0;    // of a line, with its newline; 0: the message is the whole block
  };
  struct Item : Origin {
    bool ends_block = false;
    bool has_message = false;  // a block without messages has one item without a message
    uint8_t qos = 1;
    bridge::Message message;
    std::string fault;     // why the message cannot be published; it is then skipped
    bool expired = false;  // likewise
  };

  explicit MessageReader(const MessageReaderOptions& options) : options_(options) {}
  void add(const port::Batch& batch);
  std::optional<Item> next(WallTime now);
  bool empty() const { return blocks_.empty(); }
  /// Returns the number of events that came from the broker itself since the last call.
  uint64_t take_returned() { return std::exchange(returned_, 0); }

 private:
  struct Piece {
    std::shared_ptr<Source> source;
    std::optional<event::Block> block;  // nullopt: damaged
    std::string fault;
    std::string topic;
    size_t offset = 0;  // of the next line
    uint64_t part = 0;
  };
  std::string topic_of(const event::Block& block) const;
  Item line(Piece& piece) const;
  Item message(Piece& piece, WallTime now) const;

  const MessageReaderOptions& options_;
  std::deque<Piece> blocks_;
  uint64_t returned_ = 0;
};

}  // namespace ph::relay
