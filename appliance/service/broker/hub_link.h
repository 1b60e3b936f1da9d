// The broker's side of a cluster (service/cluster/docs/routing.md).
//
//   ClusterState   the values that the hub and the workers share without messages
//   HubPort        the functions of the hub that the Broker calls
//   HubLink        one worker's requests and reports to the hub
#pragma once

#include <atomic>
#include <boost/unordered/unordered_flat_map.hpp>
#include <functional>
#include <mutex>

#include "core/cluster/filter_summary.h"
#include "core/cluster/hybrid_clock.h"
#include "core/mqtt_topics/filter_index.h"
#include "service/broker/journal.h"
#include "service/broker/options.h"
#include "service/broker/worker_mail.h"

namespace ph::broker {

struct Client;
class DurableSessions;

/// Stands for the hub in the records of sessions that have got a message (m/h/, m/k/).
inline constexpr uint64_t kHubUid = UINT64_MAX;

/// Returns whether messages of the topic stay on their node. The outcome of a command and the events of a client do
/// not, because their application can be at another node than the gateway or the client.
inline bool node_local(ByteView topic) {
  if (!topic.starts_with("$SYS/") || topic.starts_with("$SYS/commands/")) return false;
  constexpr ByteView kNodes = "$SYS/brokers/";
  const size_t after_node = topic.starts_with(kNodes) ? topic.find('/', kNodes.size()) : ByteView::npos;
  return after_node == ByteView::npos || !topic.substr(after_node).starts_with("/clients/");
}

/// Returns at most `max` filters of an index for other sites, and whether there are more in `rest`.
template <class Index>
std::vector<std::string> exported_filters(const Index& index, size_t max, bool& rest) {
  std::vector<std::string> out;
  index.for_each_filter([&](std::string filter) {
    if (filter.starts_with("$SYS/")) return true;
    rest = out.size() == max;
    if (!rest) out.push_back(std::move(filter));
    return !rest;
  });
  return out;
}

/// Returns a text that is equal for equal owners of one session key; empty if the owner is unknown.
std::string owner_text(const session::Owner& owner);

/// Removes the entry in this turn, and releases its page when that is on disk. `durable` may be null without an entry.
void end_returned(const ReturnedEntry& entry, const session::Message& message, DurableSessions* durable);

/// Threads: any.
class ClusterState {
 public:
  struct Refused {
    bool empty() const { return false; }
  };
  static constexpr uint64_t kParkedBytesMax = uint64_t{32} << 20;

  /// Sets the filters of durable sessions on nodes that have to take a full spool first.
  void set_refused(topics::FilterIndex<Refused> index);
  /// Returns whether one of these filters matches the topic. Takes a lock only if there are any.
  bool refuses(ByteView topic);
  /// Returns whether so many messages wait for slow clients that the hub stops accepting those of other nodes.
  bool crowded() const { return parked_bytes.load(std::memory_order_relaxed) > kParkedBytesMax; }
  /// Returns false if the durable sessions of this node may belong to another one by now.
  bool owns_sessions(Instant now) const { return now < owned_until.load(std::memory_order_relaxed); }
  /// Returns false if another node may have a subscription that `filters` lacks. `now` must be exact.
  bool has_routes(Instant now) const { return now < routes_until.load(std::memory_order_acquire); }

  cluster::FilterSummary filters;
  cluster::HybridClock clock;
  std::atomic<bool> ready{false};  // the hub has a table of each other shard
  std::atomic<uint64_t> parked_bytes{0};
  Counter commands_denied;  // the hub's part of session::Counters::commands_denied
  std::atomic<uint64_t> gap_disconnects{0};
  std::atomic<Instant> owned_until{Instant::min()};
  std::atomic<Instant> routes_until{Instant::min()};
  std::atomic<bool> discarding{false};  // another node has the durable sessions, so they end here without their wills
  bool stand_in = false;                // the broker only passes the sessions of a failed node to other nodes

 private:
  std::atomic<bool> any_refused_{false};
  std::mutex mutex_;
  topics::FilterIndex<Refused> refused_;
};

class HubPort : public JournalMember {
 public:
  virtual WorkerMail& mail() = 0;

  // --- before the loops run, in this order
  /// Returns the version for the workers.
  virtual uint64_t restore_retained(const session::MessagePtr& message, uint64_t version) = 0;
  /// Continues the stored work of the hub. The workers have reported their sessions.
  virtual Result<> recover() = 0;
  /// Completes a message whose routing a crash has interrupted. `routed`: the hub has stored its copies.
  virtual void redo(const session::MessagePtr& message, uint64_t publisher, bool routed) = 0;
  virtual Result<> start() = 0;

  // --- on the hub's loop
  virtual void set_options(const BrokerOptions& options) = 0;
  /// As RouteReplica::filters(), for all nodes.
  virtual std::vector<std::string> filters(size_t max, bool& rest) = 0;
  /// Runs `done` when the peers that are up have the queued messages, or after a timeout.
  virtual void stop(port::Task done) = 0;
};

class HubLink {
 public:
  HubLink(WorkerMail& mail, ClusterState& cluster) : state(cluster), mail_(mail) {}

  /// `bytes`: memory that the message refers to.
  void send(ToHub message, size_t bytes = 0) { mail_.send(mail_.workers(), std::move(message), bytes); }
  bool full() const { return mail_.full(mail_.workers()); }

  /// Returns the number of a new request.
  uint64_t request();
  /// Runs `then` when the hub has answered the request; at once if it has.
  void after(uint64_t request, port::Task then);
  /// Runs `then` when the reachable nodes have all reports so far, or after a timeout.
  /// For a `subscription` it waits until each node has it, or knows that it may lack it.
  void when_known(port::Task then, bool subscription = false);
  void on(const HubReply& m);

  void report(const Client& client);
  /// Reports a subscription if the hub routes its messages. `subscription` is null if it has ended.
  void report(const Client& client, const std::string& filter, const session::Subscription* subscription);

  ClusterState& state;
  /// Never completes. With it, messages of other nodes wait for slow clients as events do (event_delivery.h).
  const PublishCompletionPtr paced = std::make_shared<PublishCompletion>([] {});

 private:
  WorkerMail& mail_;
  boost::unordered_flat_map<uint64_t, port::Task> open_;  // by request
  uint64_t last_request_ = 0;
};

}  // namespace ph::broker
