#include "service/agent/waiting_lines.h"

#include <algorithm>

#include "service/agent/arrivals.h"
#include "service/agent/backlogs.h"

namespace ph::agent {
namespace {

constexpr size_t kActiveMax = 128;
constexpr Duration kValidPerCursor = 20ms;

void note_time(WaitingLines::Sum& to, WallTime at) {
  to.oldest = std::min(to.oldest.value_or(at), at);
}

void add_cursor(WaitingLines::Sum& to, const Cursor& c) {
  const Generation& g = *c.generation;
  to.queued_bytes += c.read - c.settled;
  to.unread_bytes += std::max(c.end ? g.tail.copied.end() : g.size, c.read) - c.read;
  uint64_t readable = has_data(c) ? std::max(c.end.value_or(g.size), c.read) - c.read : 0;
  // After a start, no line of a file is read or in flight until the scan has reached it. They wait all the same.
  if (!c.end && !g.seen.verified && c.handed.empty()) readable = std::max(g.size, c.read) - c.settled;
  if (c.queued_events + readable > 0) {
    auto& [events, bytes] = to.by_category[g.category];
    events += c.queued_events;
    bytes += readable;
  }
  if (c.handed.empty() && !has_data(c)) return;
  note_time(to, waiting_since(g, c.settled));
  if (!c.handed.empty()) note_time(to, c.handed.front().at);
}

}  // namespace

void WaitingLines::added(const Cursor& c) {
  if (active_.size() == kActiveMax) {
    active_.clear();
    of_others_.reset();
  }
  active_.insert(&c);
}

void WaitingLines::changed(const Cursor& c) {
  if (active_.contains(&c) || !streams_.find(c.stream)) return;
  of_others_.reset();
  added(c);
}

void WaitingLines::removed(const Cursor& c) {
  if (active_.erase(&c) == 0) of_others_.reset();
}

WaitingLines::Sum WaitingLines::sum() const {
  if (!of_others_ || loop_.now() >= valid_until_) {
    of_others_ = Sum{};
    valid_until_ = loop_.now();
    streams_.each([this](const Cursor& c) {
      if (active_.contains(&c)) return;
      add_cursor(*of_others_, c);
      valid_until_ += kValidPerCursor;
    });
  }
  Sum out = *of_others_;
  for (const Cursor* c : active_) add_cursor(out, *c);
  backlogs_.each(&source_, [&out](const std::string& category, const Backlogs::Sum& files) {
    if (files.bytes == 0) return;
    out.unread_bytes += files.bytes;
    out.by_category[category].second += files.bytes;
    note_time(out, from_unix_ms(files.oldest_ns / 1'000'000));
  });
  return out;
}

}  // namespace ph::agent
