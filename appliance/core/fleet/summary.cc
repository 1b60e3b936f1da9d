#include "core/fleet/summary.h"

#include <algorithm>
#include <array>
#include <cstring>
#include <map>
#include <ranges>
#include <tuple>
#include <utility>

#include "base/ascii.h"
#include "base/mask.h"
#include "core/fleet/repeats.h"

namespace ph::fleet {
namespace {

constexpr std::array kByUrgency = {Trouble::missing, Trouble::silent, Trouble::away,   Trouble::unknown,
                                   Trouble::differs, Trouble::alarm,  Trouble::behind, Trouble::certificate};

bool is_selected(const Row& row, const Selection& s, Now now) {
  if (row.forgotten || (s.state && row.state(now.instant) != *s.state)) return false;
  if (s.trouble && !has_trouble(row, *s.trouble, now)) return false;
  if ((s.site && row.report.site != *s.site) || (s.via && row.via != *s.via)) return false;
  if (s.version && version_of(row) != *s.version) return false;
  if (!mask_matches(s.mask, row.name())) return false;
  if (s.part.empty()) return true;
  const std::string part = ascii_lower(s.part);
  return ascii_lower(row.name()).contains(part) || ascii_lower(row.report.site).contains(part);
}

/// Returns a number that is lower for a worse value. An unknown value comes last.
uint64_t rank(const Row& row, Order order, Now now) {
  const std::optional<link::NodeState>& state = row.report.state;
  switch (order) {
    case Order::urgency:
      for (size_t i = 0; i < kByUrgency.size(); ++i)
        if (has_trouble(row, kByUrgency[i], now)) return i;
      return row.record.revoked ? UINT64_MAX : kByUrgency.size() + (row.rate_is_current(now.instant) ? 1 : 0);
    case Order::contact:  // online gateways keep their places
      return row.state(now.instant) == State::online ? UINT64_MAX : UINT64_MAX - 1 - (now.instant - row.contact) / 1s;
    case Order::lag:
      return UINT64_MAX - row.totals.lag_ms / 1000;
    case Order::disk:
      return state ? state->disk_free_bytes.value_or(UINT64_MAX) : UINT64_MAX;
    case Order::certificate:
      return state ? state->certificate_end.value_or(UINT64_MAX) : UINT64_MAX;
    default:
      return 0;
  }
}

bool has_older_version(const Row* one, const Row* other) {
  const auto text = [](const Row* row) { return row->report.state ? row->report.state->version.c_str() : ""; };
  return ::strverscmp(text(one), text(other)) < 0;
}

}  // namespace

std::string_view version_of(const Row& row) {
  return row.report.state ? std::string_view(row.report.state->version) : std::string_view();
}

bool has_trouble(const Row& row, Trouble trouble, Now now) {
  if (row.record.revoked || trouble == Trouble::revoked) return row.record.revoked && trouble == Trouble::revoked;
  if (trouble == Trouble::differs) return row.record.differs();
  if (trouble == Trouble::missing || trouble == Trouble::unknown)
    return row.record.verdict && row.record.verdict->state == (trouble == Trouble::missing ? "missing" : "unknown");
  const State present = row.state(now.instant);
  if (trouble == Trouble::silent) return present == State::silent;
  if (trouble == Trouble::away) return present == State::away;
  if (present != State::online) return false;
  if (trouble == Trouble::behind) return std::cmp_greater(row.totals.lag_ms, kBehindAfter / 1ms);
  const std::optional<link::NodeState>& state = row.report.state;
  if (trouble == Trouble::alarm) return state && state->alarms_count > 0;
  const int64_t soon = std::max<int64_t>(to_unix_ms(now.wall) / 1000 + kCertificateNotice / 1s, 0);
  return state && state->certificate_end && *state->certificate_end < static_cast<uint64_t>(soon);
}

void Group::add(const Row& row, Now now) {
  ++gateways;
  revoked += row.record.revoked ? 1 : 0;
  if (row.record.revoked) return;
  differing += row.record.differs() ? 1 : 0;
  missing += has_trouble(row, Trouble::missing, now) ? 1 : 0;
  unknown += has_trouble(row, Trouble::unknown, now) ? 1 : 0;
  const State state = row.state(now.instant);
  ++(state == State::online ? online : state == State::away ? away : silent);
  if (state != State::online) return;
  alarmed += has_trouble(row, Trouble::alarm, now) ? 1 : 0;
  behind += has_trouble(row, Trouble::behind, now) ? 1 : 0;
  certificates_ending += has_trouble(row, Trouble::certificate, now) ? 1 : 0;
  totals.lag_ms = std::max(totals.lag_ms, row.totals.lag_ms);
  totals.waiting_bytes += row.totals.waiting_bytes;
  if (row.rate_is_current(now.instant)) totals.events_a_minute += row.totals.events_a_minute;
}

Group whole_fleet(const Registry& registry, Now now) {
  Group out;
  const Repeats repeats(registry, now.instant);
  for (const Row& row : registry.rows() | std::views::values) {
    if (row.forgotten) continue;
    out.add(row, now);
    out.totals.events_a_minute -= repeats.of(row);
  }
  return out;
}

std::vector<Group> groups(const Registry& registry, GroupBy by, Now now) {
  std::map<std::string_view, Group> named;
  const Repeats repeats(registry, now.instant);
  for (const Row& row : registry.rows() | std::views::values) {
    if (row.forgotten) continue;
    std::string_view name = version_of(row);
    if (by != GroupBy::version) name = by == GroupBy::site ? row.report.site : row.via;
    Group& group = named[name];
    group.add(row, now);
    group.totals.events_a_minute -= repeats.of(row);
  }
  std::vector<Group> out;
  out.reserve(named.size());
  for (auto& [name, group] : named) out.emplace_back(std::move(group)).name = name;
  std::ranges::stable_sort(out, std::greater(), [](const Group& g) {
    return std::tuple(g.missing, g.silent, g.away, g.unknown + g.differing + g.alarmed + g.behind, g.gateways);
  });
  return out;
}

std::vector<const Row*> select(const Registry& registry, const Selection& selection, Now now) {
  std::vector<std::pair<uint64_t, const Row*>> ranked;
  for (auto it = registry.rows().upper_bound(selection.after); it != registry.rows().end(); ++it)
    if (is_selected(it->second, selection, now))
      ranked.emplace_back(rank(it->second, selection.order, now), &it->second);
  if (selection.order != Order::name) std::ranges::stable_sort(ranked, {}, [](const auto& one) { return one.first; });
  const auto rows = ranked | std::views::values;
  std::vector<const Row*> out(rows.begin(), rows.end());
  if (selection.order == Order::version) std::ranges::stable_sort(out, has_older_version);
  if (selection.order == Order::site)
    std::ranges::stable_sort(out, {}, [](const Row* row) -> const std::string& { return row->report.site; });
  return out;
}

}  // namespace ph::fleet
