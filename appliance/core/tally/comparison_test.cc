#include "core/tally/comparison.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "core/tally/upstream_history.h"

namespace ph::tally {
namespace {

using testing::HasSubstr;

std::string id_of(std::string name) {
  name.resize(kIdBytes);
  return name;
}

Receiver receiver(const std::string& name, Receiver::State state = Receiver::State::current) {
  return {id_of(name), name, state};
}

Hop hop(const std::string& name, uint64_t sent, std::vector<Receiver> receivers) {
  return {.node = id_of(name), .name = name, .upstream = 1, .receivers = std::move(receivers), .sent = sent};
}

/// The origin has sent one event in each millisecond.
Received tally_over(std::vector<Hop> hops, std::optional<uint64_t> passed = {}) {
  const uint64_t sent = hops.front().sent, checked = passed.value_or(sent);
  Tally tally{.category = "orders", .since_ms = 1, .active_ms = sent, .made_ms = sent, .hops = std::move(hops)};
  tally.passed = {.made_ms = checked, .sent = checked, .whole_before_ms = checked + 1};
  for (const Hop& each : tally.hops) tally.passed.dropped.push_back(sum(each.drops));
  return {.tally = tally, .ahead = {.bounded = checked == sent}};
}

View view(const std::string& name, uint64_t stored, std::vector<Received> tallies) {
  return {.flow = id_of("edge") + "orders",
          .node = id_of(name),
          .name = name,
          .stored = stored,
          .files = true,
          .tallies = std::move(tallies)};
}

View direct(uint64_t sent, uint64_t stored) {
  return view("dc", stored, {tally_over({hop("edge", sent, {receiver("dc")})})});
}

struct PathComparison : testing::Test {
  Row row_of(const std::vector<View>& views) {
    const std::vector<View> decoded = decode_views(encode(views)).value();
    std::vector<const View*> all;
    for (const View& each : decoded) all.push_back(&each);
    return compare(all, findings, {now_ms += kLastingMs});
  }
  std::vector<Finding> findings;
  uint64_t now_ms = 0;
};

TEST_F(PathComparison, a_loss_has_its_interval_and_ends_when_the_events_arrive) {
  EXPECT_EQ(row_of({direct(100, 100)}).state, State::complete);
  EXPECT_EQ(row_of({direct(200, 170)}).missing, 30U);
  const Row later = row_of({direct(300, 270)});
  EXPECT_EQ(std::tuple(later.missing, later.from_ms, later.to_ms), std::tuple(30U, 100U, 200U));
  EXPECT_EQ(row_of({direct(300, 300)}).state, State::complete);
}

TEST_F(PathComparison, events_behind_the_watermark_hide_no_loss) {
  RecentArrivals recent;
  for (uint64_t n = 90; n < 150; ++n) recent.add({{}, StreamId{7}, n, n + 1}, 1, n, Instant());
  View busy = direct(100, 147);
  busy.tallies[0].tally.passed.heads = {{7, 100}};
  busy.tallies[0].ahead = recent.ahead_of(busy.tallies[0].tally.passed);
  EXPECT_EQ(row_of({busy}).missing, 3U);
  recent.forget_before(Instant::max());
  busy.tallies[0].ahead = recent.ahead_of(busy.tallies[0].tally.passed);
  EXPECT_EQ(row_of({busy}).missing, 3U) << "a less precise comparison keeps the finding";
}

TEST_F(PathComparison, each_relay_of_an_upstream_must_pass_the_watermark) {
  const Hop edge = hop("edge", 100, {receiver("r1"), receiver("r2")});
  const Received first = tally_over({edge, hop("r1", 50, {receiver("dc")})});
  Hop slow = hop("r2", 10, {receiver("dc")});
  EXPECT_EQ(row_of({view("dc", 60, {first})}).unknown, 40U);
  EXPECT_EQ(row_of({view("dc", 60, {first, tally_over({edge, slow}, 20)})}).on_the_way, 40U);
  slow.drops = {0, 25};
  const Row row = row_of({view("dc", 60, {first, tally_over({edge, slow})})});
  EXPECT_EQ(std::tuple(row.missing, row.drops.at(0).node, row.drops.at(0).policy), std::tuple(15U, "r2", "spool_full"));
}

TEST_F(PathComparison, receivers_of_one_upstream_are_summed_once) {
  const Received tally = tally_over({hop("edge", 100, {receiver("dc"), receiver("dc2"), receiver("dc2")})});
  EXPECT_THAT(row_of({view("dc", 50, {tally})}).reason, HasSubstr("dc2"));
  EXPECT_EQ(row_of({view("dc", 50, {tally}), view("dc2", 45, {tally}), view("stranger", 5, {})}).missing, 5U);
  EXPECT_EQ(row_of({view("dc", 50, {tally})}).missing, 5U);
}

TEST_F(PathComparison, neither_a_former_receiver_nor_a_surplus_hides_a_later_loss) {
  const auto moved = [](uint64_t sent, uint64_t stored) {
    Hop edge = hop("edge", sent, {receiver("dc"), receiver("old", Receiver::State::former)});
    edge.bounds = {.untraced = 100, .newest_ms = 100};
    return view("dc", stored, {tally_over({edge})});
  };
  EXPECT_EQ(row_of({moved(100, 60)}).unknown, 40U);
  EXPECT_EQ(row_of({moved(200, 159)}).missing, 1U);
  findings.clear();
  EXPECT_EQ(row_of({direct(100, 120)}).state, State::unknown);
  EXPECT_EQ(row_of({direct(100, 120)}).state, State::complete);
  EXPECT_EQ(row_of({direct(200, 219)}).missing, 1U);
}

TEST_F(PathComparison, the_events_of_a_bypassed_relay_are_unconfirmed) {
  Hop edge = hop("edge", 700, {receiver("dc"), receiver("relay", Receiver::State::former)});
  edge.receivers_ms = 1;
  edge.bounds = {.untraced = 300, .newest_ms = 300};
  const Received before = tally_over({hop("edge", 100, {receiver("relay")}), hop("relay", 100, {receiver("dc")})});
  const View bypassed = view("dc", 500, {before, tally_over({edge})});
  EXPECT_EQ(row_of({bypassed}).unknown, 200U);
  EXPECT_EQ(row_of({bypassed}).unconfirmed, 200U);
}

TEST_F(PathComparison, a_clone_raises_no_alarm) {
  for (const uint64_t sent : {120, 110, 110, 110, 120, 120, 120, 110})
    EXPECT_EQ(row_of({direct(sent, 130)}).missing, 0U);
}

TEST_F(PathComparison, a_restored_origin_hides_no_later_loss_and_its_original_may_return) {
  const auto missing = [this](uint32_t run, uint64_t sent, uint64_t stored) {
    View of_run = direct(sent, stored);
    of_run.tallies[0].tally.passed.runs = {1, run};
    return row_of({of_run}), row_of({of_run}).missing;
  };
  EXPECT_EQ(missing(2, 600, 600), 0U);
  EXPECT_EQ(missing(3, 150, 650), 0U);
  EXPECT_EQ(missing(2, 600, 650), 0U);
  EXPECT_EQ(missing(3, 150, 650), 0U);
  EXPECT_EQ(missing(3, 350, 650), 200U);
}

TEST(TallyFormat, refuses_each_truncation_and_numbers_that_would_overflow) {
  Tally tally = tally_over({hop("edge", 100, {receiver("relay")}), hop("relay", 90, {receiver("dc")})}).tally;
  const std::string bytes = encode(tally);
  EXPECT_EQ(encode(decode(bytes + "a later member").value()), bytes);
  for (size_t size = 0; size < bytes.size(); ++size) EXPECT_FALSE(decode(bytes.substr(0, size))) << size;
  tally.hops[1].sent = kNumberMax;
  EXPECT_FALSE(decode(encode(tally)));
}

TEST(UpstreamHistories, a_wiped_receiver_leaves_the_list_and_a_removed_one_stays) {
  std::vector<UpstreamHistory> all;
  configure(all, {{"up", {"a", "b"}}}, "edge");
  all[0].connected("a", {id_of("before"), "dc"});
  all[0].connected("b", receiver("dc2"));
  all[0].connected("a", receiver("dc"));
  EXPECT_EQ(all[0].untraced_periods, 0U);
  configure(all, {{"renamed", {"a"}}}, "edge");
  ASSERT_EQ(all.size(), 1U);
  EXPECT_EQ(all[0].receivers(), (std::vector{receiver("dc"), receiver("dc2", Receiver::State::former)}));
  EXPECT_EQ(all[0].untraced_periods, 1U);
  for (int n = 0; n < 100; ++n) all[0].connected("a", receiver(std::to_string(n)));
  EXPECT_EQ(all[0].contacts.size(), 1 + UpstreamHistory::kPastMax);
}

}  // namespace
}  // namespace ph::tally
