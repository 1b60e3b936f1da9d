// Targets: everything that pulls events from the sources of a node: its own files, its MQTT clients, and the upstreams
// of all protocols. Event plane's loop.
#pragma once

#include <memory>
#include <set>
#include <string>
#include <vector>

#include "core/settings/settings.h"
#include "node/interest.h"
#include "node/ports.h"
#include "node/received_files.h"
#include "node/route_queues.h"
#include "node/storage.h"
#include "port/event_source.h"
#include "port/message_sink.h"
#include "port/peers.h"
#include "service/events/output.h"
#include "service/events/tap.h"
#include "service/events/upstream_network.h"
#include "service/link/retained_exchange.h"
#include "service/link/upstream.h"

namespace ph::node {

/// The objects that the targets use. Only pointers may be null.
struct TargetsContext {
  const settings::Settings& settings;
  const Ports& ports;
  Storage& storage;
  Interest& interest;
  const RouteQueues& queues;
  std::vector<port::EventSource*> sources;
  const ReceivedFiles* files = nullptr;
  port::MessageSink* broker = nullptr;
  relay::Tap* tap = nullptr;
  EventTls tls;
  uint64_t incarnation = 0;  // a random number that differs in each run of the event plane
  const port::Peers* cluster = nullptr;
  port::RetainedState* retained = nullptr;
};

class Targets {
 public:
  /// Errors: of the store.
  static Result<std::unique_ptr<Targets>> open(const TargetsContext& context);
  /// Makes an object without targets.
  explicit Targets(const settings::Settings& settings) : settings_(settings) {}

  void start();
  /// Takes no more events from the sources. Events in flight may still be acknowledged until stop(): see drained().
  void finish();
  bool drained() const;
  /// Returns true if the files and MQTT clients of this node have all events that were taken for them.
  bool drained_here() const;
  void stop();
  /// Returns true while a target commits a cursor itself.
  bool settling() const;

  /// Both call the function of relay::Output for each target.
  void hurry(const port::EventSource& source) const;
  bool repeats_write(const port::EventSource& source) const;
  /// Returns the counters of a source, in which only the events that its target has count as delivered.
  port::TargetCounters counters_of(const port::EventSource& source) const;

  /// Asks an upstream, by its place in the settings, which topics of these categories it subscribes to.
  void ask(size_t upstream, const std::set<std::string>& categories);
  /// Returns the upstreams of all protocols, those of the link first.
  const std::vector<relay::UpstreamOutput*>& upstreams() const { return upstreams_; }
  const std::vector<relay::Upstream*>& links() const { return links_; }
  relay::CommandSwitch* commands() const { return commands_.get(); }
  /// Returns null for an object without targets.
  relay::RetainedExchange* retained() const { return retained_.get(); }
  /// Returns null if the node writes no files.
  const commit::DiskReserve* files_reserve() const { return files_ ? &files_->reserve() : nullptr; }
  /// See ReceivedFiles::after_share_commits().
  void after_share_commits(port::Task done) const { files_ ? files_->after_share_commits(std::move(done)) : done(); }
  /// Lets upstreams try refusing servers again, because credentials may have changed.
  void forget_refusals() const;
  /// Returns relay::UpstreamNetwork::failure_note() of an upstream.
  std::string failure_note(const std::string& upstream, std::string_view server = {}) const;

 private:
  port::Network& new_network(const settings::Upstream& upstream, const Ports& ports);
  Result<> open_mqtt(const TargetsContext& context);
  Result<> open_link(const settings::Upstream& from, const TargetsContext& context);
  Result<> open_server(const settings::Upstream& from, const TargetsContext& context);

  const settings::Settings& settings_;
  std::map<std::string, std::unique_ptr<relay::UpstreamNetwork>> networks_;  // by upstream
  const ReceivedFiles* files_ = nullptr;
  std::shared_ptr<relay::CommandSwitch> commands_;
  std::unique_ptr<relay::RetainedExchange> retained_;
  std::shared_ptr<void> connections_watch_;
  std::unique_ptr<relay::RenewedIds> renewed_ids_;
  std::vector<std::unique_ptr<relay::Output>> outputs_;  // the upstreams are the last ones
  std::vector<relay::UpstreamOutput*> upstreams_;
  std::vector<relay::Upstream*> links_;
};

}  // namespace ph::node
