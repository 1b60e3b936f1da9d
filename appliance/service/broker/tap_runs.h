// TapRuns: passes messages with QoS 1 that have no subscriber here to the tap, as most messages of a gateway are. Owned
// by the PublishHandler.
//
// A device that works off a backlog sends a hundred messages in one read. One by one, each would need a task for the
// event plane, a request to the committer, and a task back. So those of one read travel as one run.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "port/message_sink.h"
#include "service/broker/publish_results.h"

namespace ph::broker {

class TapRuns {
 public:
  TapRuns(WorkerContext& context, PublishResults& results) : context_(context), results_(results) {}

  /// The message reaches the tap in this turn of the loop. `sync_wait`: as in port::Message::Publisher.
  void add(ClientConnection& connection, uint16_t packet_id, port::Message event, Duration sync_wait);
  /// Call it before the tap gets anything else that must not overtake the added messages.
  void flush();

 private:
  /// What the PUBACKs of a run need.
  struct Answers {
    uint64_t connection = 0;
    std::string key;  // of the publisher's session
    uint64_t uid = 0;
    std::vector<uint16_t> packet_ids{};
  };

  WorkerContext& context_;
  PublishResults& results_;
  port::MessageRun run_;
  std::shared_ptr<Answers> answers_;  // null: run_ is empty
};

/// Returns what the tap must know of a client that publishes with this QoS, except for `sync_wait`.
port::Message::Publisher publisher_of(ClientConnection& connection, uint8_t qos);

}  // namespace ph::broker
