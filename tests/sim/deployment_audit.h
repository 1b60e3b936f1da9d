// AuditCheck: judges the product's path audit by the ledger, for each group of receivers, origin and category.
//
//   no false "missing"    it never exceeds the events that an accident has destroyed, at any second
//   no false "complete"   at random moments: the events that were acknowledged before its time have arrived
//   no false alarm        at the same moments: the cause of each alarm of each node has happened
//   no silent loss        at rest, each absent event is missing or dropped. Only a duplicate can hide one
//   an answer             at rest, no event is unknown or on the way, except in the cases of may_be_open()
#pragma once

#include <map>
#include <string>
#include <vector>

#include "core/tally/comparison.h"
#include "sim/deployment_run.h"

namespace ph::sim {

class AuditCheck {
 public:
  static constexpr const char* kRows = "audit rows";
  static constexpr const char* kUnknownRows = "audit rows that are unknown before any remedy";
  static constexpr const char* kRowsWithoutAnswer = "audit rows without an answer";

  /// Rows by Flow, whose `destination` is a group here.
  using Rows = std::map<Flow, tally::Row>;

  /// Watches the run from now on.
  explicit AuditCheck(DeploymentRun& run);
  /// Waits for the last tallies, and complains to the run. If a row has no answer, an operator then applies the
  /// remedies of docs/audit.md, closes the period, and further events follow. Adds the number of rows of each quality
  /// to `totals`.
  void finish(std::map<std::string, uint64_t>& totals);
  /// Asks the first machine of each group, with the views of the others.
  Rows rows() const { return rows_of(stage_); }

 private:
  static Rows rows_of(Stage& stage);
  void watch();
  void judge(const Rows& rows);
  void judge_complete(const Flow& flow, const tally::Row& row);
  void judge_alarms();
  bool has_cause(size_t host, std::string_view code) const;
  bool settle();
  bool may_be_open(const Flow& flow) const;
  std::map<Flow, FlowCounts> truth() const;
  std::vector<std::string> faults(std::map<std::string, uint64_t>& totals) const;

  DeploymentRun& run_;
  Stage& stage_;
  std::map<NodeId, size_t> groups_;  // of each node that has run
  std::map<Flow, uint64_t> missing_most_;
  std::vector<Instant> acknowledged_;  // by event: when the check has first seen that
  std::map<std::string, uint64_t> asked_;
};

}  // namespace ph::sim
