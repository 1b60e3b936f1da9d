// Sessions: the sessions of this worker from their creation to their end: owner and budgets, will and expiry while the
// client is offline, and the remaining messages of a session that ends. SessionClaims decides which worker has a
// session, and moves it.
#pragma once

#include <cstdint>
#include <memory>
#include <set>
#include <string>
#include <utility>

#include "core/session/channel.h"
#include "service/broker/connections.h"
#include "service/broker/event_delivery.h"
#include "service/broker/group_backlogs.h"
#include "service/broker/retained_offer.h"
#include "service/broker/session_quota.h"
#include "service/broker/subscribe_handler.h"
#include "service/broker/wills.h"

namespace ph::broker {

class Sessions {
 public:
  Sessions(WorkerContext& context, Connections& connections, RouteReplica& routes, Router& router, DurableAcks& acks,
           EventDelivery& events, RetainedOffers& offers, Backpressure& backpressure, Wills& wills);

  GroupBacklogs& backlogs() { return backlogs_; }
  uint64_t new_uid();
  Client& add(std::unique_ptr<session::Session> session, uint64_t uid);
  /// Charges the session, and everything that belongs to it, to its owner.
  void set_budget(Client& client);
  /// Returns the session for a new connection: disconnects the present one, and ends the session if it has expired.
  /// Returns null if there is no session any more.
  Client* take_over(const std::string& key);
  /// Removes the session from this worker. `to`: the worker that it moves to; kNoWorker if it ends.
  std::unique_ptr<session::Session> extract(Client& client, uint32_t to);
  /// Ends the session: publishes its will, and gives the messages of its shared groups to other members.
  void end(Client& client);
  /// The client's connection has ended.
  void on_disconnect(ClientConnection& connection, const session::ChannelEnd& end);

  /// Returns whether PUBCOMP has to wait until the release of the packet id is on disk, and sends it then. After a
  /// restart the broker would otherwise take the next message with this packet id for a repetition.
  bool delays_pubcomp(ClientConnection& connection, uint16_t packet_id, mqtt::ReasonCode reason);

  /// Schedules the will and the expiry of an offline session, and offers the session for eviction if it is empty.
  void schedule(Client& client);
  void unschedule(Client& client);
  /// Does the same for a session that is about to leave the node, and lets it keep the messages of its groups.
  void hold(Client& client);
  /// Publishes the wills and ends the sessions that are due. Call regularly.
  void tick(Instant now);

  // --- at start
  /// Call when subscriptions and will of the session were restored.
  void restored(Client& client, bool was_attached);
  /// Completes the end of a session after a crash: its messages did not yet reach other members of their groups.
  void restore_ending(uint64_t uid, const session::SessionRecord& record);

 private:
  void close_when_stored(ClientConnection& connection);
  void follow_wall_clock();

  WorkerContext& context_;
  Connections& connections_;
  RouteReplica& routes_;
  MemberLoads& loads_;
  GroupBacklogs backlogs_;
  DurableAcks& acks_;
  EventDelivery& events_;
  RetainedOffers& offers_;
  Backpressure& backpressure_;
  Wills& wills_;
  std::set<std::pair<Instant, Client*>> due_;
  uint64_t last_uid_ = 0;
  session::Clock clock_{context_.loop.exact_now(), context_.loop.wall_now()};  // at the last tick
};

}  // namespace ph::broker
