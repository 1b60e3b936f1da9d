// Registry: one row for each gateway whose events reach this node or its cluster, by name (docs/README.md). Pure.
//
// Bound: Options::gateways_max rows; further names are refused and counted. While the registry is nine tenths full,
// sweep() deletes forgotten rows, and those of gateways that are not watched and have had no contact for kKeepCrowded.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "core/fleet/gateway.h"
#include "core/fleet/options.h"
#include "core/fleet/record.h"

namespace ph::fleet {

enum class State : uint8_t {
  online,
  away,    // its link or that of its relay has ended, or its reports are late
  silent,  // watched, and without contact for longer than its table permits
};

struct Row : Gateway {
  GatewayRecord record;  // derived from the tables, so it is neither stored nor sent

  std::optional<Duration> silent_after;    // nullopt: no table watches the gateway
  Instant shared_until = Instant::min();   // until then, two nodes count as using this name
  Instant refused_until = Instant::min();  // until then, this relay counts as passing on reports without the right

  bool cut_off = false;                // its relays are away
  bool first_hand = false;             // the contact is from a link of this node, not from another node of its cluster
  uint64_t change = 0;                 // Registry::changes() after the last one of this row
  std::optional<Instant> stored;       // the contact on disk; nullopt: the disk lacks more than a contact
  NodeId former;                       // the node id that had this name before
  Instant former_at = Instant::min();  // its last contact

  State state(Instant now) const;
  /// Returns false if the gateway has reported events, but nothing arrives from it any more. After a silent cut, its
  /// state changes only a heartbeat later. Only a receiver that has the link can tell, so it is true behind a relay.
  bool rate_is_current(Instant now) const;
};

class Registry {
 public:
  /// Longer than a relay needs to pass on the reports of 10,000 gateways. A longer heartbeat adds to it.
  static constexpr Duration kAwayAfter = 1min;
  /// A rate refers to the last five seconds, and a link notes its input as a contact every seven.
  static constexpr Duration kRateLasts = 20s;
  /// After a crash, the last contact of a gateway is too early by at most this time.
  static constexpr Duration kStoreEvery = 10min;
  /// Longer than relays keep the report of a lost gateway.
  static constexpr Duration kKeepForgotten = std::chrono::days(30);
  static constexpr Duration kKeepCrowded = 1h;
  /// The age of a row lacks its time in transit, so a copy from another node seems newer by up to this time.
  static constexpr Duration kTransit = 2s;
  /// For how long a refusal, and the use of a name by two nodes, are shown.
  static constexpr Duration kShownFor = 5min;

  using Rows = std::map<std::string, Row, std::less<>>;

  void configure(Options options);

  // --- from the links

  /// `via`: the sender, if the report is not its own.
  void reported(const link::Report& report, ByteView via, Instant now);
  /// Notes any sign of life of a sender. Senders of the first release send no reports.
  void heard(const NodeId& node, ByteView name, ByteView site, Instant now);
  /// The last connection of a sender has ended.
  void disconnected(const NodeId& node, ByteView name);
  /// A gateway has announced the `state_topic` of an upstream. The latest topic counts; an empty one only withdraws
  /// that of the same upstream.
  void announced(const std::string& name, StateTopic state);
  /// A sender has passed on a report of an origin that it may not relay.
  void refused_relay(ByteView name, Instant now);

  // --- from the disk, other nodes and the operator

  void restore(Gateway gateway);
  /// Takes the row of another node of the cluster if it is newer.
  void merge(Gateway gateway, Instant now);
  /// Requires a row with this name.
  void set_record(const std::string& name, GatewayRecord record) { rows_.at(name).record = std::move(record); }
  /// Forgets the gateways that match, until their next contact. Returns their names.
  std::vector<std::string> forget(ByteView mask, Instant now);

  /// Decides which gateways are silent or cut off, and deletes old rows. Call it once a second. The time before the
  /// first call makes no gateway silent, because this node could not hear it.
  void sweep(Instant now);

  struct Unstored {
    std::vector<const Row*> rows;  // valid until the next call that is not const
    std::vector<std::string> deleted;
  };
  /// Returns at most `rows_max` rows that the disk needs, and counts them as stored. `exact`: also for a newer contact.
  Unstored take_unstored(size_t rows_max, bool exact, Instant now);

  /// Includes forgotten rows.
  const Rows& rows() const { return rows_; }
  /// Returns null for an unknown or forgotten gateway.
  const Row* find(ByteView name) const;
  bool is_forgotten(ByteView name) const;
  const Options& options() const { return options_; }
  /// Returns nullopt if no table watches the name.
  std::optional<Duration> silent_after(ByteView name) const;
  uint64_t changes() const { return changes_; }
  /// Returns how often a new name has found no room.
  uint64_t refused() const { return refused_; }
  bool full(Instant now) const { return now < full_until_; }

 private:
  Row* row_for(const std::string& name, Instant now);
  void replace(Row& row, Gateway gateway, bool first_hand, Instant now);
  bool is_cut_off(const Row& row, Instant now) const;
  void set_down(Row& row, bool down);
  void set_state_topic(Row& row, StateTopic state);

  std::optional<Instant> started_;
  Options options_;
  Rows rows_;
  std::vector<std::string> deleted_;                // rows that are still on disk
  std::map<std::string, StateTopic> early_topics_;  // that a relay has brought before a report; at most gateways_max
  uint64_t changes_ = 0;
  uint64_t refused_ = 0;
  Instant full_until_ = Instant::min();
};

}  // namespace ph::fleet
