// Auditor: counts the events that arrive over links, and compares the flows that end at this node with their tallies.
// Event plane's loop.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "core/tally/comparison.h"
#include "core/tally/signs_of_life.h"
#include "port/tallies.h"
#include "service/events/condition.h"
#include "service/tally/records.h"

namespace ph::tally {

inline constexpr std::string_view kMissingAlarm = "events_missing";
inline constexpr std::string_view kUnconfirmedAlarm = "events_unconfirmed";

/// The targets of the route of a category.
struct RouteTargets {
  std::vector<std::string> links;
  std::vector<std::string> here;  // all others
  bool files = false;             // as in View
  bool merges = false;
};
using TargetsOf = std::function<const RouteTargets&(std::string_view category)>;

class Auditor {
 public:
  static constexpr size_t kRunsMax = 65'536;    // of recent arrivals; beyond it, a flow is exact only in its pauses
  static constexpr size_t kUnprovenMax = 4096;  // rows; further ones would not change the answer
  static constexpr size_t kAlarmsMax = 20;      // one more stands for all further origins

  /// The referenced objects outlive the auditor.
  Auditor(Books& books, Records& records, port::Loop& loop, std::string node_name, TargetsOf targets_of,
          SignOf sign_of);

  void arrived(const event::Block& block, uint64_t events, port::TallySink::Arrival arrival);
  void changed(const Flow& flow);
  /// Shows a flow as unknown, because nothing proves that the sender of its tally carries its origin.
  void set_unproven(const Tally& tally, const std::string& sender);
  void end_unproven(const Flow& flow, const std::string& sender);
  /// Compares the flows that have changed.
  void update();

  std::vector<View> views();
  /// Sets the views of the other members of the cluster, for all further comparisons.
  void set_members(std::vector<View> views);
  /// Returns whether a flow that ends here has changed since the last call.
  bool take_changed() { return std::exchange(any_changed_, false); }
  /// Compares all flows now, together with the views of further receivers.
  std::vector<Row> compare_all(const std::vector<View>& others = {});
  /// Returns the results of the last update().
  const std::map<Flow, Row>& rows() const { return rows_; }
  /// Returns their sum for one origin; nullopt if it has no verdict.
  std::optional<Row> verdict_of(ByteView origin) const;
  /// Returns the number of times since the start that a flow had no room.
  uint64_t refused() const { return books_.refused(); }

  void add_conditions(relay::Conditions& to) const;
  /// Accepts the losses behind an alarm; kUnconfirmedAlarm closes all unknown events as unverified. An empty `about`
  /// means each origin. Returns the subjects that have changed.
  std::vector<std::string> resolve(std::string_view code, std::string_view about);

 private:
  struct Arrivals {
    bool ends_here = false;
    /// By upstream of the origin, because their counts advance independently. 0: until the first tally.
    std::map<uint64_t, RecentArrivals> recent;
    Instant last_at{};
  };
  Arrivals& arrivals_of(const Entry& entry);
  RecentArrivals& recent_of(const Entry& entry, const Tally& tally);
  void forget_arrivals(Instant before);
  std::optional<View> view_of(const Flow& flow);
  void change_flows_of(const std::string& origin);
  void compare_changed();
  /// Returns true if rows have to be compared again.
  bool sum_up_adoption();
  bool adoption_adds_up(ByteView category) const { return adopted_arrived_.contains(category); }
  bool is_replaced(const std::vector<Received>& tallies) const;
  void note_time();
  void add_presence(Row& row);
  std::optional<Row> compare_flow(const Flow& flow, const std::vector<const View*>& others);

  Books& books_;
  Book& book_;
  Records& records_;
  port::Loop& loop_;
  const std::string node_name_;
  const TargetsOf targets_of_;
  SignsOfLife signs_;
  std::map<const Entry*, Arrivals> arrivals_;
  std::set<Arrivals*> with_runs_;
  size_t runs_ = 0;
  uint64_t failed_groups_ = 0;
  std::map<std::string, std::map<std::string, uint64_t>> first_tallies_;  // times, by name and id of the origin
  std::map<Flow, std::vector<View>> members_;
  std::set<Flow> changed_;
  std::map<Flow, Row> rows_;
  std::map<std::pair<Flow, std::string>, Row> unproven_;  // by flow and sender; each connection brings them again
  bool unproven_changed_ = false;
  std::set<Flow> alarmed_;
  std::set<std::string, std::less<>> adopted_arrived_;  // categories, as in Circumstances
  bool any_changed_ = false;
  Instant clocks_read_at_ = loop_.now();
  WallTime wall_then_ = loop_.wall_now();
};

}  // namespace ph::tally
