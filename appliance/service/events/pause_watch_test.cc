#include "service/events/pause_watch.h"

#include <gtest/gtest.h>

#include "service/events/renewed_ids.h"
#include "support/manual_loop.h"
#include "support/memory_store.h"

namespace ph::relay {
namespace {

struct PausedMachine : testing::Test {
  void SetUp() override {
    const auto host_clock = [this]() -> std::optional<WallTime> {
      if (!readable) return std::nullopt;
      return std::chrono::floor<std::chrono::seconds>(loop.wall_now() + paused);
    };
    ids.watch(host_clock, [this] { ++syncs; });
  }
  uint64_t stream_at(const RenewedIds& of, WallTime accepted) const {
    return of.stream_of({.id = {self, StreamId{7}, 0, 1}, .accepted_at = accepted}).value;
  }

  test::ManualLoop loop;
  test::MemoryStore store;
  const NodeId self = Random(1).node_id();
  RenewedIds ids{self, loop, store};
  std::chrono::milliseconds paused{};
  bool readable = true;
  int syncs = 0;
};

TEST_F(PausedMachine, keeps_its_ids_while_the_clocks_drift_or_it_stands_still_for_a_moment) {
  for (int second = 0; second < 100; ++second) {
    paused += second == 50 ? 1500ms : 100ms;
    loop.advance(1s);
  }
  EXPECT_EQ(ids.serial(), 0U);
}

TEST_F(PausedMachine, renews_only_the_ids_since_the_last_look_at_the_clock) {
  const WallTime early = loop.wall_now();
  loop.advance(10s);
  paused = 1min;
  const WallTime resumed = loop.wall_now();
  loop.advance(1s);
  EXPECT_EQ(stream_at(ids, early), 7U);
  const uint64_t renewed = stream_at(ids, resumed);
  EXPECT_NE(renewed, 7U);
  ids.renew(0);  // a receiver shows the same snapshot
  EXPECT_EQ(std::tuple(stream_at(ids, early), stream_at(ids, resumed), syncs), std::tuple(7U, renewed, 1));
}

TEST_F(PausedMachine, notices_a_pause_during_which_its_clock_was_unreadable) {
  readable = false;
  paused = 1min;
  loop.advance(5s);
  readable = true;
  ids.check_pause();
  EXPECT_EQ(ids.serial(), 1U);
}

TEST_F(PausedMachine, keeps_the_ids_of_each_pause_over_a_restart) {
  std::vector<std::pair<WallTime, uint64_t>> events;
  for (int pause = 0; pause < 2; ++pause) {
    loop.advance(5s);
    paused += 1min;
    ids.check_pause();
    events.emplace_back(loop.wall_now(), stream_at(ids, loop.wall_now()));
  }
  EXPECT_NE(events[0].second, events[1].second);
  loop.advance(1s);
  RenewedIds restarted(self, loop, store);
  restarted.load().value();
  for (const auto& [accepted, stream] : events) EXPECT_EQ(stream_at(restarted, accepted), stream);
  EXPECT_EQ(stream_at(restarted, loop.wall_now()), 7U);
}

}  // namespace
}  // namespace ph::relay
