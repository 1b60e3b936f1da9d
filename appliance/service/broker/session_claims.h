// SessionClaims: brings a client that may connect together with its session, on whichever worker that is.
//
//   connect() -> ClaimSession to the home worker of the session's key -> ClaimGranted, one claim at a time
//     -> the session is here, or does not exist: open()
//     -> it is on another worker: RequestSession, SessionComing, FetchSession, SessionMoved -> open()
//   -> CONNACK -> ClaimSettled
//
// In a cluster, LockSession comes first: the hub brings the session to this node.
//
// No two connections therefore open, move or end a session at the same time. See docs/sessions_move.md.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <unordered_map>

#include "port/session_directory.h"
#include "service/broker/directory.h"
#include "service/broker/publish_results.h"
#include "service/broker/sessions.h"

namespace ph::broker {

/// A CONNECT on its way to its session.
struct PendingConnect {
  std::string client_id;
  std::string key;  // session::session_key()
  session::Owner owner;
  std::string address;    // network that the client comes from
  std::string peer;       // its address with the port
  bool assigned = false;  // the broker chose the client id
  bool clean_start = true;
  bool bridge = false;  // mqtt::Connect::bridge
  uint32_t expiry = 0;
  std::optional<uint32_t> expiry_in_connack;
  std::optional<session::SessionWill> will;
  std::string auth_data;  // last message of an enhanced authentication
  /// Set if an operator removes the session: there is no client then. Released when the session is gone.
  std::shared_ptr<void> removal;
};

class SessionClaims {
 public:
  SessionClaims(WorkerContext& context, Connections& connections, Sessions& sessions, SubscribeHandler& subscriptions,
                RouteReplica& routes, Router& router, DurableAcks& acks, PublishResults& results, Wills& wills,
                SessionQuota& quota);

  /// `ticket`: id of the connection.
  void connect(uint64_t ticket, PendingConnect&& pending);
  /// The claim continues without the connection.
  void connection_closed(uint64_t ticket);
  /// Ends the chosen sessions and disconnects their clients. Returns their number. `done` is released when all of them
  /// are gone, also on disk.
  size_t remove(const port::SessionChoice& choice, const std::shared_ptr<void>& done);
  /// At start: adds the session of a record. Returns null if there is one with its key already.
  Client* restore(uint64_t uid, const session::SessionRecord& record);

  void on(uint32_t from, const SessionLocked& m);
  void on(uint32_t from, const ClaimSession& m);
  void on(uint32_t from, const ClaimGranted& m);
  void on(uint32_t from, const ClaimSettled& m);
  void on(uint32_t from, const SessionEnded& m);
  void on(uint32_t from, const RequestSession& m);
  void on(uint32_t from, const SessionDenied& m);
  void on(uint32_t from, const SessionAbsent& m);
  void on(uint32_t from, SessionComing& m);
  void on(uint32_t from, const FetchSession& m);
  void on(uint32_t from, SessionMoved& m);
  void on(uint32_t from, const EvictSession& m);

 private:
  using Connects = std::unordered_map<uint64_t, PendingConnect>;
  void claim(const std::string& key, uint64_t ticket);
  void granted(uint64_t ticket, uint32_t holder);
  void settle(const std::string& key, uint32_t holder);
  void refuse(uint64_t ticket, uint32_t holder);
  std::string refuse_client(uint64_t ticket, mqtt::ReasonCode reason);
  void open(uint64_t ticket, bool ended_durable = false);
  void open_new(Connects::node_type node, bool ended_durable);
  void attach_when_stored(Connects::node_type node, Client& client, bool keep);
  void attach(PendingConnect&& pending, ClientConnection& connection, Client& client, bool present);
  void move_in(Client& client, SessionMoved& moved);
  ClientConnection* find_connecting(uint64_t ticket) const;
  std::unique_ptr<session::Session> make_session(const PendingConnect& pending);

  WorkerContext& context_;
  Connections& connections_;
  Sessions& sessions_;
  SubscribeHandler& subscriptions_;
  RouteReplica& routes_;
  Router& router_;
  DurableAcks& acks_;
  PublishResults& results_;
  Wills& wills_;
  SessionQuota& quota_;  // of all workers
  Directory directory_;  // of the sessions with this home
  Connects connects_;    // by ticket
};

}  // namespace ph::broker
