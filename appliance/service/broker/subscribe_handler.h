// SubscribeHandler: handles SUBSCRIBE and UNSUBSCRIBE, and the subscriptions that the configuration makes for each
// client.
//
// SUBACK is sent when all workers have the filters and, for a durable session, when the subscriptions are on disk: from
// then on the client misses no message of any worker (docs/routes.md).
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "port/session_directory.h"
#include "service/broker/client_access.h"
#include "service/broker/connections.h"
#include "service/broker/event_delivery.h"
#include "service/broker/retained_offer.h"
#include "service/broker/route_replica.h"

namespace ph::broker {

class SubscribeHandler {
 public:
  static constexpr size_t kDeepPatternsMax = 64;  // of filters above wildcard_levels_max; further ones: 0x8F in SUBACK

  SubscribeHandler(WorkerContext& context, Connections& connections, ClientAccess& access, RouteReplica& routes,
                   RetainedOffers& offers, EventDelivery& events)
      : context_(context),
        connections_(connections),
        access_(access),
        routes_(routes),
        offers_(offers),
        events_(events) {}

  void on_subscribe(ClientConnection& connection, const mqtt::Subscribe& subscribe);
  void on_unsubscribe(ClientConnection& connection, const mqtt::Unsubscribe& packet);
  /// Makes the configured subscriptions of a new client. Returns the filters whose retained messages it gets.
  std::vector<std::string> auto_subscribe(ClientConnection& connection);
  /// Makes the change of an operator. Unless it is refused, `done` is called when all workers and nodes have it.
  mqtt::ReasonCode apply(ClientConnection& connection, const port::SubscriptionChange& change, port::Task done);
  /// Makes these filters the only subscriptions of the client, with the identifier `id`. `done` runs as for apply().
  /// Returns why a filter was refused; empty if none was.
  std::string replace(Client& client, const std::vector<mqtt::Filter>& filters, uint32_t id, port::Task done);
  /// Sends the retained messages of these filters when all workers have the subscriptions.
  void offer_retained(uint64_t connection, std::vector<std::string> filters);
  SubscriptionMap::iterator unsubscribe(Client& client, SubscriptionMap::iterator it);
  /// Narrows or removes the subscriptions that the client may not have any more, and logs that. Returns true if one was
  /// cut off (Standing). A connected client must have its rights.
  bool apply_rules(Client& client);
  /// Removes the subscription and disconnects the client, because MQTT cannot report the end of one subscription.
  void on(const ExclusiveRevoked& m);
  /// Charges the user for the subscriptions of a session that came from another worker or from the store.
  static void charge_filters(Client& client);
  void restore(Client& client, const std::string& filter, const session::Subscription& subscription);

 private:
  /// A SUBSCRIBE that may have to wait for answers about exclusive filters.
  struct PendingSubscribe {
    struct Row {
      mqtt::Filter options;  // its filter is not valid any more
      std::string filter;
      std::optional<mqtt::ReasonCode> refused;
      bool held = false;  // the session had this exclusive filter before
    };
    uint64_t connection = 0;
    uint64_t uid = 0;  // of the session
    uint16_t packet_id = 0;
    uint32_t id = 0;  // subscription identifier; 0: none
    std::vector<Row> rows;
    size_t missing = 0;  // answers
  };
  /// The result for one filter.
  struct Subscribed {
    mqtt::ReasonCode reason = mqtt::ReasonCode::success;
    bool fresh = false;                       // the session did not have the filter
    SubscriptionMap::const_iterator place{};  // valid if it was granted
  };
  void subscribe_all(PendingSubscribe& pending);
  void when_subscribed(const Client& client, bool with_qos, port::Task then);
  void send_kept_after_connack(ClientConnection& connection, std::vector<std::string> filters);
  void give_back(const PendingSubscribe::Row& row, uint64_t uid);
  Subscribed subscribe(Client& client, const mqtt::Filter& filter, uint32_t id);
  bool admit_pattern(ByteView filter);
  void store(const Client& client, const SubscriptionMap::value_type& subscription);

  WorkerContext& context_;
  Connections& connections_;
  ClientAccess& access_;
  RouteReplica& routes_;
  RetainedOffers& offers_;
  EventDelivery& events_;
  std::set<std::vector<bool>> deep_patterns_;  // of admit_pattern(); an element is true for a level with "+"
};

}  // namespace ph::broker
