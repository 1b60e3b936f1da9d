// The links of the map: makes the report of this node, and merges the reports of all nodes into rows
// (core/link/docs/reports.md). Pure.
#pragma once

#include <boost/json.hpp>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "codec/link/report.h"
#include "service/admin/status.h"
#include "service/http/router.h"

namespace ph::dashboard {

/// Calculates how fast counters grow, between the last two samples.
class Rates {
 public:
  using Counters = std::map<std::string, uint64_t>;
  void sample(Counters counters, Instant now);
  /// Returns the growth in a second; 0 if the counter is new or was reset.
  double of(const std::string& name) const;

 private:
  Counters before_;
  Counters latest_;
  Instant at_{};
  Duration span_{};
};

/// Returns the routes to upstreams, that with the highest lag first, and adds a sample to `rates`. Reads only `now`,
/// `routes` and `upstreams` of the status.
std::vector<link::RouteReport> route_reports(const admin::Status& status, Rates& rates, Instant now);

struct LinkRows {
  static constexpr size_t kRowsMax = 200;
  boost::json::array rows;  // worst first
  size_t count = 0;
};
/// Returns false if this node no longer sees the events that the gateway with this name has reported.
using RateIsCurrent = std::function<bool(const std::string& name)>;
/// Returns the state of the path audit for the events of the gateway with this name; empty if it has none.
using VerdictOf = std::function<std::string_view(const std::string& name)>;
/// Returns a row for each route in the newest report of each origin. `members`: the origins in this cluster.
LinkRows link_rows(const std::vector<link::Report>& reports, const std::set<NodeId>& members,
                   const RateIsCurrent& rate_is_current = nullptr, const VerdictOf& verdict_of = nullptr);
std::vector<http::Property> link_fields();

}  // namespace ph::dashboard
