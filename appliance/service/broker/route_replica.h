// RouteReplica: the routes of one worker. Its index maps filters to the subscriptions of this worker, and to its copies
// of all shared groups, whose members the workers announce to each other. It enters its filters in the node's
// WorkerFilters, and finds other workers there. See docs/routes.md and docs/shared.md.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <unordered_map>
#include <utility>
#include <vector>

#include "core/mqtt_topics/filter_index.h"
#include "core/mqtt_topics/shared_group.h"
#include "port/message_directory.h"
#include "service/broker/directory.h"
#include "service/broker/exclusive_filters.h"
#include "service/broker/node_indexes.h"
#include "service/broker/worker_context.h"

namespace ph::broker {

class RouteReplica {
 public:
  struct Subscriber {
    Client* client = nullptr;
    session::Subscription* subscription = nullptr;
  };
  using Groups = std::vector<std::unique_ptr<topics::SharedGroup>>;
  /// The routes of one filter.
  struct Node {
    std::vector<Subscriber> local;
    uint32_t durable = 0;            // number of durable sessions in `local`
    std::unique_ptr<Groups> groups;  // null: none
    bool empty() const { return local.empty() && !groups; }
  };

  RouteReplica(WorkerContext& context, NodeIndexes& indexes)
      : context_(context), shared_(indexes), exclusive_(context) {}
  ExclusiveFilters& exclusive() { return exclusive_; }

  // --- subscriptions of this worker. The map of the session owns `filter` and `subscription`.
  void add(Client& client, const std::string& filter, session::Subscription& subscription);
  void remove(Client& client, const std::string& filter, session::Subscription& subscription);
  /// Removes all subscriptions of a session that moves to the worker `to`, or ends (kNoWorker).
  void remove_all(Client& client, uint32_t to);
  /// Announces Client::member_state() to the shared groups of the session.
  void announce_online(Client& client);
  /// Call regularly: begins or ends to report subscriptions to the SubscriptionHistory, if a reload
  /// requires that.
  void follow_links();

  // --- look-ups
  /// Calls visit(Node&) for each filter of this worker that the topic matches. `visit` must not change the routes. With
  /// `others`, returns the other workers with such filters.
  template <class Visit>
  WorkerFilters::Workers match(ByteView topic, bool others, Visit&& visit) {
    const uint64_t own = uint64_t{1} << context_.index;
    WorkerFilters::Workers found{own};
    if (others && shares()) found = shared_.filters.match(context_.index, topic);
    if ((found.subscribed | found.grouped) & own) index_.match(topic, std::forward<Visit>(visit));
    return {found.subscribed & ~own, found.durable & ~own};
  }
  topics::SharedGroup* find_group(const std::string& key);
  /// Returns the session of this worker if it is a member of any group; else null.
  Client* find_member(uint64_t uid) const;
  /// Returns at most `max` filters of all workers, and whether there are more in `rest`.
  std::vector<std::string> filters(size_t max, bool& rest);
  /// Returns a page of the filters of all workers, or only `filter` unless it is empty.
  port::TopicList list(const std::string& filter, const port::ListPage& page);

  // --- announcements of other workers
  void on(uint32_t from, const MemberAnnounced& m);
  void on(uint32_t from, const MemberLeft& m);

 private:
  void withdraw(Client& client, session::Subscription& subscription);
  void remember(const Client& client, const std::string& filter);
  void forget(const Client& client, const std::string& filter, Duration after);
  void join(Client& client, const std::string& filter, session::Subscription& subscription);
  void leave(Client& client, session::Subscription& subscription, uint32_t to);
  void set_member(const std::string& key, topics::SharedMember member, topics::MemberState state);
  void remove_member(const std::string& key, uint64_t uid);
  bool shares() const { return context_.mail.workers() > 1; }
  void share(topics::NodeIndex node);
  void note_change();

  WorkerContext& context_;
  NodeIndexes& shared_;
  ExclusiveFilters exclusive_;
  topics::FilterIndex<Node> index_;
  std::unordered_map<uint64_t, Client*> members_;  // sessions of this worker in any group, by uid
  bool reports_history_ = false;
};

}  // namespace ph::broker
