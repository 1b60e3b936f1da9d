// EntryFilters: applies the filters of the routes to events that reach this node from the network, before they are
// stored, and counts the dropped ones. It belongs to one version of the routes. Event plane's loop. The agent filters
// the lines of source files when it reads them (service/agent/conversions.h).
//
// Store: c/filter/<route>: u8 version 1, varint number of dropped events. It is written in the commit that
// acknowledges the events.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "base/result.h"
#include "core/filter/filter.h"
#include "core/intake/block_gate.h"
#include "core/settings/settings.h"
#include "port/keyed_store.h"

namespace ph::relay {

class EntryFilters {
 public:
  struct Flow {
    size_t route = 0;  // an index
    std::string category;
    std::string origin{};  // the bytes of a node id; empty: this node
    auto operator<=>(const Flow&) const = default;
  };
  using Dropped = std::map<Flow, uint64_t>;  // events
  using OnDropped = std::function<void(const Flow& flow, uint64_t events)>;

  /// Errors: of the store, filter.invalid.
  static Result<std::unique_ptr<EntryFilters>> open(const settings::Settings& settings, port::KeyedStore& store);

  /// Sets a callback that count() runs, so that it can add to the same commit.
  void on_dropped(OnDropped dropped) { on_dropped_ = std::move(dropped); }

  /// Returns null if the route has no filter. Pass the results of the filter to note().
  const std::shared_ptr<const filter::Filter>& filter_of(size_t route) const { return (*routes_)[route].filter; }
  void note(size_t route, const std::string& category, filter::Filter::LineCounts counts, Dropped& dropped);
  /// Returns the gate for events that already are blocks; null if no filter applies to them.
  intake::BlockGate* gate_of(size_t route) const { return (*routes_)[route].gate.get(); }
  /// Returns the parts of a block from another node that the gate of its route keeps. Requires that gate.
  std::vector<event::Block> filter_block(size_t route, const event::Block& block, Dropped& dropped);
  /// Masks the payload of a message. Returns false if the message is dropped.
  bool filter_message(size_t route, const std::string& category, Slice& payload, Dropped& dropped);
  /// Adds the new totals to the entries of a commit. Call the result with the success of that commit; the call may
  /// come after the end of this object.
  [[nodiscard]] std::function<void(bool durable)> count(Dropped dropped, port::WriteBatch& entries);

  /// Returns the durable number of events that the filters of a route have dropped, also with earlier settings.
  uint64_t dropped(size_t route) const { return (*routes_)[route].durable; }
  /// Returns the number of events with a mask overrun (filter.h) since open().
  uint64_t mask_overruns() const { return mask_overruns_; }
  /// Returns the name of this node, which the events that enter here carry.
  const std::string& node_name() const { return node_name_; }

 private:
  struct Route {
    std::string key;
    std::shared_ptr<const filter::Filter> filter;  // null: the route has none
    std::unique_ptr<intake::BlockGate> gate;
    uint64_t durable = 0;
    uint64_t next = 0;  // with the commits that have not ended
  };
  std::shared_ptr<std::vector<Route>> routes_ = std::make_shared<std::vector<Route>>();
  std::string node_name_;
  uint64_t mask_overruns_ = 0;
  OnDropped on_dropped_;
};

}  // namespace ph::relay
