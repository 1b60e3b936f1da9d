#include "service/link/far_check.h"

#include <algorithm>
#include <ranges>
#include <span>
#include <utility>

namespace ph::relay {
namespace {

constexpr Duration kPatienceMax = 2min;  // twice the longest back-off
constexpr int kPatienceShare = 30;       // of the outage; a back-off is at most half of that
constexpr Duration kRescueMax = 5min;    // for which spare copies may exceed their limit
constexpr size_t kStreamsPerInterval = 1000;

}  // namespace

FarCheck::FarCheck(Options options, link::Sender& sender, LetterCopies& letters, port::Loop& loop)
    : options_(std::move(options)),
      sender_(sender),
      letters_(letters),
      loop_(loop),
      connections_(options_.addresses.size() * options_.connections, Connection{.down_since = loop.now()}),
      addresses_(options_.addresses.size()),
      timer_(loop.make_timer()) {
  options_.away.keep_only([this](const std::string& name) { return std::ranges::count(options_.addresses, name) > 0; });
}

void FarCheck::connected(size_t connection) {
  if (!has_receiver()) {
    const Duration outage = loop_.now() - std::ranges::max(connections_, {}, &Connection::down_since).down_since;
    patient_until_ = loop_.now() + std::min(outage / kPatienceShare, kPatienceMax);
  }
  connections_[connection].up = true;
  const size_t address = connection / options_.connections;
  addresses_[address] = {};
  options_.away.returned(options_.addresses[address]);
  interval_ = kIntervalMin;
  unclaimed_.empty() ? begin() : ask(connection);
}

void FarCheck::disconnected(size_t connection) {
  Connection& c = connections_[connection];
  if (!c.up) return;
  c = {.answered = c.answered, .down_since = loop_.now()};
  interval_ = kIntervalMin;
  if (unclaimed_.empty()) timer_->start(interval_, [this] { begin(); });
}

bool FarCheck::any_of_address(size_t address, bool Connection::* flag) const {
  return std::ranges::any_of(std::span(connections_).subspan(address * options_.connections, options_.connections),
                             flag);
}

bool FarCheck::may_free_spares(bool resending) {
  if (!has_receiver() || (write_off_unreachable() && !resending)) {
    rescuing_since_.reset();
    return true;
  }
  if (!rescuing_since_) rescuing_since_ = loop_.now();
  return loop_.now() - *rescuing_since_ >= kRescueMax;
}

/// Returns true when a check has reported the events of the unreachable addresses as lost, or if there is none.
bool FarCheck::write_off_unreachable() {
  PH_ASSERT(has_receiver(), "a check needs a receiver");
  bool further = false;
  for (size_t i = 0; i < addresses_.size(); ++i)
    if (!any_of_address(i, &Connection::up) && !std::exchange(addresses_[i].written_off, true)) further = true;
  if (further) {
    writing_off_ = true;
    begin();
  }
  return !writing_off_;
}

/// Returns true while an answer is outstanding, or an address may still return.
bool FarCheck::awaits_receiver() const {
  const auto recent = [this](const Connection& c) { return loop_.now() - c.down_since < options_.gone_after; };
  for (size_t first = 0; first < connections_.size(); first += options_.connections) {
    if (const Address& a = addresses_[first / options_.connections]; a.written_off || a.long_gone) continue;
    const auto address = std::span(connections_).subspan(first, options_.connections);
    if (std::ranges::none_of(address, &Connection::answered) && std::ranges::any_of(address, recent)) return true;
  }
  return std::ranges::any_of(connections_, [](const Connection& c) { return c.unanswered > 0; });
}

std::map<StreamId, link::FarWait> FarCheck::far_waits() const {
  std::map<StreamId, link::FarWait> out = sender_.far_waits();
  for (auto& [stream, positions] : letters_.waits())
    out[stream] = {kLetters, std::move(positions), std::vector<uint64_t>(connections_.size(), UINT64_MAX),
                   UINT64_MAX - out.size()};
  return out;
}

void FarCheck::begin() {
  if (!has_receiver()) return;
  unclaimed_ = far_waits();
  for (size_t i = 0; i < addresses_.size() && !unclaimed_.empty(); ++i)
    addresses_[i].long_gone = !any_of_address(i, &Connection::up) &&
                              options_.away.away_for(options_.addresses[i], loop_.now()) >= options_.spare_gone_after &&
                              loop_.now() >= patient_until_;
  // Not at the last answer: the far ranges that RESUMED has no room for follow it.
  timer_->start(kIntervalMin, [this] { conclude(); });
  for (size_t i = 0; i < connections_.size(); ++i) {
    connections_[i].answered = false;
    connections_[i].in_check = connections_[i].up;
    if (connections_[i].up && unclaimed_.empty()) connections_[i].checked = true;
    if (connections_[i].up) ask(i);
  }
}

void FarCheck::ask(size_t connection) {
  for (auto it = unclaimed_.begin(); it != unclaimed_.end();) {
    link::Resume request;
    for (; it != unclaimed_.end() && request.streams.size() < kStreamsAsked; ++it)
      request.streams.push_back({.stream = it->first});
    ++connections_[connection].unanswered;
    options_.send(connection, request);
  }
}

bool FarCheck::take(size_t connection, const link::Resumed& answer) {
  Connection& from = connections_[connection];
  if (from.unanswered == 0) return false;
  if (--from.unanswered == 0) from.answered = true;
  for (const link::Resumed::Stream& reported : answer.streams) {
    const auto it = unclaimed_.find(reported.stream);
    if (it == unclaimed_.end()) continue;
    link::RangeSet& positions = it->second.positions;
    for (const link::Span& span : reported.dead)
      for (const link::Range& r : positions.within(span.first, span.last))
        options_.dead(reported.stream, {{r.first, r.last}});
    for (const link::Span& span : reported.far)
      for (const link::Range& r : positions.within(span.first, span.last)) {
        sender_.far_reached(reported.stream, r, loop_.now());
        letters_.reached(reported.stream, r);
      }
    for (const link::Span& span : reported.owed) positions.remove(span.first, span.last);
  }
  return true;
}

/// Removes the positions that may wait at an address that has not answered. Nobody waits for spare copies, so a relay
/// that is down for its maintenance should not cause a second copy of its whole queue.
void FarCheck::spare_absent(link::FarWait& wait) const {
  for (size_t i = 0; i < connections_.size(); ++i) {
    const size_t address = i / options_.connections;
    if (!addresses_[address].written_off && !addresses_[address].long_gone &&
        !any_of_address(address, &Connection::answered))
      wait.positions.forget_below(wait.given_below[i]);
  }
}

void FarCheck::conclude() {
  if (!unclaimed_.empty() && awaits_receiver()) return timer_->start(kIntervalMin, [this] { conclude(); });
  writing_off_ = false;
  for (Connection& c : connections_) c.checked = c.checked || c.in_check;
  const auto unclaimed = std::exchange(unclaimed_, {});
  std::map<StreamId, link::FarWait> waits;
  if (!unclaimed.empty() && std::ranges::any_of(connections_, &Connection::answered)) waits = far_waits();
  std::map<link::SourceIndex, bool> awaited;
  std::map<uint64_t, StreamId> lost;  // oldest first, because each rotation of a log is a stream
  bool may_rest = !waits.empty();     // all events are spare copies, and have a receiver that owes them
  for (auto& [stream, wait] : waits) {
    const auto it = unclaimed.find(stream);
    if (it == unclaimed.end()) continue;
    if (!awaited.contains(wait.source)) awaited[wait.source] = wait.source != kLetters && options_.awaited(wait.source);
    for (const link::Range& r : it->second.positions.missing(0, UINT64_MAX)) wait.positions.remove(r.first, r.last);
    may_rest = may_rest && wait.positions.empty() && !awaited[wait.source];
    if (!awaited[wait.source]) spare_absent(wait);
    if (!wait.positions.empty()) lost.emplace(wait.opened, stream);
  }
  for (const StreamId stream : lost | std::views::values) options_.lost(stream, waits.at(stream));
  const Duration rest =
      options_.metered ? kSpareIntervalMax : kIntervalMax * static_cast<int>(1 + waits.size() / kStreamsPerInterval);
  interval_ = std::min(interval_, may_rest ? std::min(rest, kSpareIntervalMax) : kIntervalMax);
  timer_->start(interval_, [this] { begin(); });
  interval_ *= 2;
}

}  // namespace ph::relay
