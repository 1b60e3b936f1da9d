// Counts over the rows of a registry, and the selection and order of lists. Pure.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "core/fleet/registry.h"

namespace ph::fleet {

inline constexpr Duration kBehindAfter = 1min;                         // lag, as for `status --check`
inline constexpr Duration kCertificateNotice = std::chrono::days(30);  // before its end

struct Now {
  Instant instant;
  WallTime wall;

  WallTime wall_time_of(Instant then) const {
    return wall - std::chrono::duration_cast<std::chrono::milliseconds>(instant - then);
  }
};

/// A reason for an operator to look at a gateway. `alarm`, `behind` and `certificate` rest on its last report.
enum class Trouble : uint8_t { silent, away, alarm, behind, certificate, differs, revoked, missing, unknown };
bool has_trouble(const Row& row, Trouble trouble, Now now);

/// Gateways with a common site, relay or version.
struct Group {
  std::string name;
  uint64_t gateways = 0;
  uint64_t online = 0;
  uint64_t away = 0;
  uint64_t silent = 0;
  uint64_t revoked = 0;  // they are in no other number, except for `gateways`
  uint64_t differing = 0;
  uint64_t missing = 0;  // with this verdict
  uint64_t unknown = 0;
  uint64_t alarmed = 0;  // this number and those below count online gateways only
  uint64_t behind = 0;
  uint64_t certificates_ending = 0;
  Totals totals;

  void add(const Row& row, Now now);
};
Group whole_fleet(const Registry& registry, Now now);

enum class GroupBy : uint8_t { site, relay, version };
/// Returns the groups with missing events first, then by silent gateways, further troubles and name. The name of the
/// gateways without a relay, or without a known version, is empty.
std::vector<Group> groups(const Registry& registry, GroupBy by, Now now);

enum class Order : uint8_t { name, urgency, contact, lag, disk, certificate, version, site };

struct Selection {
  std::string mask = "*";  // of names
  std::string part;        // of name or site, in any case
  std::optional<State> state;
  std::optional<Trouble> trouble;
  std::optional<std::string> site, via, version;
  std::string after;  // only later names
  Order order = Order::name;
};
/// Returns the matching rows. Each order has the worst value first, and is by name among equal ones.
std::vector<const Row*> select(const Registry& registry, const Selection& selection, Now now);

/// Returns an empty string if the gateway reports no state.
std::string_view version_of(const Row& row);

}  // namespace ph::fleet
