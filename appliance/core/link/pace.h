// Pace: measures the rate of one connection by its acknowledgements, and derives the maximum of unacknowledged bytes
// and the length of a batch. SendRate: limits a sender to a configured rate. Pure; part of the sender.
#pragma once

#include <algorithm>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <utility>

#include "base/rate.h"
#include "base/time.h"

namespace ph::link {

/// The measurements of one connection. docs/flight.md has the reasons.
class Pace {
 public:
  static constexpr size_t kBatchMin = 4 * 1024;
  static constexpr size_t kBatchFirst = 16 * 1024;  // until the rate is known
  static constexpr size_t kBatchMax = 256 * 1024;
  static constexpr size_t kFlightMin = 16 * 1024;
  static constexpr size_t kFlightFirst = 64 * 1024;  // until the rate is known
  static constexpr Duration kFlightTime = std::chrono::milliseconds(500);
  static constexpr Duration kDelayFor = 20s;
  static constexpr Duration kPauseMax = 4s;
  static constexpr uint64_t kRateMin = 50'000 / 8;  // bytes per second of the slowest supported link

  static constexpr size_t kShortBatchMin = 2 * 1024;
  static constexpr size_t kShortFlightMin = 4608;  // more than two batches with their headers
  static constexpr Duration kHeadStart = 5ms;      // of the batch that measures the delay, below kSlowRate
  static constexpr Duration kLongDelay = 2s;
  static constexpr uint64_t kNarrowRate = 16 * 1024;
  static constexpr uint64_t kSlowRate = 256 * 1024;

  Pace() = default;
  /// `short_queue`: keeps less in flight on a slow link, at the cost of a slower start on a long and fast one.
  explicit Pace(bool short_queue) : short_queue_(short_queue) {}

  /// State of the connection when a batch was sent.
  struct Departure {
    Instant at{};
    Instant acked_at{};  // of the latest acknowledgement; `at` if nothing else was in flight
    uint64_t acked = 0;
    bool alone = false;  // nothing else was in flight
    bool busy = false;   // at least half of the maximum was in flight
  };

  /// Call when a batch is sent while `in_flight` other bytes are unacknowledged.
  Departure sent(size_t bytes, size_t in_flight, Instant now) {
    const bool alone = in_flight == 0;
    if (alone) fade(now);
    if (alone) acked_at_ = delay_at_ = now;
    return {now, acked_at_, acked_, alone, in_flight + bytes >= flight_bytes() / 2};
  }
  void acked(const Departure& left, size_t bytes, Instant now) {
    acked_ += bytes;
    fade(now);
    recent_ += static_cast<double>(bytes);
    acked_at_ = now;
    const Duration trip = now - left.at;
    // One slow commit of the receiver must not lengthen a short queue until the next measurement.
    const Duration alone = short_queue_ ? std::min<Duration>(trip, delay_ * 5 / 4 + 100ms) : trip;
    delay_ = delay_ == Duration{} ? trip : left.alone ? alone : std::min(delay_, trip);
    // Elsewhere the correction would gain little, and would mistake the slow start of TCP for a full link.
    const bool narrow = short_queue_ && this->rate() < kNarrowRate && delay_ < kLongDelay;
    queued_ = narrow ? std::min(trip - delay_, delay_ * 3 / 4) : Duration();
    const Duration since = now - left.acked_at;
    if (since <= Duration{}) return;
    const auto rate =
        static_cast<uint64_t>(static_cast<double>(acked_ - left.acked) / std::chrono::duration<double>(since).count());
    // Much slower than before: too many bytes are in flight.
    if (left.busy && trip > 2 * flight_time()) {
      before_ = 0;
      latest_ = rate;
      return;
    }
    // A round trip ends with the first batch that was sent after it began. With few bytes in flight, the rate is that
    // of the source, not of the link.
    if (left.acked >= round_) {
      round_ = acked_;
      if (left.busy) before_ = std::exchange(latest_, 0);
    }
    latest_ = std::max(latest_, rate);
  }

