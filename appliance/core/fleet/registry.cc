#include "core/fleet/registry.h"

#include <algorithm>
#include <ranges>
#include <utility>

#include "base/mask.h"

namespace ph::fleet {
namespace {

bool same_report(const Gateway& one, const Gateway& other) {
  return one.report.serial != 0 && one.report.serial == other.report.serial && one.report.origin == other.report.origin;
}

/// Returns true if only numbers differ that change with most reports.
bool same_facts(const Gateway& one, const Gateway& other) {
  const auto &a = one.report.state, &b = other.report.state;
  const bool same_state =
      a && b ? a->version == b->version && a->certificate_end == b->certificate_end && a->alarms == b->alarms
             : !a && !b;
  return same_state && one.report.site == other.report.site && one.silent == other.silent &&
         one.forgotten == other.forgotten && one.state_topic == other.state_topic;
}

Duration away_after(const Gateway& gateway) {
  return Registry::kAwayAfter + link::extra_silence(gateway.report);
}

}  // namespace

State Row::state(Instant now) const {
  if (silent) return State::silent;
  return report.down || (cut_off && !via.empty()) || now - contact > away_after(*this) ? State::away : State::online;
}

bool Row::rate_is_current(Instant now) const {
  return totals.events_a_minute == 0 || !via.empty() || now - contact <= Registry::kRateLasts;
}

void Registry::configure(Options options) {
  if (options == options_) return;
  options_ = std::move(options);
  for (auto& [name, row] : rows_) row.silent_after = silent_after(name);
}

std::optional<Duration> Registry::silent_after(ByteView name) const {
  for (const Watch& watch : options_.watches)
    if (mask_matches(watch.name, name)) return watch.silent_after;
  return std::nullopt;
}

const Row* Registry::find(ByteView name) const {
  const auto found = rows_.find(name);
  return found == rows_.end() || found->second.forgotten ? nullptr : &found->second;
}

bool Registry::is_forgotten(ByteView name) const {
  const auto found = rows_.find(clean_name(name));
  return found != rows_.end() && found->second.forgotten;
}

/// Returns null if the name is new and has no room. A new row has the earliest possible contact.
Row* Registry::row_for(const std::string& name, Instant now) {
  if (const auto found = rows_.find(name); found != rows_.end()) return &found->second;
  if (name.empty()) return nullptr;
  if (rows_.size() >= options_.gateways_max) {
    ++refused_;
    full_until_ = now + kShownFor;
    return nullptr;
  }
  Row& row = rows_[name];
  row.contact = Instant::min();
  row.silent_after = silent_after(name);
  return &row;
}

void Registry::replace(Row& row, Gateway gateway, bool first_hand, Instant now) {
  if (gateway.report.origin != row.report.origin) {
    // A node that was installed again changes the id once. Two nodes with one name take turns.
    if (gateway.report.origin == row.former && gateway.contact < row.former_at + away_after(gateway))
      row.shared_until = now + kShownFor;
    row.former = row.report.origin;
    row.former_at = row.contact;
  }
  gateway.silent = (gateway.silent || row.silent) && row.silent_after && now - gateway.contact > *row.silent_after;
  if (gateway.state_topic.upstream.empty() && !gateway.forgotten) {
    auto early = early_topics_.extract(gateway.name());
    gateway.state_topic = early ? std::move(early.mapped()) : row.state_topic;
  }
  if (!same_facts(row, gateway)) row.stored.reset();
  static_cast<Gateway&>(row) = std::move(gateway);
  row.first_hand = first_hand;
  row.change = ++changes_;
}

void Registry::set_down(Row& row, bool down) {
  if (std::exchange(row.report.down, down) != down) row.change = ++changes_;
}

void Registry::set_state_topic(Row& row, StateTopic state) {
  if (row.state_topic == state) return;
  row.state_topic = std::move(state);
  row.stored.reset();
  row.change = ++changes_;
}

void Registry::announced(const std::string& name, StateTopic state) {
  if (const auto found = rows_.find(name); found != rows_.end() && !found->second.forgotten) {
    Row& row = found->second;
    if (!state.topic.empty() || state.upstream == row.state_topic.upstream) set_state_topic(row, std::move(state));
  } else if (state.topic.empty()) {
    early_topics_.erase(name);
  } else if (early_topics_.size() < options_.gateways_max) {
    early_topics_[name] = std::move(state);
  } else {
    ++refused_;
  }
}

void Registry::reported(const link::Report& report, ByteView via, Instant now) {
  Gateway gateway = gateway_of(report, via, now - std::chrono::milliseconds(report.age_ms));
  Row* const row = row_for(gateway.name(), now);
  if (!row) return;
  if (same_report(*row, gateway)) {
    if (row->forgotten) return;
    if (row->via == gateway.via) set_down(*row, report.down);
    if (row->report.state || !report.state) return;
    gateway.contact = row->contact;  // this copy has the state, which another relay had removed
  } else if (gateway.contact <= row->contact) {
    if (!via.empty() || row->forgotten) return;
    gateway.contact = row->contact;  // heard() was later than the making of the report
  }
  replace(*row, std::move(gateway), true, now);
}

void Registry::heard(const NodeId& node, ByteView name, ByteView site, Instant now) {
  Gateway gateway = gateway_of({.origin = node, .name = std::string(name), .site = std::string(site)}, {}, now);
  Row* const row = row_for(gateway.name(), now);
  if (!row) return;
  if (row->report.origin == node && !row->forgotten) {
    gateway.report = row->report;
    gateway.report.down = false;
    gateway.totals = row->totals;
  }
  replace(*row, std::move(gateway), true, now);
}

void Registry::disconnected(const NodeId& node, ByteView name) {
  const auto found = rows_.find(clean_name(name));
  if (found == rows_.end() || found->second.forgotten || found->second.report.origin != node) return;
  if (found->second.via.empty() && found->second.first_hand) set_down(found->second, true);
}

void Registry::refused_relay(ByteView name, Instant now) {
  if (const auto found = rows_.find(clean_name(name)); found != rows_.end())
    found->second.refused_until = now + kShownFor;
}

void Registry::restore(Gateway gateway) {
  Row& row = rows_[gateway.name()];
  static_cast<Gateway&>(row) = std::move(gateway);
  row.report.down = true;
  row.silent_after = silent_after(row.name());
  row.stored = row.contact;
}

void Registry::merge(Gateway gateway, Instant now) {
  Row* const row = row_for(gateway.name(), now);
  if (!row || (row->forgotten && (gateway.forgotten || same_report(*row, gateway)))) return;
  const bool newer = gateway.forgotten ? gateway.contact > row->contact || same_report(*row, gateway)
                                       : gateway.contact - kTransit > row->contact;
  if (newer) {
    replace(*row, std::move(gateway), false, now);
  } else if (!row->first_hand && !row->forgotten && !gateway.forgotten && gateway.contact + kTransit > row->contact) {
    if (!same_report(*row, gateway) && gateway.contact > row->contact)
      return replace(*row, std::move(gateway), false, now);
    set_down(*row, gateway.report.down);
    if (!gateway.state_topic.upstream.empty()) set_state_topic(*row, std::move(gateway.state_topic));
  }
}

std::vector<std::string> Registry::forget(ByteView mask, Instant now) {
  std::vector<std::string> out;
  for (auto& [name, row] : rows_) {
    if (row.forgotten || !mask_matches(mask, name)) continue;
    const link::Report last{.origin = row.report.origin, .name = name, .serial = row.report.serial};
    replace(row, {.report = last, .contact = now, .forgotten = true}, true, now);
    row.shared_until = Instant::min();
    out.push_back(name);
  }
  return out;
}

/// A gateway with two relays reports through both, but its row names only one. So the relays in its report count, too.
bool Registry::is_cut_off(const Row& row, Instant now) const {
  const Row* const via = row.via.empty() ? nullptr : find(row.via);
  if (!via) return false;
  bool sends_to_via = false, any_online = false, any_away = false;
  for (const link::RouteReport& route : row.report.routes)
    for (const auto& receiver : route.receivers) {
      const Row* const relay = find(receiver.node);
      if (!relay || relay == &row) continue;
      sends_to_via = sends_to_via || relay == via;
      (relay->report.down || now - relay->contact > away_after(*relay) ? any_away : any_online) = true;
    }
  if (via->report.down || now - via->contact > away_after(*via)) return !(sends_to_via && any_online);
  return any_away && !any_online;
}

void Registry::sweep(Instant now) {
  if (!started_) started_ = now;
  const bool crowded = rows_.size() * 10 >= size_t{options_.gateways_max} * 9;
  for (auto it = rows_.begin(); it != rows_.end();) {
    Row& row = it->second;
    const Duration age = now - row.contact;
    const bool expendable = row.forgotten ? age > kAwayAfter : !row.silent_after && age > kKeepCrowded;
    if ((crowded && expendable) || (row.forgotten && age > kKeepForgotten)) {
      deleted_.push_back(it->first);
      it = rows_.erase(it);
      continue;
    }
    row.cut_off = is_cut_off(row, now);
    // A shorter `silent_after` needs a moment to reach the gateway, which keeps its earlier heartbeat until then.
    const bool agreed = !row.report.down && age <= link::extra_silence(row.report) + 2 * link::kReportInterval;
    const bool overdue =
        !row.forgotten && !row.record.revoked && !agreed && row.silent_after && age > *row.silent_after;
    const bool silent = overdue && (row.silent || now - *started_ > *row.silent_after);
    if (std::exchange(row.silent, silent) != silent) row.stored.reset();
    ++it;
  }
}

Registry::Unstored Registry::take_unstored(size_t rows_max, bool exact, Instant now) {
  Unstored out{.deleted = std::exchange(deleted_, {})};
  std::erase_if(out.deleted, [this](const std::string& name) { return rows_.contains(name); });
  for (Row& row : rows_ | std::views::values) {
    if (out.rows.size() == rows_max) break;
    const bool ended = exact || now - row.contact > away_after(row);
    if (row.stored && (row.contact == *row.stored || (!ended && row.contact < *row.stored + kStoreEvery))) continue;
    row.stored = row.contact;
    out.rows.push_back(&row);
  }
  return out;
}

}  // namespace ph::fleet
