#include "service/dashboard/history.h"

#include <gtest/gtest.h>

#include "service/dashboard/load_meter.h"

namespace ph::dashboard {
namespace {

using Column = std::vector<uint64_t>;

WallTime at_minute(uint64_t minute) {
  return from_unix_ms(1'800'000'000'000 + static_cast<int64_t>(minute) * 60'000);
}

Column column_of(const History& history, const char* name, WallTime now) {
  return boost::json::value_to<Column>(history.document(now).at(name));
}

admin::RouteRow counted_row(const char* route, const char* target, uint64_t in, uint64_t waiting_bytes = 0) {
  return {.route = route, .target = target, .counters = {.in = in, .queued_bytes = waiting_bytes}};
}

TEST(History, a_minute_has_the_sum_of_events_and_the_highest_backlog) {
  History history;
  history.add({5000, 0, 0, 0}, at_minute(59));
  EXPECT_TRUE(history.blank());
  history.add({5000, 7, 900, 1}, at_minute(59));
  history.add({5000, 3, 100, 2}, at_minute(59));
  history.add({5000, 4, 0, 0}, at_minute(61));
  EXPECT_FALSE(history.blank());
  EXPECT_EQ(column_of(history, "span_ms", at_minute(61)), (Column{15000, 0, 5000}));
  EXPECT_EQ(column_of(history, "events", at_minute(61)), (Column{10, 0, 4}));
  EXPECT_EQ(column_of(history, "waiting_bytes", at_minute(61)), (Column{900, 0, 0}));
  EXPECT_EQ(column_of(history, "gateways_waiting_bytes", at_minute(61)), (Column{2, 0, 0}));
}

TEST(History, the_last_of_three_days_returns_from_a_bounded_store) {
  constexpr uint64_t kLast = 3 * History::kMinutesShown + 17;
  History history, restored;
  std::map<size_t, std::string> store;
  Column expected;
  for (uint64_t minute = 0; minute <= kLast; ++minute) {
    history.add({60'000, minute, 0, 0}, at_minute(minute));
    const auto changed = history.take_changed();
    ASSERT_EQ(changed.size(), 1U);
    store[changed.begin()->first] = changed.begin()->second;
    if (kLast - minute < History::kMinutesShown) expected.push_back(minute);
  }
  EXPECT_EQ(store.size(), History::kSlots);
  for (const auto& [slot, record] : store) EXPECT_TRUE(restored.restore(record));
  EXPECT_EQ(column_of(restored, "events", at_minute(kLast)), expected);
  EXPECT_EQ(column_of(restored, "span_ms", at_minute(kLast + History::kMinutesShown)), Column{0});
}

TEST(History, a_start_in_1970_hides_the_day_until_the_clock_is_set) {
  History history;
  history.add({5000, 7, 0, 0}, at_minute(60));
  history.add({5000, 1, 0, 0}, from_unix_ms(-5));
  EXPECT_EQ(column_of(history, "events", from_unix_ms(0)), Column{1});
  EXPECT_EQ(column_of(history, "events", at_minute(60)), Column{7});
}

TEST(History, refuses_torn_and_newer_records) {
  History history, restored;
  history.add({5000, 7, 8, 9}, at_minute(3));
  std::string record = history.take_changed().begin()->second;
  for (size_t size = 0; size < record.size(); ++size) EXPECT_FALSE(restored.restore(record.substr(0, size))) << size;
  ++record[0];
  EXPECT_FALSE(restored.restore(record));
  EXPECT_TRUE(restored.blank());
}

TEST(LoadMeter, counts_an_event_once_for_all_targets_and_retries) {
  LoadMeter meter;
  admin::Status status;
  status.routes = {counted_row("all", "fast", 1000), counted_row("all", "slow", 400)};
  EXPECT_EQ(meter.sample(status, {}, Instant(10s)).events, 0U);
  status.routes = {counted_row("all", "fast", 1055, 20), counted_row("all", "slow", 900, 70),
                   counted_row("returned", "files", 9999)};
  status.routes[0].retried = 5;
  const Load load = meter.sample(status, {}, Instant(15s));
  EXPECT_EQ(load.events, 50U);
  EXPECT_EQ(load.waiting_bytes, 70U);
  EXPECT_EQ(meter.sample(status, {}, Instant(20s)).events, 0U);
  meter.note_reload();
  status.routes.push_back(counted_row("all", "returned", 9999));
  EXPECT_EQ(meter.sample(status, {}, Instant(25s)).events, 0U);
  EXPECT_EQ(meter.events_rate(), 5);
}

TEST(LoadMeter, leaves_the_events_for_a_node_of_its_cluster_to_that_node) {
  LoadMeter meter;
  admin::Status status;
  status.upstreams = {{.name = "store", .receivers = {{.node = "fra-2"}}}};
  status.routes = {counted_row("all", "store", 0)};
  meter.sample(status, {"fra-2"}, Instant(10s));
  status.routes = {counted_row("all", "store", 30, 8)};
  const Load load = meter.sample(status, {"fra-2"}, Instant(15s));
  EXPECT_EQ(load.events, 0U);
  EXPECT_EQ(load.waiting_bytes, 8U);
}

}  // namespace
}  // namespace ph::dashboard
