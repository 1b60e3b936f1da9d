// Receiver: the side of a node that accepts events from other nodes, by both link protocols. Event plane's loop.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "core/event_routes/route_table.h"
#include "core/settings/settings.h"
#include "node/interest.h"
#include "node/ports.h"
#include "node/route_queues.h"
#include "node/storage.h"
#include "service/events/seen_events.h"
#include "service/link/category_shares.h"
#include "service/link/intake.h"
#include "service/link/link_server.h"
#include "service/link/peers.h"
#include "service/link/staging.h"
#include "service/lsd/lsd_server.h"
#include "store/chunk/files_sink.h"

namespace ph::node {

/// The objects that the receiver uses. Only pointers may be null.
struct ReceiverContext {
  const settings::Settings& settings;
  const route::RouteTable& routes;
  const Ports& ports;
  Storage& storage;
  RouteQueues& queues;
  relay::SeenEvents& seen;
  chunk::FilesSink* files = nullptr;
  relay::LocalInterest* interest = nullptr;  // of this node, for peers that ask
  std::shared_ptr<port::TlsContext> tls;     // of links
  uint64_t incarnation = 0;                  // a random number that differs in each run of the event plane
};

class Receiver {
 public:
  /// Requires settings.receiver. Errors: of the store, file.*.
  static Result<std::unique_ptr<Receiver>> open(const ReceiverContext& context);

  /// Listens. Errors: net.*.
  Result<> start();
  void stop();
  /// Applies a changed list of peers.
  void set_peers(const settings::Receiver& from);
  /// These records of a log are durable at the end of every path.
  void far_reached(const std::string& log, link::Range records);
  /// The topics that this node subscribes to at its peers may have changed.
  void interest_changed();

  /// Everything that takes part in group commits.
  std::vector<commit::Participant*> participants();

  // Each is null if the settings have no listener of its protocol.
  const relay::Intake* intake() const { return intake_.get(); }
  const relay::Staging* staging() const { return staging_.get(); }
  const relay::LinkServer* link_server() const { return link_server_.get(); }
  const relay::LsdServer* lsd_server() const { return lsd_server_.get(); }
  /// Null without a directory for received files.
  const relay::CategoryShares* shares() const { return shares_.get(); }

 private:
  Receiver() = default;
  Result<> open_link(const ReceiverContext& context);
  Result<> open_staging(const ReceiverContext& context);
  Result<> open_lsd(const ReceiverContext& context);

  std::unique_ptr<relay::Peers> peers_;  // null: links without TLS
  std::unique_ptr<relay::CategoryShares> shares_;
  std::unique_ptr<relay::Intake> intake_;
  std::unique_ptr<relay::Staging> staging_;
  std::unique_ptr<relay::LinkServer> link_server_;
  std::unique_ptr<relay::LsdServer> lsd_server_;
};

}  // namespace ph::node
