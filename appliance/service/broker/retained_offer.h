// RetainedOffers: sends the retained messages that match new subscriptions. There may be far more of them than the
// queue or the output of a client may hold, so they are sent one after the other while the session's queue is empty,
// and continue when the client has read or acknowledged. A message that was replaced or cleared meanwhile is left out,
// because its successor was delivered live.
//
// Bounds: a pointer for each message that one filter matches, and as many filters as the session may have
// subscriptions. An iteration of the loop visits at most kNodesPerTurn topic levels for one session, so that a search
// for many messages, or in a deep tree of topics, delays the other clients of the worker by one such step only.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "core/session/session.h"
#include "service/broker/retained.h"

namespace ph::broker {

struct Client;
class RetainedMessages;
struct WorkerContext;

/// The retained messages that one session has not got yet.
struct RetainedOffer {
  /// A filter that has not been searched yet, and RetainedStore::changes() at the time of its subscription: later
  /// messages reach the session as live ones.
  struct Waiting {
    std::string filter;
    uint64_t changes = 0;
  };
  std::deque<Waiting> filters;
  std::string filter;                             // to which `search` and `messages` belong
  std::unique_ptr<RetainedStore::Search> search;  // null: `messages` is complete
  std::vector<session::MessagePtr> messages;
  size_t next = 0;         // first of `messages` that has not been sent
  uint64_t removals = 0;   // RetainedStore::removals() when the search began
  bool scheduled = false;  // continues in a later turn

  void finish_filter() {
    search.reset();
    messages.clear();
    next = 0;
  }
};

class RetainedOffers {
 public:
  RetainedOffers(WorkerContext& context, RetainedMessages& retained) : context_(context), retained_(retained) {}

  using Filters = std::vector<RetainedOffer::Waiting>;

  /// Selects the present messages for filters whose routes are in effect. Runs `then` when this worker has delivered
  /// all older values that were on their way to it; otherwise they would follow the retained ones.
  void select(std::vector<std::string> filters, std::move_only_function<void(Filters)> then);
  /// Begins to send the selected messages.
  void add(Client& client, Filters filters);
  /// Continues until the client has to read or acknowledge, or the turn's share is used up. If the connection has
  /// ended, the messages are queued as for any offline session, but displace no other message.
  void advance(Client& client);

 private:
  bool send_next(Client& client, const session::Subscription& subscription);
  void schedule();
  void run_next();

  WorkerContext& context_;
  RetainedMessages& retained_;
  session::Outgoing outgoing_;
  std::deque<std::pair<std::string, uint64_t>> scheduled_;  // key and uid of sessions, which may end meanwhile
  uint64_t awaited_changes_ = 0;                            // RetainedMessages::changes() at the last barrier
  bool posted_ = false;
};

}  // namespace ph::broker
