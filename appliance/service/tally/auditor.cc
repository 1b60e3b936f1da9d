#include "service/tally/auditor.h"

#include <algorithm>
#include <utility>

#include "base/counted.h"
#include "service/tally/target_totals.h"

namespace ph::tally {
namespace {

constexpr size_t kUpstreamsMax = 32;  // of one flow, as many as it can have paths
constexpr size_t kCategoriesShown = 3;
constexpr std::string_view kFurtherOrigins = "further origins";

uint64_t events_behind(std::string_view code, const Row& row) {
  if (code == kMissingAlarm) return row.missing;
  return code == kUnconfirmedAlarm ? row.unconfirmed : 0;
}

void close_unverified(Finding& finding) {
  finding.unconfirmed_resolved = std::max(finding.unconfirmed.events, finding.open);
  finding.unverified = finding.open;
}

uint64_t surplus_of(const std::vector<Finding>& findings) {
  uint64_t events = 0;
  for (const Finding& finding : findings) events += finding.surplus + finding.doubt.surplus;
  return events;
}

uint64_t filtered_events(const FlowEntries& flow) {
  uint64_t events = 0;
  for (const Entry* entry : flow.entries)
    if (entry->book->kind() == Book::Kind::log) events += (*entry)[Count::filter];
  return events;
}

/// Returns the rows behind the alarms of one code, by their subjects.
std::map<std::string, std::vector<const Row*>> alarm_subjects(std::string_view code, const std::set<Flow>& flows,
                                                              const std::map<Flow, Row>& rows) {
  std::map<std::string, std::vector<const Row*>> out;
  for (const Flow& flow : flows) {
    const Row& row = rows.at(flow);
    if (events_behind(code, row) == 0) continue;
    const std::string about = "origin " + origin_name(row);
    out[out.size() < Auditor::kAlarmsMax || out.contains(about) ? about : std::string(kFurtherOrigins)].push_back(&row);
  }
  return out;
}

}  // namespace

Auditor::Auditor(Books& books, Records& records, port::Loop& loop, std::string node_name, TargetsOf targets_of,
                 SignOf sign_of)
    : books_(books),
      book_(books.book(Book::Kind::arrivals)),
      records_(records),
      loop_(loop),
      node_name_(std::move(node_name)),
      targets_of_(std::move(targets_of)),
      signs_(std::move(sign_of)) {}

// --- arrivals

Auditor::Arrivals& Auditor::arrivals_of(const Entry& entry) {
  const auto [at, is_new] = arrivals_.try_emplace(&entry);
  if (is_new) {
    at->second.ends_here = !targets_of_(category_of(entry.flow->flow)).here.empty();
    at->second.recent[0].skip(entry.newest_ms);
    at->second.last_at = loop_.now();
  }
  return at->second;
}

RecentArrivals& Auditor::recent_of(const Entry& entry, const Tally& tally) {
  auto& all = arrivals_of(entry).recent;
  const uint64_t upstream = tally.hops.front().upstream;
  if (!all.contains(upstream)) {
    if (all.size() > kUpstreamsMax) all.clear();
    all[upstream].skip(entry.newest_ms);
    if (auto first = all.extract(0)) all[upstream] = std::move(first.mapped());
  }
  return all[upstream];
}

void Auditor::arrived(const event::Block& block, uint64_t events, port::TallySink::Arrival arrival) {
  using Arrival = port::TallySink::Arrival;
  if (block.gap || events == 0 || block.id.origin.bytes() == books_.self()) return;
  Entry* const entry = book_.entry(block.id.origin.bytes(), block.category);
  if (!entry) return;
  const auto accepted_ms = static_cast<uint64_t>(to_unix_ms(block.accepted_at));
  if (arrival == Arrival::duplicate) {
    entry->duplicate_ms = std::max(entry->newest_duplicate_ms(), accepted_ms);
    return books_.add_to_group(*entry, Count::duplicate, events);
  }
  Arrivals& arrivals = arrivals_of(*entry);
  entry->newest_ms = std::max(entry->newest_ms, accepted_ms);
  books_.add_to_group(*entry, arrival == Arrival::adopted ? Count::adopted : Count::taken, events);
  if (arrival == Arrival::adopted || !arrivals.ends_here) return;
  books_.add_to_group(*entry, Count::stored, events);
  arrivals.last_at = loop_.now();
  for (auto& [upstream, recent] : arrivals.recent) {
    const size_t before = recent.runs();
    runs_ >= kRunsMax ? recent.skip(accepted_ms) : recent.add(block.id, events, accepted_ms, loop_.now());
    runs_ += recent.runs() - before;
    if (before == 0) with_runs_.insert(&arrivals);
  }
}

void Auditor::forget_arrivals(Instant before) {
  runs_ = 0;
  std::erase_if(with_runs_, [&](Arrivals* arrivals) {
    const size_t others = runs_;
    for (auto& [upstream, recent] : arrivals->recent) {
      recent.forget_before(before);
      runs_ += recent.runs();
    }
    return runs_ == others;
  });
}

// --- views

std::optional<View> Auditor::view_of(const Flow& flow) {
  const Entry* const entry = book_.find(flow);
  const FlowRecord* const record = records_.find(flow);
  const Exit* const exit = record ? record->exit(Exit::kHere) : nullptr;
  if (!entry || !exit) return std::nullopt;
  const auto is_open = [](const Finding& finding) { return finding.missing > finding.resolved; };
  if (!exit->routed && std::ranges::none_of(record->findings, is_open)) return std::nullopt;
  // The events of a failed commit are not counted, and arrive again.
  if (std::exchange(failed_groups_, books_.failed_groups()) != books_.failed_groups()) forget_arrivals(Instant::max());
  const RouteTargets& targets = targets_of_(category_of(flow));
  View view{.flow = flow,
            .node = std::string(books_.self()),
            .name = node_name_,
            .stored = (*entry)[Count::stored],
            .duplicates = (*entry)[Count::duplicate],
            .merges = targets.merges,
            .files = targets.files,
            .bounds = exit->bounds,
            .tallies = record->tallies,
            .findings = record->findings,
            .duplicates_ms = entry->newest_duplicate_ms()};
  if (!exit->routed) view.bounds.add({.elsewhere = kNumberMax / 2, .newest_ms = kNumberMax});
  if (view.tallies.empty() && !records_.is_relay(origin_of(flow)) && !adoption_adds_up(category_of(flow)))
    view.bounds.adopted = (*entry)[Count::adopted];
  if (view.tallies.empty() && view.stored + view.bounds.adopted == 0) return std::nullopt;
  for (Received& received : view.tallies) {
    received.ahead = recent_of(*entry, received.tally).ahead_of(received.tally.passed);
    view.quiet = signs_.stamp(received, loop_.now(), books_.now_ms()).vouched() > arrivals_of(*entry).last_at;
  }
  for (const std::string& target : targets.here) {
    TargetTotals totals = totals_of(books_of(books_, std::span(&target, 1)), flow);
    view.lost = std::max(view.lost, totals.lost);
    if (totals.queued + sum(totals.drops) <= view.queued + sum(view.drops)) continue;
    view.queued = totals.queued;
    view.dead_letters = totals.dead_letters;
    view.drops = std::move(totals.drops);
  }
  // A route that leads only to files has no queue whose totals would have the drops of its filters.
  if (targets.files && view.drops.empty())
    if (const uint64_t filtered = filtered_events(*entry->flow); filtered > 0) view.drops = {filtered};
  return view;
}

std::vector<View> Auditor::views() {
  std::vector<View> out;
  for (const auto& [flow, entry] : book_.entries())
    if (std::optional<View> view = view_of(flow)) out.push_back(std::move(*view));
  return out;
}

void Auditor::set_members(std::vector<View> views) {
  for (const auto& [flow, earlier] : std::exchange(members_, {})) changed_.insert(flow);
  for (View& view : views) {
    changed_.insert(view.flow);
    std::vector<View>& of_flow = members_[view.flow];
    of_flow.push_back(std::move(view));
  }
}

// --- comparisons

void Auditor::change_flows_of(const std::string& origin) {
  for (auto it = rows_.lower_bound(origin); it != rows_.end() && it->first.starts_with(origin); ++it)
    changed_.insert(it->first);
}

void Auditor::changed(const Flow& flow) {
  const FlowRecord* const record = records_.find(flow);
  if (!record || !record->exit(Exit::kHere)) return;
  any_changed_ = true;
  changed_.insert(flow);
  if (record->tallies.empty()) return;
  const Hop& origin = record->tallies.back().tally.hops.front();
  if (first_tallies_.size() >= Books::kFlowsMax) first_tallies_.clear();
  auto& named = first_tallies_[origin.name];
  const auto [first, is_new] = named.try_emplace(origin.node, record->first_ms);
  first->second = std::min(first->second, record->first_ms);
  if (!is_new) return;
  for (const auto& [other, first_ms] : named) change_flows_of(other);  // see is_replaced()
}

void Auditor::set_unproven(const Tally& tally, const std::string& sender) {
  const std::pair key(tally.flow(), sender);
  const bool is_new = !unproven_.contains(key);
  if (targets_of_(tally.category).here.empty() || (is_new && unproven_.size() == kUnprovenMax)) return;
  unproven_changed_ = unproven_changed_ || is_new;
  const Hop& origin = tally.hops.front();
  Row& row = unproven_[key];
  row.flow = key.first;
  row.origin = origin.name;
  row.taken = row.unknown = origin.sent + origin.queued + sum(origin.drops);
  row.tally_ms = tally.made_ms;
  row.reason = sender + " brings no valid statement of this origin, so its events are stored as those of " + sender;
}

void Auditor::end_unproven(const Flow& flow, const std::string& sender) {
  if (!unproven_.empty() && unproven_.erase({flow, sender}) > 0) unproven_changed_ = true;
}

/// Two nodes may have one name, so this turns no row into "missing" or "complete".
bool Auditor::is_replaced(const std::vector<Received>& tallies) const {
  if (tallies.empty()) return false;
  const Tally& tally = tallies.back().tally;
  const auto named = first_tallies_.find(tally.hops.front().name);
  return named != first_tallies_.end() && std::ranges::any_of(named->second, [&](const auto& other) {
           return other.first != tally.hops.front().node && other.second > tally.made_ms;
         });
}

/// Marks the flows whose rows have changed by a sign of life, by its absence, or by a step of this node's clock.
void Auditor::note_time() {
  constexpr std::chrono::milliseconds kClockStepMin = 2s;
  const Instant now = loop_.now();
  const WallTime wall = loop_.wall_now();
  const auto passed = std::chrono::floor<std::chrono::milliseconds>(now - std::exchange(clocks_read_at_, now));
  std::vector<std::string> origins = signs_.update(now);
  const bool stepped = std::chrono::abs(wall - std::exchange(wall_then_, wall) - passed) >= kClockStepMin;
  if (stepped || std::ranges::count(origins, "") > 0) origins = {""};
  for (const std::string& origin : origins) change_flows_of(origin);
}

void Auditor::add_presence(Row& row) {
  const SignsOfLife::Node* const origin = signs_.find(origin_of(row.flow));
  if (!origin) return;
  const bool heard = origin->last.at != Instant::min();
  if (heard) row.heard_ms = excess(books_.now_ms(), static_cast<uint64_t>((loop_.now() - origin->last.at) / 1ms));
  const FlowRecord* const record = records_.find(row.flow);
  const bool retired = origin->last.retired || (record && record->retired && (origin->last.down || origin->overdue));
  if (record && record->retired != retired) records_.change(row.flow).retired = retired;
  row.retired = retired && row.missing + row.unconfirmed == 0;
  // Only the time of its tally vouches for this row, and no sign will report the end of that.
  if (origin->overdue && row.state > State::stale) changed_.insert(row.flow);
}

std::optional<Row> Auditor::compare_flow(const Flow& flow, const std::vector<const View*>& others) {
  const std::optional<View> own = view_of(flow);
  std::vector<const View*> views;
  const auto add = [&views](const View& view) {
    if (std::ranges::count(views, view.node, &View::node) == 0) views.push_back(&view);
  };
  if (own) add(*own);
  for (const View* view : others) add(*view);
  if (const auto members = members_.find(flow); members != members_.end())
    for (View& view : members->second) {
      for (Received& received : view.tallies) signs_.stamp(received, loop_.now(), books_.now_ms());  // it may be old
      add(view);
    }
  if (views.empty()) return std::nullopt;
  std::vector<Finding> findings = views.front()->findings;
  const bool replaced = is_replaced(views.front()->tallies);
  Row row = compare(views, findings, {books_.now_ms(), replaced, adoption_adds_up(category_of(flow))});
  add_presence(row);
  if (own)
    for (const Received& received : own->tallies)
      if (const auto agreed = row.agreed.find(received.tally.hops.front().upstream);
          agreed != row.agreed.end() && agreed->second == received.tally.passed.sent)
        recent_of(*book_.find(flow), received.tally).confirm(received.tally.passed);
  if (own && findings != own->findings) {
    // A surplus that a crash erased would hide the next loss.
    const bool urgent = row.missing + row.unconfirmed > 0 || surplus_of(findings) != surplus_of(own->findings);
    records_.change(flow, urgent ? Duration() : Records::kWriteDelay).findings = std::move(findings);
  }
  return row;
}

void Auditor::update() {
  forget_arrivals(loop_.now() - RecentArrivals::kKept);
  note_time();
  if (!std::exchange(unproven_changed_, false) && changed_.empty()) return;
  compare_changed();
  if (sum_up_adoption()) compare_changed();
}

/// Without a statement, the events of a relay are stored under its own id. They may be of any origin behind it. But if
/// the origins of a category together lack exactly as many, each has got all of its own here. That needs all origins:
/// the 100 events of an old gateway must not stand in for 100 that a new one has lost.
bool Auditor::sum_up_adoption() {
  if (book_.total(Count::adopted) == 0) return false;
  std::map<std::string, uint64_t, std::less<>> unexplained;
  for (const auto& [flow, entry] : book_.entries())
    if (entry[Count::adopted] > 0) unexplained[std::string(category_of(flow))] += entry[Count::adopted];
  for (const auto& [flow, row] : rows_)
    if (const auto of = unexplained.find(category_of(flow)); of != unexplained.end()) of->second -= row.adopted;
  std::set<std::string, std::less<>> explained;
  for (const auto& [category, events] : unexplained)
    if (events == 0) explained.insert(category);
  for (const auto& [key, row] : unproven_) explained.erase(std::string(category_of(row.flow)));
  if (explained == adopted_arrived_) return false;
  adopted_arrived_ = std::move(explained);
  for (const auto& [flow, entry] : book_.entries())
    if (unexplained.contains(category_of(flow))) changed_.insert(flow);
  return true;
}

void Auditor::compare_changed() {
  for (const Flow& flow : std::exchange(changed_, {})) {
    alarmed_.erase(flow);
    rows_.erase(flow);
    std::optional<Row> row = compare_flow(flow, {});
    if (!row) continue;
    if (row->provisional) changed_.insert(flow);
    // A member that has no part in a flow cannot resolve its alarm.
    if (row->missing + row->unconfirmed > 0 && records_.find(flow)) alarmed_.insert(flow);
    rows_.emplace(flow, std::move(*row));
  }
}

std::vector<Row> Auditor::compare_all(const std::vector<View>& others) {
  std::map<Flow, std::vector<const View*>> shared;
  for (const View& view : others) shared[view.flow].push_back(&view);
  std::vector<Row> out;
  for (const auto& [flow, views] : shared) out.push_back(*compare_flow(flow, views));
  for (const auto& [flow, views] : shared) changed_.insert(flow);
  update();
  for (const auto& [flow, row] : rows_)
    if (!shared.contains(flow)) out.push_back(row);
  for (const auto& [key, row] : unproven_) out.push_back(row);
  return out;
}

std::optional<Row> Auditor::verdict_of(ByteView origin) const {
  std::optional<Row> out;
  for (auto it = rows_.lower_bound(Flow(origin)); it != rows_.end() && it->first.starts_with(origin); ++it)
    add_flow(out, it->second);
  return out;
}

// --- alarms

void Auditor::add_conditions(relay::Conditions& to) const {
  for (const std::string_view code : {kMissingAlarm, kUnconfirmedAlarm})
    for (const auto& [about, rows] : alarm_subjects(code, alarmed_, rows_)) {
      std::string text;
      for (const Row* row : std::span(rows).first(std::min(rows.size(), kCategoriesShown))) {
        text.append(text.empty() ? "" : "; ").append("category ").append(category_of(row->flow)).append(": ");
        text += code == kMissingAlarm ? missing_text(*row) : counted(row->unconfirmed, "event") + ": " + row->reason;
      }
      if (rows.size() > kCategoriesShown) text += "; and " + std::to_string(rows.size() - kCategoriesShown) + " more";
      to.push_back({code == kMissingAlarm ? "events_missing" : "events_unconfirmed", about, std::move(text)});
    }
  if (refused() > 0)
    to.push_back({"path_audit_full", "path audit", "new pairs of origin and category are not counted"});
}

std::vector<std::string> Auditor::resolve(std::string_view code, std::string_view about) {
  std::vector<std::string> ended;
  for (const auto& [subject, rows] : alarm_subjects(code, alarmed_, rows_)) {
    if (!about.empty() && about != subject) continue;
    ended.push_back(subject);
    for (const Row* row : rows) {
      for (Finding& finding : records_.change(row->flow).findings) {
        if (code == kMissingAlarm) finding.resolved = finding.missing;
        if (code == kUnconfirmedAlarm) close_unverified(finding);
      }
      changed(row->flow);
    }
  }
  // Planned changes, such as a retired receiver, leave unknown events without an alarm.
  for (const auto& [flow, row] : rows_) {
    const std::string subject = "origin " + origin_name(row);
    const FlowRecord* const record = records_.find(flow);
    if (code != kUnconfirmedAlarm || !record || (!about.empty() && about != subject)) continue;
    const bool retires = !row.retired && row.state <= State::stale && is_replaced(record->tallies);
    if (row.unknown == 0 && !retires) continue;
    if (std::ranges::count(ended, subject) == 0) ended.push_back(subject);
    for (Finding& finding : records_.change(flow).findings) close_unverified(finding);
    if (retires) records_.change(flow).retired = true;
    changed(flow);
  }
  std::erase_if(unproven_, [&](const auto& entry) {
    const std::string subject = "origin " + origin_name(entry.second);
    if (code != kUnconfirmedAlarm || (!about.empty() && about != subject)) return false;
    if (std::ranges::count(ended, subject) == 0) ended.push_back(subject);
    return true;
  });
  update();
  return ended;
}

}  // namespace ph::tally
