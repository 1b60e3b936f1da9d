// Receiver: the side of a node that accepts events from the network. It owns the inputs of all protocols.
// Event plane's loop.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "core/event_routes/route_table.h"
#include "core/settings/settings.h"
#include "node/interest.h"
#include "node/line_inputs.h"
#include "node/ports.h"
#include "node/route_queues.h"
#include "node/storage.h"
#include "service/events/input.h"
#include "service/events/seen_events.h"
#include "service/link/link_input.h"
#include "store/chunk/files_sink.h"

namespace ph::node {

/// Returns true if the targets of the route distinguish categories. MQTT topics without {category} do not.
bool distinguishes_categories(const settings::Route& route);
bool leads_to_files(const settings::Route& route);

/// The objects that the receiver uses. Only pointers may be null.
struct ReceiverContext {
  const settings::Settings& settings;
  const route::RouteTable& routes;
  const Ports& ports;
  Storage& storage;
  RouteQueues& queues;
  relay::SeenEvents& seen;
  relay::EntryFilters& filters;
  LineInputs& line_inputs;
  chunk::FilesSink* files = nullptr;
  relay::LocalInterest* interest = nullptr;  // of this node, for peers that ask
  EventTls tls;
  uint64_t incarnation = 0;  // a random number that differs in each run of the event plane
  port::TallySink* tallies = nullptr;
  relay::CommandSwitch* commands = nullptr;
  relay::Statements* statements = nullptr;
};

class Receiver {
 public:
  /// Errors: of the store, file.*.
  static Result<std::unique_ptr<Receiver>> open(const ReceiverContext& context);

  /// Listens. Errors: net.*.
  Result<> start();
  void stop();
  /// Applies a changed list of peers.
  void set_peers(const settings::Receiver& from);
  /// These records of a log are durable at the end of every path.
  void far_reached(const std::string& log, link::Range records);
  /// See relay::FarDebts::set_aside().
  void set_aside(const std::string& log, link::Range records, const port::DeadLetter& letter);
  /// The topics that this node subscribes to at its peers may have changed.
  void interest_changed();

  /// Everything that takes part in group commits.
  std::vector<commit::Participant*> participants();

  const relay::Inputs& inputs() const { return inputs_; }
  /// Returns one of inputs(); null if the settings have no `receiver.link`.
  const relay::LinkInput* link_input() const { return link_; }

 private:
  Receiver() = default;

  relay::Inputs inputs_;
  relay::LinkInput* link_ = nullptr;
};

}  // namespace ph::node
