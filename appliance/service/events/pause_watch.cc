#include "service/events/pause_watch.h"

#include <algorithm>
#include <utility>

#include "base/log.h"

namespace ph::relay {

PauseWatch::PauseWatch(port::Loop& loop, HostClock host_clock, std::function<void(WallTime)> paused)
    : loop_(loop), host_clock_(std::move(host_clock)), paused_(std::move(paused)), timer_(loop.make_timer()) {
  tick();
}

void PauseWatch::tick() {
  check();
  timer_->start(kInterval, [this] { tick(); });
}

void PauseWatch::check() {
  const WallTime wall = loop_.wall_now();
  const Instant monotonic = loop_.exact_now();
  const std::optional<WallTime> host = host_clock_();
  if (!host) return;
  const std::optional<Reading> before = std::exchange(last_, Reading{*host, monotonic, wall});
  if (!before) return;
  const auto pause = std::chrono::round<std::chrono::seconds>((*host - before->host) - (monotonic - before->monotonic));
  if (pause < kPauseMin) return;
  log_warn("machine_paused",
           {{"seconds", pause.count()}, {"effect", "new events get other ids, because a snapshot may be restored"}});
  paused_(std::min(before->wall, wall));
}

}  // namespace ph::relay
