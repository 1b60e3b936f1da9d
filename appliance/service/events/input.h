// Input: the interface of everything that accepts events from the network. node/receiver.cc lists the protocols of
// [receiver], node/line_inputs.cc those of [[input]], and core/settings/inputs.h their addresses. Event plane's loop.
//
// An input stores an event in the log of its route, or in the files if the route has none. It acknowledges the event
// after the group commit. A reload that changes [receiver] or a route stops all inputs, and opens new ones.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "base/metric_values.h"
#include "core/settings/settings.h"
#include "port/dead_letters.h"
#include "port/keyed_store.h"
#include "port/loop.h"
#include "port/network.h"
#include "service/events/condition.h"
#include "service/events/entry_filters.h"
#include "service/events/intake_totals.h"
#include "service/events/work_lanes.h"
#include "store/chunk/files_sink.h"
#include "store/commit/committer.h"

namespace ph::relay {

class Input {
 public:
  virtual ~Input() = default;
  /// Listens. Errors: net.*.
  virtual Result<> start() = 0;
  /// Accepts nothing more.
  virtual void stop() = 0;
  /// Returns the parts of the input that take part in group commits.
  virtual std::vector<commit::Participant*> participants() { return {}; }

  /// Returns the number of durable events since the first start.
  virtual uint64_t events() const = 0;
  /// Returns the durable counters of the routes without a log, by name.
  virtual std::map<std::string, IntakeCounters> direct_counters() const = 0;
  /// Returns its table [[input]]; null for the inputs of [receiver].
  virtual const settings::LineInput* table() const { return nullptr; }
  /// Returns the numbers for the status, and for Prometheus. Without a table they belong to the part "receiver".
  virtual std::vector<MetricValue> metrics() const = 0;
  virtual void add_conditions(Conditions& to) const = 0;
};
using Inputs = std::vector<std::unique_ptr<Input>>;

/// The parts of a node from which a protocol opens its inputs. The referenced objects outlive the inputs, but the
/// context does not.
struct InputContext {
  const settings::Settings& settings;
  NodeId self;
  std::vector<IntakeRoute> routes;
  std::function<size_t(std::string_view category)> route_of;  // an index into `routes`; valid after a reload
  std::function<bool()> room;                                 // on the disk of the logs
  port::Loop& loop;
  port::Network& network;
  port::KeyedStore& store;
  commit::Committer& committer;
  chunk::FilesSink* files = nullptr;  // null: no directory for received files
  EntryFilters& filters;
  port::DiskQueue& disk;
  port::DeadLetters& dead_letters;
  LaneThreads lanes{};
};

/// Adds the inputs of one protocol that the settings have, if any. Errors: of the store, file.*, net.bad_address.
using OpenInputs = Result<> (*)(const InputContext& context, Inputs& to);

}  // namespace ph::relay
