// Recorder: keeps the history of this node, stores it, and serves it. Event plane's loop.
//
// Charts must not wear out flash. The history is therefore stored only directly after events, which have caused writes
// themselves, and when the node stops. A crash costs the minutes since the last write; the charts show them as a gap.
#pragma once

#include <memory>
#include <optional>
#include <set>
#include <string>

#include "core/fleet/registry.h"
#include "port/keyed_store.h"
#include "port/loop.h"
#include "service/dashboard/load_meter.h"
#include "service/http/router.h"
#include "store/commit/committer.h"

namespace ph::dashboard {

class Recorder {
 public:
  static constexpr Duration kStoreEvery = 5min;

  /// Loads the stored history. The arguments outlive the recorder.
  Recorder(port::Loop& loop, port::KeyedStore& store, commit::Committer& committer, const fleet::Registry& gateways);

  void add_route(http::Router& router);
  /// Takes the arguments of LoadMeter::sample(). The status also needs `node`. `stranded_bytes`: of events that wait
  /// for a removed route or target.
  void sample(const admin::Status& status, const std::set<std::string>& peers, uint64_t stranded_bytes);
  void note_reload() { meter_.note_reload(); }
  /// Stores the history if that is due. `last`: the node stops.
  void save(bool last);
  // The present values, for the summary of this node.
  double events_rate() const { return meter_.events_rate(); }
  const Load& latest() const { return latest_; }

 private:
  port::Loop& loop_;
  commit::Committer& committer_;
  const fleet::Registry& gateways_;
  LoadMeter meter_;
  History history_;
  Load latest_;
  std::optional<Instant> saved_;
  std::shared_ptr<bool> writing_ = std::make_shared<bool>(false);  // a broken store must not collect requests
};

}  // namespace ph::dashboard
