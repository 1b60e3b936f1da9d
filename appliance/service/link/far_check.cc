#include "service/link/far_check.h"

#include <algorithm>
#include <span>
#include <utility>

namespace ph::relay {

FarCheck::FarCheck(Options options, link::Sender& sender, port::Loop& loop)
    : options_(std::move(options)),
      sender_(sender),
      loop_(loop),
      connections_(options_.addresses * options_.connections, Connection{.down_since = loop.now()}),
      timer_(loop.make_timer()) {}

void FarCheck::connected(size_t connection) {
  connections_[connection].up = true;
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

/// Returns true while an answer is outstanding, or an address may still return.
bool FarCheck::awaits_receiver() const {
  const auto recent = [this](const Connection& c) { return loop_.now() - c.down_since < options_.gone_after; };
  for (size_t first = 0; first < connections_.size(); first += options_.connections) {
    const auto address = std::span(connections_).subspan(first, options_.connections);
    if (std::ranges::none_of(address, &Connection::answered) && std::ranges::any_of(address, recent)) return true;
  }
  return std::ranges::any_of(connections_, [](const Connection& c) { return c.unanswered > 0; });
}

void FarCheck::begin() {
  if (std::ranges::none_of(connections_, &Connection::up)) return;
  unclaimed_ = sender_.far_waits();
  // Not at the last answer: the far ranges that RESUMED has no room for follow it.
  timer_->start(kIntervalMin, [this] { conclude(); });
  for (size_t i = 0; i < connections_.size(); ++i) {
    connections_[i].answered = false;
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
    for (const link::Span& span : reported.far)
      for (const link::Range& r : positions.within(span.first, span.last))
        sender_.far_reached(reported.stream, r, loop_.now());
    for (const link::Span& span : reported.owed) positions.remove(span.first, span.last);
  }
  return true;
}

void FarCheck::conclude() {
  if (!unclaimed_.empty() && awaits_receiver()) return timer_->start(kIntervalMin, [this] { conclude(); });
  timer_->start(interval_, [this] { begin(); });
  interval_ = std::min(2 * interval_, kIntervalMax);
  const auto unclaimed = std::exchange(unclaimed_, {});
  if (unclaimed.empty() || std::ranges::none_of(connections_, &Connection::answered)) return;
  for (auto& [stream, wait] : sender_.far_waits()) {
    const auto it = unclaimed.find(stream);
    if (it == unclaimed.end()) continue;
    for (const link::Range& r : it->second.positions.missing(0, UINT64_MAX)) wait.positions.remove(r.first, r.last);
    if (!wait.positions.empty()) options_.lost(stream, wait);
  }
}

}  // namespace ph::relay
