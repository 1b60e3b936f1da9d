// ClientEvents: publishes a message when a client connects or leaves, with the topics and fields of EMQX:
//
//   $SYS/brokers/<node>/clients/<client id>/connected
//   $SYS/brokers/<node>/clients/<client id>/disconnected
//
// If no subscription and no route matches the topic, no message is built. Owned by Sessions. docs/client_log.md
// explains the order of the messages and their QoS.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>

#include "service/broker/client_connection.h"
#include "service/broker/router.h"

namespace ph::broker {

class ClientEvents {
 public:
  using Event = std::shared_ptr<session::Message>;  // null: it has no audience

  ClientEvents(WorkerContext& context, RouteReplica& routes, Router& router)
      : context_(context), routes_(routes), router_(router) {}

  /// Call when the connection has got its session.
  void connected(ClientConnection& connection, bool clean_start);
  /// Returns the message for the end of a connection that still has its session; null from the second call on.
  Event disconnected(ClientConnection& connection, const session::ChannelEnd& end);
  /// Publishes the result of disconnected(). Call it when the session has ended, which would otherwise queue and drop
  /// its own message.
  void publish(const Event& event);

 private:
  bool has_audience(const ClientConnection& connection, ByteView change);
  Event make_event(std::string members) const;
  void release(uint64_t connection);

  WorkerContext& context_;
  RouteReplica& routes_;
  Router& router_;
  std::string topic_;                  // of the last call of has_audience()
  std::map<uint64_t, Event> waiting_;  // "connected", by connection
  size_t in_routes_ = 0;               // messages that the routes have not confirmed yet
};

}  // namespace ph::broker
