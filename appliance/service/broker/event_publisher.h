// EventPublisher: takes the messages of the event plane, or refuses them, and hands them to the worker kEventWorker.
// It does the work of the Broker's port::MessageSink, whose contract applies. Owned by the Broker; event plane's loop.
#pragma once

#include <set>
#include <span>
#include <unordered_map>
#include <vector>

#include "port/message_sink.h"
#include "service/broker/link_messages.h"
#include "service/broker/sink_messages.h"

namespace ph::broker {

class Worker;

class EventPublisher {
 public:
  using Refused = port::MessageSink::Refused;

  /// `event_loop` may be null if nothing is published. `cluster` is null if the node is in none.
  EventPublisher(port::Loop* event_loop, Worker& worker, LinkMessages& links, NodeIndexes& indexes,
                 ClusterState* cluster)
      : event_loop_(event_loop), worker_(worker), links_(links), indexes_(indexes), cluster_(cluster) {}

  /// Before the loops run. Errors: of the store.
  Result<> recover(Journal& journal);
  void publish(const port::Message& message, std::move_only_function<void(Result<>)> done);
  void publish_all(std::span<const port::Message> messages, std::move_only_function<void(Refused)> done);
  /// No message of the stream below `upto` will be published again.
  void settled(StreamId stream, uint64_t upto);
  /// From now on, refuses the messages from links.
  void refuse_links() { refuses_links_ = true; }

 private:
  Result<PublishedEvent> admit(const port::Message& message);
  void hand_over(std::vector<PublishedEvent> events, port::Task done);

  port::Loop* const event_loop_;
  Worker& worker_;
  LinkMessages& links_;
  NodeIndexes& indexes_;
  ClusterState* const cluster_;
  SinkMessages messages_;
  bool refuses_links_ = false;
  std::set<uint64_t> refused_;                        // streams whose broker.busy is on its way
  std::unordered_map<uint64_t, uint64_t> published_;  // by stream: the last position before the start
};

}  // namespace ph::broker
