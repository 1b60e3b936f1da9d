#include "core/link/heartbeat.h"

#include <gtest/gtest.h>

namespace ph::link {
namespace {

TEST(IdleLimit, two_breaks_without_a_survived_pause_halve_the_heartbeat_for_a_day) {
  const Instant now{1h};
  IdleLimit limit;
  limit.broke(kHeartbeat, now);
  limit.survived(kHeartbeat - kReportInterval);
  limit.broke(60s, now);
  limit.survived(1s);
  EXPECT_EQ(limit.interval(now), kHeartbeatMax);
  limit.broke(60s, now);
  EXPECT_EQ(limit.interval(now), 30s);
  EXPECT_EQ(limit.interval(now + 24h), kHeartbeatMax);
}

TEST(ReportSchedule, numbers_that_always_change_are_limited_and_do_not_delay_a_new_fact) {
  constexpr auto kNumbers = ReportSchedule::Numbers::in_bursts;
  ReportSchedule schedule;
  Report report{.routes = {{}}};
  int sent = 0;
  for (Instant now{1h}; now < Instant{2h}; now += kReportInterval) {
    ++report.routes[0].lag_ms;
    Report paused = report;
    paused.routes[0].state = RouteState::paused;
    EXPECT_TRUE(schedule.due(paused, kHeartbeat, kNumbers, now));
    if (!schedule.due(report, kHeartbeat, kNumbers, now)) continue;
    schedule.sent(report, kHeartbeat, kNumbers, now);
    ++sent;
  }
  EXPECT_GE(sent, 1h / kHeartbeat);
  EXPECT_LE(sent, 2 * (1h / kHeartbeat + ReportSchedule::kBurst));
}

}  // namespace
}  // namespace ph::link
