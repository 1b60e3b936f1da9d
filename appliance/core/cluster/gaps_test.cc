#include "core/cluster/gaps.h"

#include <gtest/gtest.h>

#include <string>

namespace ph::cluster {
namespace {

using peer::Standing;
using Link = GapWatch::Link;

class GapSenderTest : public testing::Test {
 protected:
  GapSenderTest() { sender.on_connected(now); }
  peer::GapReport report(Duration later = GapSender::kReportInterval) {
    return sender.poll(state, now += later).value();
  }

  Instant now = Instant{} + 1h;
  GapSender sender;
  GapSender::State state{.up = true, .confirmed = true, .sync = PeerSync::retained};
};

TEST_F(GapSenderTest, reports_a_change_of_its_standing_at_once) {
  EXPECT_EQ(report().standing, Standing::complete);
  EXPECT_FALSE(sender.poll(state, now));
  state.confirmed = false;
  EXPECT_EQ(report(0s).standing, Standing::unsure);
}

TEST_F(GapSenderTest, repeats_topics_on_each_connection_until_their_echo) {
  sender.dropped({"a", now});
  sender.unrouted({"b", now}, 7);
  ASSERT_EQ(report().missed.size(), 2U);
  EXPECT_TRUE(report().missed.empty());
  sender.on_connected(now);
  const peer::GapReport again = report();
  ASSERT_EQ(again.missed.size(), 2U);
  EXPECT_EQ(again.missed[0].topics.at(0).topic, "a");
  EXPECT_EQ(again.missed[0].uncounted, 0U);
  EXPECT_EQ(again.missed[1].uncounted, 1U);
  EXPECT_EQ(again.missed[1].known_ms, 7U);
  sender.on({.echo = again.number});
  sender.on_connected(now);
  EXPECT_TRUE(report().missed.empty());
}

TEST_F(GapSenderTest, too_many_topics_stand_for_any) {
  for (int i = 0; i < 10'000; ++i) sender.unrouted({"topic/" + std::to_string(i), now}, 7);
  const peer::Missed missed = report().missed.at(0);
  EXPECT_TRUE(missed.topics.empty());
  EXPECT_EQ(missed.uncounted, 10'000U);
}

TEST_F(GapSenderTest, waits_for_the_retained_messages_and_reports_once_without_routes) {
  state.sync = PeerSync::none;
  sender.dropped({"a", now});
  EXPECT_EQ(report().standing, Standing::unsure);
  const peer::GapReport first = report(kGapSyncTimeout);
  EXPECT_EQ(first.missed.size(), 1U);
  sender.on({.echo = first.number});
  sender.dropped({"a", now});
  for (int i = 0; i < 3; ++i) EXPECT_TRUE(report(kGapSyncTimeout).missed.empty());
  state.sync = PeerSync::retained;
  EXPECT_EQ(report().missed.size(), 1U);
}

TEST_F(GapSenderTest, retained_message_counts_as_missed_until_the_peer_returns) {
  sender.dropped({"state", now, true});
  sender.unrouted({"event", now}, 7);
  sender.on_absent(now += 1min);
  sender.on_connected(now);
  const peer::GapReport both = report(0s);
  EXPECT_EQ(both.missed.at(0).age_ms, 0U);
  EXPECT_EQ(both.missed.at(1).age_ms, 60'000U);
}

TEST_F(GapSenderTest, stop_waits_for_the_echo) {
  state.stopping = true;
  const peer::GapReport last = report();
  EXPECT_EQ(last.standing, Standing::ended);
  EXPECT_FALSE(sender.finished());
  sender.on({.echo = last.number});
  EXPECT_TRUE(sender.finished());
}

class GapWatchTest : public testing::Test {
 protected:
  void connect(Standing standing = Standing::complete) {
    watch.on_connected(true, now);
    watch.on(standing, now);
    watch.update(Link::up, now);
  }
  /// Returns true if there is a gap afterwards.
  bool after(Duration time, Link link) {
    watch.update(link, now += time);
    return watch.take(PeerSync::retained, now).has_value();
  }
  bool returns(Duration time, bool restarted) {
    watch.on_connected(restarted, now += time);
    return after(0s, Link::up);
  }

  Instant now = Instant{} + 1h;
  GapWatch watch;
};

TEST_F(GapWatchTest, orderly_stop_is_no_gap) {
  connect(Standing::ended);
  EXPECT_FALSE(after(5s, Link::closed));
  EXPECT_FALSE(after(1h, Link::down));
  EXPECT_FALSE(returns(1s, true));
}

TEST_F(GapWatchTest, crash_right_after_a_complete_report_is_no_gap) {
  connect();
  EXPECT_FALSE(after(200ms, Link::closed));
  EXPECT_FALSE(after(400ms, Link::down));
  EXPECT_FALSE(after(1h, Link::down));
  EXPECT_FALSE(returns(1s, true));
}

TEST_F(GapWatchTest, crash_after_another_report_is_a_gap_at_once) {
  connect(Standing::unsure);
  EXPECT_TRUE(after(200ms, Link::down));
  EXPECT_FALSE(returns(1s, true));
}

TEST_F(GapWatchTest, partition_is_a_gap_only_if_another_process_returns) {
  connect();
  for (const bool restarted : {false, true}) {
    EXPECT_FALSE(after(4s, Link::closed));
    EXPECT_FALSE(after(1s, Link::down));
    EXPECT_EQ(returns(10s, restarted), restarted);
  }
}

TEST_F(GapWatchTest, long_silence_is_one_gap) {
  connect();
  EXPECT_FALSE(after(4s, Link::down));
  EXPECT_TRUE(after(GapWatch::kAbsenceMax, Link::down));
  EXPECT_FALSE(after(1h, Link::down));
  EXPECT_FALSE(after(1s, Link::removed));
}

TEST_F(GapWatchTest, has_not_judged_a_process_that_it_has_never_seen) {
  connect(Standing::ended);
  const Instant seen = now;
  EXPECT_FALSE(after(100ms, Link::down));
  EXPECT_FALSE(returns(60s, true));
  EXPECT_TRUE(watch.has_judged(seen));
  EXPECT_FALSE(watch.has_judged(seen + 30s));
}

}  // namespace
}  // namespace ph::cluster
