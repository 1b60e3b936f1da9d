#include "core/http_output/exchange.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdlib>
#include <utility>

#include "base/hash.h"
#include "core/http_output/distinct_times.h"
#include "core/http_output/otlp.h"

namespace ph::post {
namespace {

constexpr int64_t kMinuteNs = 60 * kSecondNs;
/// No stream of Loki is too far ahead for a younger time. By default that holds for 50 minutes.
constexpr int64_t kSafeAgeNs = 20 * kMinuteNs;
constexpr int64_t kCurrentNs = 5 * kMinuteNs;  // a younger time of acceptance counts as the current time
constexpr int64_t kLimitsLastNs = kMinuteNs;
constexpr unsigned kRefusalsBeforeGuess = 4;

bool marked(const std::vector<bool>& marks, const Outgoing& one) {
  return !marks.empty() && marks[one.offset];
}

void mark(std::vector<bool>& marks, const Outgoing& one) {
  marks.resize(one.entry().text.size() + 1);
  marks[one.offset] = true;
}

bool has_passed(const Outgoing& one) {
  return !one.replaced && marked(one.entry().refusals.passed, one);
}

/// Returns the oldest time that a refusal has certainly not refused as old.
int64_t first_passed(const TimeRefusal& refusal) {
  if (refusal.limit_ns) return *refusal.limit_ns + kSecondNs;
  return refusal.old || refusal.behind ? INT64_MAX : 0;
}

/// Notes that the ingester has not refused the times from `from_ns` to `last_ns`.
void mark_passed(const Group& group, int64_t from_ns, int64_t last_ns = INT64_MAX) {
  int64_t newest = 0;
  for (const Outgoing& one : group.events)
    if (!one.replaced && one.time_ns <= last_ns) newest = std::max(newest, one.time_ns);
  for (const Outgoing& one : group.events) {
    if (one.replaced || one.time_ns < from_ns || one.time_ns > last_ns) continue;
    RefusedTimes& refusals = one.entry().refusals;
    mark(refusals.passed, one);
    refusals.newest_passed_ns = std::max(refusals.newest_passed_ns, newest);
  }
}

/// Returns the number of events with their original time.
uint64_t originals_of(const Group& group) {
  return static_cast<uint64_t>(std::ranges::count(group.events, false, &Outgoing::replaced));
}

/// In this order no entry puts a later one behind, so the refused ones are the first.
void sort_by_time(Group& group) {
  const auto key = [](const Outgoing& one) { return one.replaced ? 0 : one.time_ns; };
  if (!std::ranges::is_sorted(group.events, {}, key)) std::ranges::stable_sort(group.events, {}, key);
}

}  // namespace

Exchange::Exchange(const Request& request, const BodyOptions& options, TimeLimits& limits, WallTime now)
    : request_(request),
      options_(options),
      limits_(limits),
      destination_(options.format == Format::otlp ? request.pieces.front().entry->block.category : request.destination),
      now_ns_(to_unix_ms(now) * kMillisecondNs + limits.clock_offset_ns) {
  std::vector<Group> groups = groups_of(request, options);
  for (Group& group : groups) apply_limits(group);
  if (options.format == Format::loki)
    plan_streams(std::move(groups));
  else
    rounds_.push_back({std::move(groups)});
}

// --- the limits of the server

TimeLimits::Scope Exchange::known(const std::string& name) const {
  const auto found = limits_.scopes.find(name);
  if (found == limits_.scopes.end()) return {};
  const TimeLimits::Scope& all = found->second;
  if (std::abs(now_ns_ - all.learned_ns) < kLimitsLastNs) return all;
  return {.learned_ns = now_ns_};
}

TimeLimits::Scope& Exchange::scope(const std::string& labels) {
  if (limits_.scopes.size() >= TimeLimits::kScopesMax) limits_.scopes.clear();
  return limits_.scopes[destination_ + labels] = known(destination_ + labels);
}

void Exchange::learn(const std::string& labels, const TimeRefusal& refusal) {
  TimeLimits::Scope& to = scope(labels);
  to.learned_ns = now_ns_;
  to.oldest_ns = refusal.limit_ns.value_or(to.oldest_ns);
  if (refusal.refused_from_ns > now_ns_) to.ahead_ns = std::min(to.ahead_ns, refusal.refused_from_ns - now_ns_);
}

/// A node with a wrong clock has no other source of an acceptable time.
void Exchange::read_clock(const http::Response& response, WallTime now) {
  if (const auto date = parse_http_date(response.fields.single("Date"));
      date && to_unix_ms(*date) > 0 && to_unix_ms(*date) < INT64_MAX / 2 / kMillisecondNs)
    limits_.clock_offset_ns = std::chrono::abs(*date - now) > 1min ? Duration(*date - now).count() : 0;
  now_ns_ = to_unix_ms(now) * kMillisecondNs + limits_.clock_offset_ns;
}

// --- requests

void Exchange::apply_limits(Group& group) {
  TimeLimits::Scope all = known(destination_);
  const int64_t oldest_of_stream = group.labels.empty() ? 0 : known(destination_ + group.labels).oldest_ns;
  const Entry* entry = nullptr;
  for (Outgoing& one : group.events) {
    if (options_.format == Format::otlp && std::exchange(entry, &one.entry()) != &one.entry())
      all = known(one.block().category);
    if (marked(one.entry().refusals.replaced, one) || one.time_ns - now_ns_ >= all.ahead_ns ||
        (one.time_ns < std::max(all.oldest_ns, oldest_of_stream) && !has_passed(one)))
      replace(one);
  }
}

/// Gives a request of its own to each stream that may be too far behind, because Loki reports only one stream.
void Exchange::plan_streams(std::vector<Group> groups) {
  Round shared;
  for (Group& group : groups) {
    int64_t oldest = INT64_MAX;
    for (const Outgoing& one : group.events) oldest = std::min(oldest, one.time_ns);
    if (oldest >= now_ns_ - kSafeAgeNs) {
      shared.groups.push_back(std::move(group));
      continue;
    }
    sort_by_time(group);
    rounds_.emplace_back().groups.push_back(std::move(group));
  }
  if (!shared.groups.empty()) rounds_.push_back(std::move(shared));
}

/// The entry keeps the replacement, so that a retry has the same. The time of acceptance also survives a restart.
void Exchange::replace(Outgoing& one) const {
  const auto within = [this](int64_t time, int64_t age) { return time > now_ns_ - age && time < now_ns_ + kMinuteNs; };
  RefusedTimes& refusals = one.entry().refusals;
  if (!within(refusals.replacement_ns, kSafeAgeNs)) {
    const int64_t accepted_ns = one.accepted_ns() - one.accepted_ns() % kMillisecondNs;
    refusals.replacement_ns = within(accepted_ns, kCurrentNs) ? accepted_ns : now_ns_;
  }
  mark(refusals.replaced, one);
  one.replaced = true;
  one.time_ns = refusals.replacement_ns + shift_of(one);
}

/// Gives the replaced events of this round the present moment. Returns false if that has been refused, too.
bool Exchange::renew() {
  if (std::exchange(rounds_.front().renewed, true)) return false;
  for (Group& group : rounds_.front().groups)
    for (Outgoing& one : group.events) {
      if (!one.replaced) continue;
      one.entry().refusals.replacement_ns = now_ns_;
      replace(one);
    }
  return true;
}

void Exchange::append_body(std::string& out) const {
  sent_metadata_ = limits_.takes_metadata;
  post::append_body(out, request_, rounds_.front().groups, options_, sent_metadata_);
}

uint64_t Exchange::events() const {
  uint64_t sum = 0;
  for (const Group& group : rounds_.front().groups) sum += group.events.size();
  return options_.format == Format::lines ? request_.events : sum;
}

std::string Exchange::id() const {
  const bool all = events() == request_.events;
  uint64_t hash = 0;
  for (const Group& group : rounds_.front().groups)
    for (const Outgoing& one : group.events)
      if (one.replaced || !all) hash += mix_bits(mix_bits(one.place + 1) + static_cast<uint64_t>(one.time_ns));
  return hash == 0 ? request_.id : fmt::format("{:.32}-{:016x}", request_.id, fnv1a(request_.id, hash));
}

// --- answers

std::optional<Answer> Exchange::answered(Answer answer, const http::Response* response, WallTime now) {
  if (options_.format == Format::lines) return answer;
  if (response) read_clock(*response, now);
  if (options_.format == Format::elasticsearch) return bulk_answered(std::move(answer));
  if (answer.outcome == Outcome::accepted) return accepted(std::move(answer));
  if (!response || response->status != 400) return failed(std::move(answer));
  const ByteView text = options_.format == Format::otlp ? otlp_status_message(response->body) : response->body;
  if (options_.format == Format::loki && sent_metadata_ && text.contains("includes structured metadata")) {
    limits_.takes_metadata = false;
    return std::nullopt;
  }
  if (const TimeRefusal refusal = read_loki_refusal(text); refusal.any())
    return loki_refused(std::move(answer), refusal);
  // Loki has stored the other entries, which the search for a long line sends again.
  if (text.contains("entry size"))
    for (const Group& group : rounds_.front().groups) mark_passed(group, 0);
  return failed(std::move(answer));
}

std::optional<Answer> Exchange::accepted(Answer answer) {
  for (const Group& group : rounds_.front().groups)
    for (const Outgoing& one : group.events) {
      replaced_ += one.replaced;
      if (rounds_.size() > 1) stored_.push_back(one.place);
    }
  rounds_.pop_front();
  return rounds_.empty() ? std::optional(std::move(answer)) : std::nullopt;
}

/// Also for OTLP, which Loki takes too. The server then forms the streams, so its totals are of no use.
std::optional<Answer> Exchange::loki_refused(Answer answer, const TimeRefusal& refusal) {
  Round& round = rounds_.front();
  // The refusal may concern one category. The others must keep their times, so the driver sends each one alone.
  if (options_.format == Format::otlp && categories_of(request_).size() > 1) {
    if (!refusal.behind) mark_passed(round.groups.front(), first_passed(refusal), refusal.refused_from_ns - 1);
    answer.outcome = Outcome::denied;
    return answer;
  }
  if (refusal.behind && round.groups.size() > 1) {
    std::vector<Group> groups = std::move(round.groups);
    rounds_.pop_front();
    for (Group& group : groups) sort_by_time(rounds_.emplace_back().groups.emplace_back(std::move(group)));
    return std::nullopt;
  }
  const Group& first = round.groups.front();
  const bool of_stream = refusal.behind && options_.format == Format::loki;
  // The distributor has dropped entries for a reason that this answer hides. They must not count as stored.
  if (of_stream && refusal.seen > 0 && refusal.seen < originals_of(first) &&
      std::ranges::any_of(first.events, has_passed))
    return failed(std::move(answer));
  if (of_stream || !refusal.behind) learn(of_stream ? first.labels : "", refusal);
  bool changed = false;
  for (Group& group : round.groups) changed |= sort_out(group, refusal);
  if (events() == 0) return accepted({});
  round.refusals += !refusal.limit_ns;
  if (round.refusals >= kRefusalsBeforeGuess || !changed) changed |= replace_by_guess(refusal);
  if (changed || renew()) return std::nullopt;
  // The events are not at fault. If they are of one destination, it is parked.
  answer.outcome = destination_.empty() ? Outcome::busy : Outcome::denied;
  return failed(std::move(answer));
}

/// Replaces the refused times, and removes the events that are refused only because they have been stored. Returns
/// false if it has found neither.
bool Exchange::sort_out(Group& group, const TimeRefusal& refusal) {
  const bool loki = options_.format == Format::loki;
  const uint64_t originals = originals_of(group);
  int64_t refused_before = refusal.refused_before_ns;
  int64_t passed_from = first_passed(refusal);
  if (refusal.behind && loki && refusal.seen == originals && refusal.ignored > 0 && refusal.ignored <= originals) {
    sort_by_time(group);
    refused_before = group.events[group.events.size() - originals + refusal.ignored - 1].time_ns;
    refused_before += refused_before < INT64_MAX;
    if (refusal.limit_ns) passed_from = std::max(refused_before, *refusal.limit_ns);
  }
  // The limit of the distributor moves with its clock, so it would soon refuse the next entries.
  const int64_t stored_before = refusal.behind ? refused_before : refused_before + kMinuteNs;
  std::erase_if(group.events, [&](const Outgoing& one) {
    const bool stored = refusal.limit_ns && one.time_ns < stored_before && has_passed(one) &&
                        (!refusal.behind || one.entry().refusals.newest_passed_ns >= *refusal.limit_ns);
    if (stored && loki) stored_.push_back(one.place);
    return stored;
  });
  for (Outgoing& one : group.events)
    if (!one.replaced && (one.time_ns < refused_before || one.time_ns >= refusal.refused_from_ns)) replace(one);
  if (loki || !refusal.behind) mark_passed(group, passed_from);
  return originals_of(group) < originals;
}

/// For a server that names no limit: replaces the times that are far from now, or else all. Returns false if none is
/// left.
bool Exchange::replace_by_guess(const TimeRefusal& refusal) {
  bool changed = false;
  for (const bool all : {false, true}) {
    for (Group& group : rounds_.front().groups)
      for (Outgoing& one : group.events) {
        const bool far = refusal.ahead ? one.time_ns > now_ns_ + kMinuteNs : one.time_ns < now_ns_ - kSafeAgeNs;
        if (one.replaced || !(all || far)) continue;
        replace(one);
        changed = true;
      }
    if (changed) break;
  }
  return changed;
}

std::optional<Answer> Exchange::bulk_answered(Answer answer) {
  std::vector<Outgoing>& sent = rounds_.front().groups.front().events;
  if (answer.outcome != Outcome::accepted) {
    if (sent.size() == request_.events) return answer;
    for (uint64_t place = 0; place < sent.size(); ++place)
      answer.faults.push_back({place, Outcome::busy, answer.reason});
  }
  replaced_ += static_cast<uint64_t>(std::ranges::count(sent, true, &Outgoing::replaced));
  bulk_.duplicates += answer.duplicates;
  bulk_.uncertain += answer.uncertain;
  std::vector<Outgoing> again;
  bool stale = false;
  for (EventFault& fault : answer.faults) {
    const Outgoing& one = sent[fault.place];
    replaced_ -= one.replaced;
    const TimeRefusal refusal = read_bulk_refusal(fault.reason);
    if (!refusal.any() || rounds_.front().renewed) {
      bulk_.faults.push_back({one.place, refusal.any() ? Outcome::busy : fault.outcome, std::move(fault.reason)});
      continue;
    }
    if (again.empty()) learn({}, refusal);
    stale |= one.replaced;
    replace(again.emplace_back(one));
  }
  sent = std::move(again);
  if (stale) renew();
  if (!sent.empty()) return std::nullopt;
  std::ranges::sort(bulk_.faults, {}, &EventFault::place);
  return std::move(bulk_);
}

Answer Exchange::failed(Answer answer) {
  std::ranges::sort(stored_);
  for (const uint32_t place : stored_) answer.faults.push_back({place, Outcome::accepted, {}});
  return answer;
}

}  // namespace ph::post
