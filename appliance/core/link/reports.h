// Reports: the newest report of this node, and of each node whose events reach it (docs/reports.md). Pure.
//
// Bound: kWeightMax, where a report weighs 1 plus its routes. A sender may occupy as much as is free; further reports
// are refused. A report is deleted after kKeep, or after kKeepCrowded while more than half of the bound is in use.
// A peer can choose any node id, but not its name, so the origins of one name displace each other above kOfNameMax.
#pragma once

#include <map>
#include <string>
#include <vector>

#include <utility>
#include "base/time.h"
#include "codec/link/report.h"
#include "core/link/heartbeat.h"

namespace ph::link {

/// Returns true if the next report is late by two intervals. Each relay may delay a report by one interval.
inline bool is_overdue(const Report& report, Duration age) {
  return age > extra_silence(report) + kReportInterval * (2 + report.hops);
}
inline bool is_overdue(const Report& report) {
  return is_overdue(report, std::chrono::milliseconds(report.age_ms));
}

class Reports {
 public:
  static constexpr size_t kWeightMax = 131'072;
  static constexpr size_t kOfNameMax = 2 * (1 + Report::kRoutesMax);
  static constexpr Duration kKeep = std::chrono::days(7);
  static constexpr Duration kKeepCrowded = 1h;

  void set_own(Report report, Instant now) { own_ = {std::move(report), {}, now}; }
  /// Stores a report unless a newer one of its origin is there. Returns false if there is no room.
  bool receive(const NodeId& sender, Report report, Instant now);
  /// Marks the report of a sender whose last connection has ended.
  void disconnected(const NodeId& sender);
  void expire(Instant now);

  /// Returns all reports with their present age, that of this node first.
  std::vector<Report> list(Instant now) const;

  /// Returns the stored report of another node, whose `age_ms` is not current, and when it was made; null if there is
  /// none.
  std::pair<const Report*, Instant> find(const NodeId& origin) const;

  /// The position of a connection in its round over all origins.
  struct Cursor {
    NodeId origin;
    uint64_t known = 0;  // the receiver has the changes up to this one
    uint64_t round = 0;  // the last change before this round
  };
  Report own(Instant now) const { return own_.aged(now); }
  /// Returns the next report of another node that `receiver` lacks; nullopt ends a round.
  std::optional<Report> next_changed(const NodeId& receiver, Cursor& cursor, Instant now) const;

  const RelayLimit& relay_limit() const { return relay_limit_; }
  void set_relay_limit(const RelayLimit& limit) { relay_limit_ = limit; }

 private:
  using Name = std::pair<NodeId, std::string>;  // the relay, or zero for a report of the sender itself, and the name
  struct Entry {
    Report report;
    NodeId sender;
    Instant made{};
    uint64_t change = 0;
    Report aged(Instant now) const;
    Name name() const { return {sender == report.origin ? NodeId() : sender, report.name}; }
  };
  using Entries = std::map<NodeId, Entry>;  // by origin
  Entries::iterator erase(Entries::iterator entry);
  void amend(Entry& entry, bool down, uint32_t heartbeat_ms);
  void limit(const Name& name);

  Entry own_;
  Entries entries_;
  std::map<NodeId, size_t> weights_;             // by sender
  std::map<Name, std::vector<NodeId>> origins_;  // in the order of their last reports
  size_t weight_ = 0;
  uint64_t changes_ = 0;
  RelayLimit relay_limit_;
};

}  // namespace ph::link