  /// Returns bytes per second, the better of the last two round trips; 0: not known yet.
  uint64_t rate() const { return std::max(before_, latest_); }
  /// Returns the maximum of unacknowledged bytes: the bytes of half a second, or of two round trips if these take
  /// longer.
  size_t flight_bytes() const {
    if (rate() == 0 && !short_queue_) return kFlightFirst;
    const double bytes = static_cast<double>(rate()) * std::chrono::duration<double>(flight_time()).count();
    const size_t least = std::max<size_t>(kShortFlightMin, kRateMin * static_cast<uint64_t>(delay_ / 1ms) / 1000);
    // A traffic shaper lets a burst pass at full speed, so the flight grows only by the bytes that have arrived.
    if (short_queue_)
      return std::max(least, static_cast<size_t>(std::min(bytes, static_cast<double>(least) + recent_)));
    return std::max(kFlightMin, static_cast<size_t>(std::min(bytes, 1e15)));
  }
  /// Returns the end of a pause in which no new batch should be sent, so that the delay of the empty link can be
  /// measured again; nullopt: no pause. The pause has a limit, so a slow flight does not stop other receivers.
  std::optional<Instant> pause(Instant now) const {
    const Duration age = now - delay_at_;
    // Batches that leave together share a record of TLS, which is read only as a whole. The delay would then include
    // the time of the flight, and each would lengthen the other.
    if (short_queue_ && age < kHeadStart && rate() < kSlowRate) return delay_at_ + kHeadStart;
    if (age < kDelayFor || age % kDelayFor >= kPauseMax) return std::nullopt;
    return now + (kPauseMax - age % kDelayFor);
  }

  /// Returns the length of the next batch: a quarter of the flight, at most the bytes of one second.
  size_t batch_bytes() const {
    if (short_queue_) return std::clamp(flight_bytes() / 8, kShortBatchMin, kBatchMax);
    if (rate() == 0) return kBatchFirst;
    return static_cast<size_t>(std::clamp<uint64_t>(std::min(rate(), flight_bytes() / 4), kBatchMin, kBatchMax));
  }
  /// Returns the length above which a batch that was made for a faster receiver is cut.
  size_t batch_max() const {
    if (short_queue_ && rate() < kSlowRate) return batch_bytes();
    return rate() == 0 ? kBatchFirst : 2 * batch_bytes();
  }
  /// Returns the time that the link may need for `bytes`.
  Duration time_for(size_t bytes) const { return std::chrono::milliseconds(bytes * 1000 / std::max(rate(), kRateMin)); }

 private:
  Duration flight_time() const { return std::max(kFlightTime, 2 * delay_ - queued_); }
  void fade(Instant now) {
    if (short_queue_) recent_ *= std::exp(-std::chrono::duration<double>(now - acked_at_) / flight_time());
  }

  bool short_queue_ = false;
  Duration queued_{};   // with short_queue_: how long the last batch has waited on its way
  double recent_ = 0;   // with short_queue_: about the bytes acknowledged within the last flight_time()
  uint64_t acked_ = 0;  // total bytes
  Instant acked_at_{};
  uint64_t round_ = 0;  // acked_ at the beginning of the current round trip
  uint64_t latest_ = 0;
  uint64_t before_ = 0;  // rate of the previous round trip
  Duration delay_{};     // the shortest time from a batch to its acknowledgement
  Instant delay_at_{};   // start of the flight with which it was measured
};

/// The configured maximum rate of a sender: none, or bytes per second; 0 stops it. A frame can be sent if the frames
/// before it exceed the rate by at most a tenth of a second.
class SendRate {
 public:
  static constexpr Duration kBurst = 100ms;

  void set(std::optional<uint64_t> rate) {
    if (rate != rate_) bucket_ = {};
    rate_ = rate;
  }
  bool open(Instant now) const { return !rate_ || (*rate_ > 0 && bucket_.excess(now) <= kBurst); }
  void take(size_t bytes, Instant now) { (void)bucket_.take(bytes, rate_.value_or(0), now); }
  /// Returns when open() becomes true; max() if it is true now, or never will be at this rate.
  Instant opens_at(Instant now) const {
    return open(now) || *rate_ == 0 ? Instant::max() : now + bucket_.excess(now) - kBurst;
  }
  const std::optional<uint64_t>& rate() const { return rate_; }

 private:
  std::optional<uint64_t> rate_;
  RateBucket bucket_;
};

}  // namespace ph::link
