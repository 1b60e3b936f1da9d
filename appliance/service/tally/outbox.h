// Outbox: the tallies for one upstream: those of this node's own flows, and received ones with this node as a further
// hop. Only the latest tally of each path waits for a receiver, so an outage queues nothing. Event plane's loop.
//
// Counts leave at once. A watermark is held until the events that were here when it came have left. All watermarks of
// one moment share a barrier, and later ones wait for the next.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "port/event_source.h"
#include "port/tallies.h"
#include "service/tally/records.h"
#include "service/tally/target_totals.h"

namespace ph::tally {

class Outbox final : public port::TallySource {
 public:
  /// A steady flow has one tally in this interval. After a pause, kBurst of them may follow each other sooner.
  static constexpr Duration kInterval = 5s;
  static constexpr int kBurst = 5;

  /// The referenced objects outlive the outbox.
  struct Parts {
    Books& books;
    Records& records;
    UpstreamHistory& history;
    std::string node_name;
    std::vector<port::EventSource*> sources;
  };
  explicit Outbox(Parts parts);

  const UpstreamHistory& history() const { return parts_.history; }
  void changed(const Flow& flow) { changed_.insert(flow); }
  /// Brings the tallies up to date, as far as the rate permits.
  void update(Instant now);
  /// Limits the untraced events of each flow to those sent so far, if a receiver has left since the last call.
  void bound_untraced();

  void connected(const std::string& address, const link::Hello& hello) override;
  void repeat(const std::string& address, const NodeId& origin) override;
  std::optional<std::string> next(const std::string& address) override;

 private:
  /// The members are encoded, which takes a third of the memory. An empty watermark is none.
  struct Slot {
    std::string offered;  // the latest watermark
    std::string held;
    std::string tally;
    size_t hash = 0;  // of the tally that was last due
  };
  using Slots = std::map<std::string, Slot>;  // by the path to this node
  using Key = std::pair<Flow, std::string>;
  struct Round {
    bool received = false;
    std::set<Flow> waiting;
    std::set<Flow> held;
    std::vector<Book::Barrier> barriers;
  };
  struct Due {
    std::string node;
    std::set<Key> keys;
    Key last;  // the tallies take turns on a slow link
  };

  void history_changed();
  void end_uncounted_period();
  Hop make_hop(const Flow& flow, const TargetTotals& totals) const;
  void offer_own(const Flow& flow);
  void offer_received(const Flow& flow);
  void advance(Round& round, std::set<Flow>& changed);
  bool publish(const Flow& flow);

  const Parts parts_;
  const std::vector<const Book*> books_;
  const Book& arrivals_;
  std::map<Flow, Slots> slots_;
  std::set<Flow> changed_;
  Round own_;
  Round received_{.received = true};
  std::map<std::string, Due> due_;                // by address
  std::map<std::string, uint64_t> incarnations_;  // by address
  Instant paid_until_ = Instant::min();
  uint64_t older_seen_ms_;
};

}  // namespace ph::tally
