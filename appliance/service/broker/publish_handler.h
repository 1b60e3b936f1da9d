// PublishHandler: handles the PUBLISH of a client, and its will.
//
//   on_publish() -> topic name -> access rules -> limits -> the tap, if a route takes the topic -> Router::route()
//   -> PUBACK or PUBREC, at once or when the message is on disk
//
// A QoS 2 message of a durable session and its packet id are one batch of the journal if all receivers are on this
// worker. Otherwise the message is stored with its packet id first and routed afterwards; after a crash in between it
// is routed again to the sessions that do not have it (docs/durability.md).
//
// A retained message whose publisher can be refused reserves its room with the limits, and holds this place until it is
// routed (retained_room.h).
//
// In a cluster, a large message and its publisher wait after the limits until the other nodes have the payload
// (service/cluster/docs/preload.md).
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "service/broker/client_access.h"
#include "service/broker/delayed_publisher.h"
#include "service/broker/publish_results.h"
#include "service/broker/read_pauses.h"
#include "service/broker/router.h"
#include "service/broker/tap_runs.h"

namespace ph::broker {

class PublishHandler {
 public:
  PublishHandler(WorkerContext& context, ClientAccess& access, RetainedMessages& retained, Router& router,
                 DurableAcks& acks, PublishResults& results, DelayedPublisher& delayed, ReadPauses& pauses,
                 Backpressure& backpressure);

  /// Returns the answer; nullopt: PublishResults sends it later.
  std::optional<mqtt::ReasonCode> on_publish(ClientConnection& connection, const mqtt::Publish& publish);
  /// Continues with the messages of the connection that wait here. Call it before the connection loses its session.
  void on_end(ClientConnection& connection);
  /// Publishes a message of an operator. `done` runs when it is on disk, if a durable session or a route gets it, with
  /// whether anything gets it. Errors: broker.busy, and those of the tap; the message was then not published.
  void publish(std::shared_ptr<session::Message> message, std::function<void(Result<bool>)> done);
  /// Publishes a will. Subscribers get it even if the event plane refuses it.
  void publish_will(const session::MessagePtr& message);
  /// At start: answers a message that still waits for remote nodes when they have it (ack = "far").
  void await_far(const std::string& key, const PublishResult& result, std::string waits_for);

 private:
  struct Preloading {
    ClientConnection* connection = nullptr;
    Preload preload;
    uint16_t packet_id = 0;
    RetainedPlace place;
  };

  bool begin_preload(ClientConnection& connection, uint16_t packet_id, const RetainedPlace& place);
  void end_preload(ClientConnection& connection);
  std::optional<mqtt::ReasonCode> accept(ClientConnection& connection, uint16_t packet_id,
                                         const session::MessageView& view, RetainedPlace place);
  std::optional<mqtt::ReasonCode> rename(ClientConnection& connection, session::MessageView& view,
                                         std::optional<uint32_t>& delay);
  std::optional<mqtt::ReasonCode> check_access(ClientConnection& connection, const session::MessageView& view);
  mqtt::ReasonCode deny(ClientConnection& connection, const session::MessageView& view, bool disconnects);
  std::optional<mqtt::ReasonCode> check_limits(ClientConnection& connection, session::MessageView& view);
  std::optional<mqtt::ReasonCode> check_retained(ClientConnection& connection, session::MessageView& view, bool delayed,
                                                 RetainedPlace& place);
  bool lacks_disk(const session::MessageView& view, const Client* publisher);
  mqtt::ReasonCode answer_now(const ClientConnection& connection, const Fanout& fanout) const;

  void tap(ClientConnection& connection, uint16_t packet_id, const session::MessageView& view, RetainedPlace place);
  Duration sync_wait(ClientConnection& connection) const;
  void publish_last_will(const session::MessagePtr& message);
  bool stores_first(ClientConnection& connection, const session::MessageView& view);
  session::MessagePtr storable();
  void store_and_route(ClientConnection& connection, uint16_t packet_id, RetainedPlace place);
  bool waits_for_disk(ClientConnection& connection, uint16_t packet_id, uint8_t qos, Fanout& fanout);

  WorkerContext& context_;
  ClientAccess& access_;
  RetainedMessages& retained_;
  Router& router_;
  DurableAcks& acks_;
  PublishResults& results_;
  DelayedPublisher& delayed_;
  ReadPauses& pauses_;
  Backpressure& backpressure_;
  TapRuns runs_{context_, router_, acks_, results_};
  std::map<uint64_t, Preloading> preloading_;  // by connection
  session::Outgoing outgoing_;
  std::string properties_;  // buffers of the message that is being handled
  std::string topic_;
};

}  // namespace ph::broker
