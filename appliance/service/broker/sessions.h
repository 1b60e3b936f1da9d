// Sessions: the sessions of this worker from their creation to their end: owner and budgets, will and expiry while the
// client is offline, and the remaining messages of a session that ends. SessionClaims decides which worker has a
// session, and moves it. docs/expiry.md has the rules of the expiry.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "core/session/channel.h"
#include "service/broker/client_events.h"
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
           EventDelivery& events, RetainedOffers& offers, Backpressure& backpressure, Wills& wills,
           const NodeIndexes& indexes);

  GroupBacklogs& backlogs() { return backlogs_; }
  ClientEvents& client_events() { return client_events_; }
  uint64_t new_uid();
  Client& add(std::unique_ptr<session::Session> session, uint64_t uid);
  /// Charges the session, and everything that belongs to it, to its owner.
  void set_budget(Client& client);
  /// Returns the session for a new connection: disconnects the present one, and ends the session if it has expired.
  /// Returns null if there is no session any more.
  Client* take_over(const std::string& key, const Successor& by);
  /// Removes the session from this worker. `to`: the worker that it moves to; kNoWorker if it ends.
  std::unique_ptr<session::Session> extract(Client& client, uint32_t to);
  /// Ends the session: publishes its will, and gives the messages of its shared groups to other members.
  /// `removed`: by an operator.
  void end(Client& client, bool removed = false);
  /// Ends an offline session that a new one has displaced (session_quota.h).
  void evict(Client& client);
  /// The client's connection has ended.
  void on_disconnect(ClientConnection& connection, const session::ChannelEnd& end);

  /// Returns whether PUBCOMP has to wait until the release of the packet id is on disk, and sends it then. After a
  /// restart the broker would otherwise take the next message with this packet id for a repetition.
  bool delays_pubcomp(ClientConnection& connection, uint16_t packet_id, mqtt::ReasonCode reason);

  /// Schedules the will and the expiry of an offline session, and offers the session for eviction.
  void schedule(Client& client);
  void unschedule(Client& client);
  /// Does the same for a session that is about to leave the node, and lets it keep the messages of its groups.
  void hold(Client& client);
  /// Publishes the wills and ends the sessions that are due. Call regularly.
  void tick(Instant now);
  /// Writes the record of one offline session. The next start learns from it how long this run has lasted.
  void record_uptime();
  /// Counts the messages of all sessions for the balance, if that is due.
  void close_book(Instant now);

  // --- at start
  /// Call when subscriptions and will of the session were restored.
  void restored(Client& client, bool was_attached, bool has_uptime);
  /// Returns the session of a record, from this node's disk or from another node.
  std::unique_ptr<session::Session> session_of(uint64_t uid, session::SessionRecord record) const;
  /// Completes the end of a session after a crash: its messages did not yet reach other members of their groups.
  void restore_ending(uint64_t uid, const session::SessionRecord& record);

 private:
  bool evicts_messages() const;
  void close_when_stored(ClientConnection& connection);
  void end_for(Client& client, session::SessionDrop why);
  bool expired(const session::Session& session) const;
  void follow_setting(session::Session& session) const;
  void end_pause(Instant now);
  void keep_uptime(Instant now);
  session::SessionDrop cause_of_end(const session::Session& session) const;

  WorkerContext& context_;
  Connections& connections_;
  RouteReplica& routes_;
  MemberLoads& loads_;
  GroupBacklogs backlogs_;
  ClientEvents client_events_;
  DurableAcks& acks_;
  EventDelivery& events_;
  RetainedOffers& offers_;
  Backpressure& backpressure_;
  Wills& wills_;
  const NodeIndexes& indexes_;
  std::map<std::pair<Instant, uint64_t>, Client*> due_;        // by Client::due and uid
  std::vector<std::weak_ptr<const session::Session>> ending_;  // ended sessions whose messages may not be gone yet
  uint64_t last_uid_ = 0;
  uint32_t setting_ = context_.options.session_expiry_seconds();  // at the last tick
  std::optional<Instant> paused_since_;  // while clients cannot resume their sessions on this node of a cluster
  Instant uptime_recorded_ = context_.loop.now();
  bool withholds_offers_ = !evicts_messages();  // of sessions with messages, for eviction
  bool lacks_uptime_ = false;                   // some records of offline sessions may be older than version 4
};

}  // namespace ph::broker
