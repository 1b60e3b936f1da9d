// Worker: one thread of the broker, with its connections and the sessions on them. All of its objects live on its
// loop. Other workers reach them by messages only (worker_messages.h).
//
// The Worker constructs these objects and passes messages to them. Each object uses only those above it:
//
//   basis       WorkerContext (loop, mail, journal, counters, sessions), Connections, ReadPauses, Backpressure
//   routing     RouteReplica, RetainedMessages, DurableAcks, EventDelivery, Router
//   PUBLISH     ClientAccess, PublishResults, DelayedPublisher, PublishHandler
//   SUBSCRIBE   RetainedOffers, SubscribeHandler
//   CONNECT     Wills, Sessions, SessionClaims, SessionTransfers, Logins
//   others      PolicyReview, SysPublisher, Listeners
#pragma once

#include <cstdint>
#include <memory>
#include <vector>

#include "service/broker/backpressure.h"
#include "service/broker/connections.h"
#include "service/broker/delayed_publisher.h"
#include "service/broker/link_messages.h"
#include "service/broker/listeners.h"
#include "service/broker/logins.h"
#include "service/broker/overload.h"
#include "service/broker/policy_review.h"
#include "service/broker/publish_handler.h"
#include "service/broker/read_pauses.h"
#include "service/broker/router.h"
#include "service/broker/session_claims.h"
#include "service/broker/session_transfers.h"
#include "service/broker/subscribe_handler.h"
#include "service/broker/sys_publisher.h"
#include "service/broker/worker_context.h"

namespace ph::broker {

/// The objects that all workers of a broker use.
struct BrokerParts {
  const BrokerOptions& options;
  SessionQuota& quota;
  LoginGuard& logins;
  UserBudgets& budgets;
  NodeIndexes& indexes;
  port::MessageTap* tap = nullptr;  // null: no message becomes an event
  Journal* journal = nullptr;       // null: sessions end with the process
  ClusterState* cluster = nullptr;  // null: the node is in no cluster
};

// Large class: its members are the parts of a worker.
class Worker final : public JournalMember, private WorkerMail::Owner {
 public:
  Worker(uint32_t index, const BrokerParts& broker, port::Loop& loop, port::Network& network);
  ~Worker() override;

  // --- before the loops run
  /// Call with all workers of the broker.
  void connect(const std::vector<std::unique_ptr<Worker>>& workers);
  /// See Listeners::listen().
  Result<std::vector<port::Endpoint>> listen(const std::vector<port::Endpoint>& at, bool joins) {
    return listeners_.listen(at, joins);
  }
  void start();

  // --- on the loop
  /// Accepts no more clients, and disconnects those whose will the stop publishes. Subscribers without a will stay
  /// until stop().
  void dismiss_clients_with_wills();
  void stop();
  /// Changes the options. `at`: reserved addresses of the listeners.
  void set_options(const BrokerOptions& fresh, const std::vector<port::Endpoint>& at);
  void set_tokens(TokenOptionsPtr tokens) {
    authenticator_.set_tokens(std::move(tokens));
    policy_.review_logins();
  }
  /// Call when the connection has closed.
  void remove(const ClientConnection& connection);

  // JournalMember
  port::Loop& journal_loop() override { return context_.loop; }
  void on_durable(uint64_t turn) override { context_.durable->on_durable(turn); }
  void on_durable_ack(uint32_t by, uint64_t sequence) override { acks_.on_report(by, sequence); }

  // --- its objects. Other threads may post to context().loop, read the counters, and call mail.overloaded().
  WorkerContext& context() { return context_; }
  Connections& connections() { return connections_; }
  PacketTraces& traces() { return traces_; }
  ReadPauses& pauses() { return pauses_; }
  Backpressure& backpressure() { return backpressure_; }
  RouteReplica& routes() { return routes_; }
  RetainedMessages& retained() { return retained_; }
  DurableAcks& acks() { return acks_; }
  EventDelivery& events() { return events_; }
  Router& router() { return router_; }
  ClientAccess& access() { return access_; }
  DelayedPublisher& delayed() { return delayed_; }
  PublishHandler& publishing() { return publishing_; }
  RetainedOffers& offers() { return offers_; }
  SubscribeHandler& subscriptions() { return subscriptions_; }
  Wills& wills() { return wills_; }
  Sessions& sessions() { return sessions_; }
  SessionClaims& claims() { return claims_; }
  Logins& logins() { return logins_; }
  PolicyReview& policy() { return policy_; }

 private:
  // WorkerMail::Owner
  void on_message(uint32_t from, WorkerMessage& message) override;
  void before_push() override;
  bool lingers() override;
  void on(const DiscardJournal& m);
  void schedule_tick();
  void tick();

  WorkerContext context_;
  Connections connections_;
  PacketTraces traces_;
  ReadPauses pauses_;
  Backpressure backpressure_;
  RouteReplica routes_;
  RetainedMessages retained_;
  DurableAcks acks_;
  EventDelivery events_;
  Router router_;
  Authenticator authenticator_;
  ClientAccess access_;
  PublishResults results_;
  DelayedPublisher delayed_;
  PublishHandler publishing_;
  RetainedOffers offers_;
  SubscribeHandler subscriptions_;
  Wills wills_;
  Sessions sessions_;
  SessionClaims claims_;
  SessionTransfers transfers_;
  Logins logins_;
  PolicyReview policy_;
  SysPublisher sys_;
  Listeners listeners_;
  OverloadMonitor overload_;
  std::unique_ptr<port::Timer> ticker_;
};

}  // namespace ph::broker
