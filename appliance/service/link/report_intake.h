// ReportIntake: passes the reports and contacts of one connection to the map of links and to the registry of gateways,
// as far as the sender has the right to report them (core/link/docs/reports.md). Event plane's loop.
#pragma once

#include <memory>
#include <optional>
#include <set>
#include <string>
#include <tuple>

#include "codec/link/frames.h"
#include "core/fleet/registry.h"
#include "core/link/reports.h"
#include "port/tallies.h"
#include "service/link/peers.h"

namespace ph::relay {

class ReportIntake {
 public:
  /// Without a report for this time, other input counts as a contact: a long frame can delay the reports.
  static constexpr Duration kContactStep = 7s;

  struct Parts {
    NodeId self;
    const Peers* peers = nullptr;         // null: without TLS each sender may relay each origin
    link::Reports* reports = nullptr;     // null: all reports are refused
    fleet::Registry* gateways = nullptr;  // null: senders are not listed
    port::TallySink* tallies = nullptr;   // null: all tallies are refused
    port::Loop* loop = nullptr;           // null: all statements are ignored
  };
  explicit ReportIntake(const Parts& parts) : parts_(parts) {}

  /// Returns false if the report is refused. Requires an accepted HELLO, as does note_input().
  bool take(const link::Hello& sender, link::Report report, Instant now);
  /// Passes a tally to the path audit, if the sender may send its events.
  bool take(const link::Hello& sender, const link::Tally& tally);
  /// Passes the body of a STATEMENT to its check. Returns true if the connection must not be read until `go_on` runs:
  /// the arithmetic takes milliseconds, and a relay can bring thousands at once.
  bool take_statement(const link::Hello& sender, ByteView body, port::Task go_on);
  /// Returns true if new rules permit a tally that was refused, or may permit such a statement. A sender repeats a
  /// tally only if its numbers change, or on a new connection. Without that connection, the loss of events that were
  /// denied would raise no alarm.
  bool misses_tallies(const link::Hello& sender);
  /// Passes the announcement of a state topic to the registry. Returns false if it is refused.
  bool take(const link::Hello& sender, const link::Ask& announcement) const;
  /// `at`: when the last bytes of the sender arrived.
  void note_input(const link::Hello& sender, Instant at);

  /// Returns the HEARTBEAT for the sender if it is new: at first, and when limits or rights have changed.
  std::optional<link::Heartbeat> new_limits(const link::Hello& sender);

 private:
  using Permit = port::TallySink::Permit;
  Permit permit(const link::Hello& sender, const NodeId& origin, std::string_view name,
                std::string_view category) const;
  bool misses_statements(const link::Hello& sender);
  void list_relayed(const link::Hello& sender, const link::Report& report, Instant now) const;

  const Parts parts_;
  link::Heartbeat limits_;       // as sent
  uint64_t rules_revision_ = 0;  // at that time
  bool refused_ = false;         // a relayed report since
  /// The origins, their names and the categories of refused tallies.
  std::set<std::tuple<NodeId, std::string, std::string>> denied_flows_;
  uint64_t denied_revision_ = 0;                 // of the rules that deny them
  Instant contact_at_ = Instant::min();          // the last one that the registry has from this connection
  std::optional<uint64_t> statements_revision_;  // of the rules that have refused one
  std::unique_ptr<port::Timer> pause_;
};

}  // namespace ph::relay
