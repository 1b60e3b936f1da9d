#include "core/link/reports.h"

#include <algorithm>

#include "base/limits.h"
#include "codec/link/frames.h"

namespace ph::link {
namespace {

size_t report_weight(const Report& report) {
  return 1 + report.routes.size();
}

}  // namespace

Report Reports::Entry::aged(Instant now) const {
  Report out = report;
  out.age_ms = static_cast<uint32_t>(std::clamp<int64_t>((now - made) / 1ms, 0, UINT32_MAX));
  if (out.hops == 1 && is_overdue(out)) out.down = true;
  return out;
}

bool Reports::receive(const NodeId& sender, Report report, Instant now) {
  const NodeId origin = report.origin;
  const Instant made = now - std::chrono::milliseconds(report.age_ms);
  if (origin == own_.report.origin || report.hops >= limits::kHopsMax || now - made > kKeep) return true;
  ++report.hops;
  const auto known = entries_.find(origin);
  if (known != entries_.end() && origin != sender) {
    Entry& entry = known->second;
    // An age does not include the time in transit, so a copy that has gone round a circle of relays seems newer.
    const bool copy = entry.report.serial == report.serial;
    if (copy && entry.sender == sender) amend(entry, report.down, report.heartbeat_ms);
    if (copy || made <= entry.made) return true;
  }
  const size_t weight = report_weight(report);
  if (known == entries_.end() || weight > report_weight(known->second.report)) {
    const auto used = weights_.find(sender);
    if (weight_ + weight + (used == weights_.end() ? 0 : used->second) > kWeightMax) return false;
  }
  if (known != entries_.end()) erase(known);
  weight_ += weight;
  weights_[sender] += weight;
  const Entry& stored = entries_[origin] = {std::move(report), sender, made, ++changes_};
  origins_[stored.name()].push_back(origin);
  limit(stored.name());
  return true;
}

void Reports::limit(const Name& name) {
  const std::vector<NodeId> origins = origins_.at(name);
  size_t weight = 0;
  for (auto origin = origins.rbegin(); origin != origins.rend(); ++origin) {
    const auto entry = entries_.find(*origin);
    weight += report_weight(entry->second.report);
    if (weight > kOfNameMax) erase(entry);
  }
}

void Reports::amend(Entry& entry, bool down, uint32_t heartbeat_ms) {
  if (entry.report.down != down || entry.report.heartbeat_ms != heartbeat_ms) entry.change = ++changes_;
  entry.report.down = down;
  entry.report.heartbeat_ms = heartbeat_ms;
}

void Reports::disconnected(const NodeId& sender) {
  size_t relayed = weights_.contains(sender) ? weights_.at(sender) : 0;
  if (const auto known = entries_.find(sender); known != entries_.end() && known->second.sender == sender) {
    amend(known->second, true, 0);
    relayed -= report_weight(known->second.report);
  }
  if (relayed == 0) return;
  // Without their relay, the silence of these nodes no longer means that nothing has changed.
  for (auto& [origin, entry] : entries_)
    if (entry.sender == sender) amend(entry, entry.report.down, 0);
}

Reports::Entries::iterator Reports::erase(Entries::iterator entry) {
  const size_t weight = report_weight(entry->second.report);
  weight_ -= weight;
  if ((weights_[entry->second.sender] -= weight) == 0) weights_.erase(entry->second.sender);
  const auto named = origins_.find(entry->second.name());
  std::erase(named->second, entry->first);
  if (named->second.empty()) origins_.erase(named);
  return entries_.erase(entry);
}

void Reports::expire(Instant now) {
  const Duration keep = weight_ > kWeightMax / 2 ? kKeepCrowded : kKeep;
  for (auto it = entries_.begin(); it != entries_.end();) it = now - it->second.made > keep ? erase(it) : std::next(it);
  for (auto& [origin, entry] : entries_)
    if (entry.report.hops == 1 && is_overdue(entry.report, now - entry.made))
      amend(entry, true, entry.report.heartbeat_ms);
}

std::vector<Report> Reports::list(Instant now) const {
  std::vector<Report> out{own_.aged(now)};
  for (const auto& [origin, entry] : entries_) out.push_back(entry.aged(now));
  return out;
}

std::pair<const Report*, Instant> Reports::find(const NodeId& origin) const {
  const auto found = entries_.find(origin);
  if (found == entries_.end()) return {};
  return {&found->second.report, found->second.made};
}

std::optional<Report> Reports::next_changed(const NodeId& receiver, Cursor& cursor, Instant now) const {
  if (cursor.origin.is_zero()) cursor.round = changes_;
  for (auto it = entries_.upper_bound(cursor.origin); it != entries_.end(); ++it) {
    if (it->second.change <= cursor.known || it->first == receiver || it->second.sender == receiver) continue;
    cursor.origin = it->first;
    return it->second.aged(now);
  }
  cursor = {.known = cursor.round};
  return std::nullopt;
}

}  // namespace ph::link
