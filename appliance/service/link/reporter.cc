#include "service/link/reporter.h"

#include <algorithm>
#include <utility>

namespace ph::relay {
namespace {

using Numbers = link::ReportSchedule::Numbers;

constexpr Duration kRideWithin = 1200ms;      // the time for which frames wait for a packet with events
constexpr Duration kMeteredTallies = 29s;     // after 30 s, the audit shows newer events as unknown
constexpr uint64_t kBusyBytes = 4096;         // in an interval; a report is then a small part of the traffic
constexpr uint64_t kFullLinkBytesMin = 256;   // so that a link without progress still carries the reasons
constexpr size_t kCompressedBytesMax = 8192;  // of one call; limits the CPU time of a relay with thousands of gateways

}  // namespace

Reporter::Reporter(const Options& options, const link::Hello& peer, port::Connection& connection, port::Loop& loop)
    : options_(options),
      peer_(peer.node),
      compress_(options.compress && (peer.features & link::features::delta)),
      connection_(connection),
      loop_(loop),
      timer_(loop.make_timer()) {}

void Reporter::agree(Duration interval) {
  heartbeat_ = interval;
  schedule_ = {};
  cursor_ = {};
  connection_.answer(link::encode(link::Heartbeat{.interval_ms = static_cast<uint32_t>(interval / 1ms)}).head);
}

uint64_t Reporter::share_of(Budget budget, uint64_t& acked_before) const {
  const uint64_t acked = connection_.bytes_acked(), share = (acked - std::exchange(acked_before, acked)) / kShare;
  if (connection_.unsent_bytes() > 0) return std::min(budget.bytes, share);
  // The buffer of the socket holds minutes of a slow link.
  return budget.link_full ? std::min(budget.bytes, std::max(share, kFullLinkBytesMin)) : budget.bytes;
}

bool Reporter::report(const link::Reports& reports, Budget budget) {
  if (!heartbeat_) return false;
  const Instant now = loop_.now();
  const uint64_t relayed_max = share_of(budget, acked_at_report_);
  reports_ = &reports;
  Numbers numbers = options_.metered ? Numbers::with_heartbeat : Numbers::in_bursts;
  if (std::exchange(sent_bytes_, 0) >= kBusyBytes) numbers = Numbers::always;
  if (schedule_.due(reports.own(now), *heartbeat_, numbers, now)) add_own(numbers);
  for (uint64_t bytes = 0; bytes < relayed_max;) {
    std::optional<link::Report> relayed = reports.next_changed(peer_, cursor_, now);
    if (!relayed) break;
    bytes += add(std::move(*relayed));
  }
  if (unsent_.empty()) return false;
  flush_soon();
  return true;
}

void Reporter::add_own(Numbers numbers) {
  link::Report own = reports_->own(loop_.now());
  own.heartbeat_ms = static_cast<uint32_t>(*heartbeat_ / 1ms);
  schedule_.sent(own, *heartbeat_, numbers, loop_.now() - std::chrono::milliseconds(own.age_ms));
  add(std::move(own));
}

void Reporter::send_tallies(port::TallySource& tallies, const std::string& address, Budget budget, bool held) {
  const Instant now = loop_.now();
  const uint64_t bytes_max = share_of(budget, acked_at_tallies_);
  if (held_since_ && acknowledged_at_ > *held_since_) held_since_.reset();
  if (held && !held_since_) held_since_ = now;
  Duration pause = options_.metered ? kMeteredTallies / (budget.before_batch ? 2 : 1) : Duration();
  // While the receiver stores nothing, a tally only tells that the queue has grown.
  if (held) pause = std::max(pause, std::min((now - *held_since_) / 2, heartbeat()));
  if (tallies_at_ > now - pause) return;
  while (tally_bytes_ < bytes_max) {
    std::optional<std::string> body = tallies.next(address);
    if (!body) break;
    tally_bytes_ += add(link::Tally{std::move(*body)});
  }
  if (tally_bytes_ > 0 && tally_bytes_ < bytes_max) tallies_at_ = now;  // all have left
  tally_bytes_ -= std::min(tally_bytes_, bytes_max);
  flush_soon();
}

void Reporter::announce(const StateAnnouncements& all) {
  if (announced_ == all.changes) return;
  for (const auto& [name, entry] : all.by_name)
    if (entry.change > announced_)
      add(link::Ask{.id = 0, .kind = kStateTopicAsk, .hops = 0, .origin = name, .body = entry.body});
  announced_ = all.changes;
  flush();
}

void Reporter::frame_sent(size_t bytes) {
  sent_bytes_ += bytes;
  flush();
}

void Reporter::request_sent() {
  if (reports_ && schedule_.welcome(*heartbeat_, loop_.now())) add_own(Numbers::always);
  flush();
}

/// Returns the size on the wire.
size_t Reporter::add(const link::Frame& frame) {
  link::Encoded encoded = link::encode(frame);
  if (compress_ && unsent_.size() < kCompressedBytesMax) encoded = deltas_.wrap(std::move(encoded));
  unsent_ += encoded.head;
  return encoded.size();
}

/// A packet of its own costs three times the bytes of a compressed frame.
void Reporter::flush_soon() {
  if (options_.metered || acknowledged_at_ < loop_.now() - kRideWithin) return flush();
  if (!unsent_.empty() && !timer_->pending()) timer_->start(kRideWithin, [this] { flush(); });
}

void Reporter::flush() {
  if (unsent_.empty()) return;
  timer_->cancel();
  connection_.send_copy(std::exchange(unsent_, {}));
}

}  // namespace ph::relay
