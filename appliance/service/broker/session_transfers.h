// SessionTransfers: a worker's part of session moves between nodes. It turns a session into a peer::MovedSession and
// back. The hub holds the lock of the session key meanwhile (service/cluster/docs/moves.md).
#pragma once

#include <map>
#include <optional>
#include <string>

#include "service/broker/moved_messages.h"
#include "service/broker/session_claims.h"

namespace ph::broker {

class SessionTransfers {
 public:
  SessionTransfers(WorkerContext& context, Sessions& sessions, SessionClaims& claims, SubscribeHandler& subscriptions,
                   Wills& wills, Journal* journal)
      : context_(context),
        sessions_(sessions),
        claims_(claims),
        subscriptions_(subscriptions),
        wills_(wills),
        timer_(context.loop.make_timer()) {
    if (journal) moved_.emplace(*context.durable, journal->store());
  }

  void on(const ExportSession& m);
  void on(ImportSession& m);

 private:
  void export_when_idle(const ExportSession& m, Instant deadline);
  session::KeptPage load_front(uint64_t uid, size_t maybe_sent, bool only_sent);
  void export_now(Client& client, const ExportSession& m);
  void unlock(const std::string& key);
  Client& install(const peer::MovedSession& moved, session::SessionRecord record,
                  const std::vector<session::KeptEntry>& inflight);
  void merge(Client& client, size_t maybe_sent, const std::vector<session::KeptEntry>& inflight);
  std::vector<session::KeptEntry> inflight_of(const peer::MovedSession& moved);

  WorkerContext& context_;
  Sessions& sessions_;
  SessionClaims& claims_;
  SubscribeHandler& subscriptions_;
  Wills& wills_;
  std::optional<MovedMessages> moved_;                             // a cluster always has a journal
  std::map<std::string, std::pair<ExportSession, Instant>> busy_;  // exports that wait, by key, with their deadlines
  std::unique_ptr<port::Timer> timer_;
};

}  // namespace ph::broker
