#include "daemon/bus.h"

#include <algorithm>

#include "base/printable.h"
#include "daemon/daemon.h"

namespace ph {
namespace {

constexpr Duration kBusInterval = 1s;
constexpr Duration kDrainInterval = 100ms;  // while a call waits

}  // namespace

BusObject::BusObject(Daemon& node, std::function<void(Reloaded done)> reload)
    : node_(node), timer_(node.loop().make_timer()) {
  host::BusMethods methods;
  methods.reload = [&loop = node.loop(), alive = alive_, reload = std::move(reload)](Reloaded done) {
    loop.post([alive, reload, done = std::move(done)] {
      if (*alive) reload(done);
    });
  };
  methods.drain = [&loop = node.loop(), alive = alive_, this](Duration timeout, host::BusMethods::Drained done) {
    loop.post([alive, this, timeout, done = std::move(done)] {
      if (!*alive) return;
      drains_.push_back({node_.loop().now() + timeout, done});
      publish();
    });
  };
  bus_ = std::make_unique<host::GatewayBus>(PH_VERSION, std::move(methods));
  timer_->start(Duration::zero(), [this] { publish(); });
}

BusObject::~BusObject() {
  *alive_ = false;
}

void BusObject::publish() {
  host::BusState state{.ready = !node_.stopping()};
  host::DrainOutcome waiting;
  for (const admin::RouteRow& row : node_.monitor().routes().rows()) {
    state.lag_seconds =
        std::max(state.lag_seconds, static_cast<uint64_t>(admin::lag_seconds(row, node_.loop().wall_now())));
    waiting.events += row.counters.queued;
    waiting.unread_bytes += row.counters.unread_bytes;
  }
  for (const admin::Alarm& a : node_.monitor().alarms().list())
    state.alarms.push_back(
        {a.code, std::string(admin::name(admin::severity_of(a.code))), printable(a.about), printable(a.text)});
  bus_->update(std::move(state));
  answer_drains(waiting);
  timer_->start(drains_.empty() ? kBusInterval : kDrainInterval, [this] { publish(); });
}

void BusObject::answer_drains(const host::DrainOutcome& waiting) {
  const bool none = waiting.events == 0 && waiting.unread_bytes == 0;
  const Instant now = node_.loop().now();
  for (auto it = drains_.begin(); it != drains_.end();) {
    if (!none && now < it->until) {
      ++it;
      continue;
    }
    it->done(waiting);
    it = drains_.erase(it);
  }
}

}  // namespace ph
