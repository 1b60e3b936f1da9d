#include "node/clock_keeper.h"

#include <algorithm>
#include <string>

#include "base/coding.h"
#include "base/hash.h"
#include "base/log.h"
#include "base/stored_records.h"

namespace ph::node {
namespace {

constexpr std::string_view kClockKey = stored::prefix("elapsed_clock");
constexpr uint8_t kClockVersion = stored::version("elapsed_clock");
constexpr Duration kClockTick = 1s;
constexpr Duration kClockStepMin = 1s;
constexpr Duration kTrustCheckInterval = 1min;
// After a power cut with a downtime of unknown length, messages are younger by at most this.
constexpr Duration kClockSaveInterval = 1h;
constexpr Duration kClockSaveAtStop = 1min;

struct SavedClock {
  ElapsedClock::Reading reading;
  MachineTime machine;
};

std::optional<SavedClock> decode_saved_clock(ByteView value) {
  Reader in(value);
  const uint64_t version = in.varint();
  const uint64_t id = in.varint();
  const uint64_t ms = in.varint();
  const uint64_t boot = in.varint();
  const Instant monotonic{bounded_age(0, static_cast<int64_t>(std::min(in.varint(), ElapsedClock::kReadingMax)))};
  const uint64_t unix_ms = in.varint();
  const bool trusted = in.varint() == 1;
  if (!in.ok() || version != kClockVersion || id == 0 || id > UINT32_MAX ||
      std::max(ms, unix_ms) > ElapsedClock::kReadingMax)
    return std::nullopt;
  return SavedClock{{static_cast<uint32_t>(id), ms},
                    {boot, monotonic, from_unix_ms(static_cast<int64_t>(unix_ms)), trusted}};
}

}  // namespace

ClockKeeper::ClockKeeper(const Ports& ports, commit::Committer& committer)
    : loop_(ports.loop),
      committer_(committer),
      boot_(ports.machine.boot_id.empty() ? 0 : fnv1a(ports.machine.boot_id)),
      trusted_(ports.machine.clock_trusted),
      timer_(ports.loop.make_timer()) {}

Result<std::unique_ptr<ClockKeeper>> ClockKeeper::open(const NodeId& node, const Ports& ports,
                                                       commit::Committer& committer) {
  std::unique_ptr<ClockKeeper> out(new ClockKeeper(ports, committer));
  PH_ASSIGN(const auto value, ports.store.get(kClockKey));
  const auto saved = value ? decode_saved_clock(*value) : std::nullopt;
  if (value && !saved) stored::skipping("elapsed_clock", kClockKey);
  const MachineTime now = out->machine_time();
  if (saved) {
    const Age downtime = time_between(saved->machine, now);
    out->clock_.emplace(ElapsedClock::resume(saved->reading, downtime), now.monotonic);
    if (!downtime.exact)
      log_info("downtime_unknown", {{"effect", "waiting commands with a lifetime expire; other messages stay"}});
  } else {
    const uint64_t seed = fnv1a(node.bytes()) + static_cast<uint64_t>(to_unix_ms(now.wall));
    out->clock_.emplace(ElapsedClock::first_reading(seed, now.wall), now.monotonic);
  }
  // The store keeps the order of its writes, so the record is durable with the first reading that is. A node with a
  // full disk must start all the same.
  if (!ports.store.write(out->record(), false)) out->saved_.reset();
  out->timer_->start(kClockTick, [keeper = out.get()] { keeper->tick(); });
  return out;
}

MachineTime ClockKeeper::machine_time() const {
  const bool trusted = trusted_();  // first, because it may take a while
  return {boot_, loop_.exact_now(), loop_.wall_now(), trusted};
}

port::WriteBatch ClockKeeper::record() {
  const MachineTime now = saved_.emplace(machine_time());
  const ElapsedClock::Reading reading = clock_->at(now.monotonic);
  std::string value;
  for (const uint64_t number :
       {uint64_t{kClockVersion}, uint64_t{reading.clock}, reading.ms, now.boot,
        static_cast<uint64_t>(now.monotonic.time_since_epoch() / 1ms),
        static_cast<uint64_t>(std::max<int64_t>(to_unix_ms(now.wall), 0)), uint64_t{now.trusted}})
    put_varint(value, number);
  port::WriteBatch out;
  out.put(std::string(kClockKey), std::move(value));
  return out;
}

void ClockKeeper::stop() {
  timer_->cancel();
  save_if_older_than(kClockSaveAtStop);
}

/// Also saves after a step of the wall clock. The next start would otherwise find that the two clocks disagree about
/// the downtime, and would expire the waiting commands.
void ClockKeeper::save_if_older_than(Duration age) {
  if (committer_.trouble()) return;
  if (saved_) {
    const auto passed = std::chrono::floor<std::chrono::milliseconds>(loop_.exact_now() - saved_->monotonic);
    const int64_t step_ms = to_unix_ms(loop_.wall_now()) - to_unix_ms(saved_->wall + passed);
    if (passed < age && std::max(step_ms, -step_ms) < kClockStepMin / 1ms) return;
  }
  committer_.request_alone(record(), [] {});
}

void ClockKeeper::tick() {
  bool became_trusted = false;
  if (saved_ && !saved_->trusted && loop_.now() >= next_trust_check_) {
    next_trust_check_ = loop_.now() + kTrustCheckInterval;
    became_trusted = trusted_();
  }
  save_if_older_than(became_trusted ? Duration() : kClockSaveInterval);
  timer_->start(kClockTick, [this] { tick(); });
}

}  // namespace ph::node
