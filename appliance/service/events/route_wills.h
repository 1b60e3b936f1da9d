// RouteWills: tells the receivers of one route the wills that the route would take (service/link/docs/link_states.md).
// It appends them to the route's spool, so they get its filters, grants, relays and order. Event plane's loop.
//
// Bound: the spool has about RouteOffers::kWindowBytes of them that no link has passed on. Further changes wait here,
// one entry for each will, so a device that reconnects all through an outage fills no disk.
//
// Store key u/wills/<category>, without a value: a receiver may have wills of this route.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <set>
#include <vector>

#include "codec/event/retained_state.h"
#include "core/link/retained_digest.h"
#include "port/client_wills.h"
#include "service/events/route_offers.h"

namespace ph::relay {

class RouteWills {
 public:
  RouteWills(RouteOffers::Route route, NodeId self, port::ClientWills& wills, port::Loop& loop,
             commit::Committer& committer);
  /// Errors: of the store.
  Result<> load(port::KeyedStore& store);

  const std::string& category() const { return route_.category; }
  /// Call when a receiver may be new, or the route may take other topics. The first call sends all wills, and a later
  /// one their sum.
  void compare();
  /// Takes what a receiver asks for or reports about the wills of this route.
  void take(const link::RetainedRequest& request);
  /// Appends nothing more.
  void stop();
  bool writing() const { return commits_ > 0; }

 private:
  /// Sends all wills again.
  void restart();
  void take_published(const std::vector<uint64_t>& ids);
  std::optional<event::Block> block_of(uint64_t id) const;
  void write();
  bool has_room();
  void append_list(const event::WillList& list);
  void append(event::Block block);
  void commit();

  const RouteOffers::Route route_;
  const NodeId self_;
  port::ClientWills& wills_;
  port::Loop& loop_;
  commit::Committer& committer_;
  std::set<uint64_t> announced_;
  std::set<uint64_t> changed_;  // may differ from `announced_`
  event::WillList due_;         // its `sum` is only a flag here
  bool marked_ = false;         // the store has the key
  bool stopped_ = false;
  StreamId stream_;  // of the appended blocks, whose identity only has to be unique
  uint64_t appended_ = 0;
  std::optional<uint64_t> unsent_;  // sequence of the last block, until a link has passed it on
  size_t window_used_ = 0;
  size_t commits_ = 0;
  std::shared_ptr<void> watch_;  // null before the first link
  const std::unique_ptr<port::Timer> timer_;
  const std::shared_ptr<void> alive_ = std::make_shared<bool>();
};

}  // namespace ph::relay
