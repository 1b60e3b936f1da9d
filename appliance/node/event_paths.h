// EventPaths: the paths of events through a node for one version of its settings: agent and receiver, the queues of the
// routes, files, MQTT clients and upstreams. EventPlane replaces the whole object when the settings change.
//
// Open with open(), connect() and start(). End with finish(), stop() and, when ended() returns true, the destructor:
// the loop may go on. All members are for the event plane's loop, or for any thread while no loop runs.
#pragma once

#include <functional>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "core/event_routes/route_table.h"
#include "node/commit.h"
#include "node/interest.h"
#include "node/ports.h"
#include "node/received_files.h"
#include "node/receiver.h"
#include "node/route_queues.h"
#include "node/storage.h"
#include "node/targets.h"
#include "service/agent/agent.h"
#include "service/events/seen_events.h"
#include "service/events/tap.h"
#include "service/link/self_test_source.h"
#include "service/mirror/spool_copies.h"
#include "store/chunk/files_sink.h"

namespace ph::tally {
class PathAudit;
}

namespace ph::node {

class SpareLimits;

/// The broker, as far as the event plane uses it.
struct BrokerSide {
  port::MessageSink* sink = nullptr;  // null: the node has no broker
  Interest::CollectFilters collect_filters;
  mirror::Cluster cluster;
  port::RetainedState* retained = nullptr;  // null: the node has no broker
};

class EventPaths {
 public:
  /// Makes an object without sources, queues and targets, which uses no disk.
  EventPaths(SettingsPtr settings, const Ports& ports, Storage& storage);
  ~EventPaths();

  /// Opens everything that keeps events. Call it once. `queue_decisions`: the content of queues.json
  /// (queue_decisions.h). Errors: of the store, file.*, agent.*, chunk.*, spool.*.
  Result<> open(const std::string& queue_decisions);
  /// Opens the targets and the receiver. Errors: of the store, file.*.
  Result<> connect(const BrokerSide& broker, EventTls tls, LineInputs& line_inputs);
  /// Destroys what connect() made, before the broker is destroyed.
  void disconnect();
  /// Accepts and sends events. Errors: net.*; nothing was started then.
  Result<> start();

  /// Accepts nothing more, and takes no more events from the sources.
  void finish();
  /// Returns true when all events in flight are acknowledged: then none of them is uncertain after the next start.
  bool drained() const { return targets_->drained() && targets_->drained_here(); }
  /// Returns true when the files and MQTT clients of this node have all events that were taken for them.
  bool drained_here() const { return targets_->drained_here(); }
  /// Writes all cursors; `done` runs when they are durable.
  void stop(port::Task done);
  /// Returns true when no commit refers to a part of this object any more.
  bool ended() const;
  /// Returns true if a file share was mounted at a directory that is used as a local one. It needs new paths.
  bool has_new_share() const;

  const settings::Settings& settings() const { return settings_; }
  /// Every source of events, by the order of the settings.
  std::vector<port::EventSource*> sources() const;
  const route::RouteTable& routes() const { return routes_; }
  relay::Tap* tap() const { return tap_.get(); }  // null before open()
  /// Returns the function that finds the routes of an MQTT message, for any thread; null: no route has topics.
  std::shared_ptr<const relay::Tap::Match> match_topics() const;
  const relay::SeenEvents& seen() const { return *seen_; }
  chunk::FilesSink* files() const { return files_ ? &files_->sink() : nullptr; }  // null: no received files
  const relay::EntryFilters* filters() const { return filters_.get(); }           // null before open()
  const RouteQueues& queues() const { return *queues_; }
  agent::Agent* agent() const { return agent_.get(); }  // null: no source directory
  Interest& interest() const { return *interest_; }
  const Targets& targets() const { return *targets_; }
  Receiver* receiver() const { return receiver_.get(); }    // null: accepts no events from the network
  tally::PathAudit* audit() const { return audit_.get(); }  // null before connect()
  mirror::Status copies() const { return copies_ ? copies_->status() : mirror::Status{storage_.mirror_totals()}; }
  relay::SelfTestSource* self_test(const std::string& route, const std::string& target) const;

 private:
  std::set<std::string> directories_on_shares() const;
  Result<> open_agent();
  void measure_agent();
  void open_tap();
  Result<> open_audit();
  Result<> open_statements(const EventTls& tls);
  void open_self_tests();
  std::vector<commit::Participant*> participants() const;

  const SettingsPtr opened_with_;
  const settings::Settings& settings_ = *opened_with_;
  const Ports& ports_;
  Storage& storage_;
  const uint64_t incarnation_;
  const route::RouteTable routes_;
  std::unique_ptr<tally::Books> books_;
  std::unique_ptr<relay::SeenEvents> seen_;
  std::unique_ptr<relay::EntryFilters> filters_;
  std::set<std::string> on_shares_;  // the directories that had a share at open()
  std::unique_ptr<ReceivedFiles> files_;
  std::unique_ptr<RouteQueues> queues_;
  std::unique_ptr<agent::Agent> agent_;
  std::unique_ptr<port::Timer> agent_timer_;
  std::unique_ptr<Interest> interest_;
  std::unique_ptr<relay::Tap> tap_;
  std::vector<std::unique_ptr<relay::SelfTestSource>> self_tests_;
  std::unique_ptr<mirror::SpoolCopies> copies_;
  std::unique_ptr<tally::PathAudit> audit_;
  std::unique_ptr<relay::Statements> statements_;  // null: the node has no TLS
  std::unique_ptr<Targets> targets_;
  std::unique_ptr<Receiver> receiver_;
  std::unique_ptr<SpareLimits> spare_limits_;  // from start() to finish()
};

}  // namespace ph::node
