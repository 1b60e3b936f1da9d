#include "core/tally/comparison.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "base/random.h"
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
  return {.tally = tally, .ahead = {.bounded = checked == sent, .by_position = checked == sent}, .age_ms = 1};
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
  Row row_of(const std::vector<View>& views, uint64_t after_ms = kLastingMs) {
    const std::vector<View> decoded = decode_views(encode(views)).value();
    std::vector<const View*> all;
    for (const View& each : decoded) all.push_back(&each);
    return compare(all, findings, {now_ms += after_ms, origin_replaced});
  }
  std::vector<Finding> findings;
  uint64_t now_ms = 0;
  bool origin_replaced = false;
};

TEST_F(PathComparison, a_loss_has_its_interval_and_ends_when_the_events_arrive) {
  EXPECT_EQ(row_of({direct(100, 100)}).state, State::complete);
  EXPECT_EQ(row_of({direct(200, 170)}).missing, 30U);
  const Row later = row_of({direct(300, 270)});
  EXPECT_EQ(std::tuple(later.missing, later.from_ms, later.to_ms), std::tuple(30U, 100U, 200U));
  EXPECT_EQ(row_of({direct(300, 300)}).state, State::complete);
}

/// An event after a step back of the clock looks older than the watermark, however long its tally then takes.
TEST_F(PathComparison, a_surplus_that_only_times_show_makes_no_event_missing) {
  View timed = direct(100, 101);
  timed.tallies[0].ahead.by_position = false;
  for (int i = 0; i < 3; ++i) EXPECT_FALSE(row_of({timed}).intact);
  const Row later = row_of({direct(101, 101)});
  EXPECT_EQ(std::tuple(later.state, later.missing, later.unknown), std::tuple(State::unknown, 0U, 1U));
  EXPECT_EQ(row_of({direct(101, 101)}).unconfirmed, 1U);
  EXPECT_EQ(row_of({direct(200, 195)}).missing, 5U);
}

TEST_F(PathComparison, retried_dead_letters_are_no_surplus) {
  View retried = direct(3, 15);
  retried.tallies[0].tally.passed.set_aside = 12;
  row_of({retried});
  const Row row = row_of({direct(15, 15)});
  EXPECT_EQ(std::tuple(row.state, row.surplus, row.intact), std::tuple(State::complete, 0U, true));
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

TEST_F(PathComparison, a_tally_that_is_never_replaced_does_not_answer_for_later_events) {
  Received current = tally_over({hop("edge", 21, {receiver("dc"), receiver("old", Receiver::State::former)})});
  current.tally.hops[0].bounds = {.untraced = 6, .newest_ms = 6};
  Received left_over = tally_over({hop("edge", 16, {receiver("hub")}), hop("hub", 15, {receiver("dc")})}, 15);
  left_over.tally.hops[0].upstream = 2;
  const View both = view("dc", 15, {current, left_over});
  EXPECT_TRUE(row_of({both}, 1).provisional);
  const Row row = row_of({both});
  EXPECT_EQ(std::tuple(row.state, row.taken, row.unknown), std::tuple(State::unknown, std::optional(21U), 6U));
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
    EXPECT_EQ(row_of({direct(sent, 130)}).missing, 0U) << sent;
}

/// The clone has sent 11 of the 24 events, but its last tally is late. Each receiver hears of another machine.
TEST_F(PathComparison, a_surplus_from_before_a_clone_was_noticed_makes_no_event_missing) {
  const auto heard = [](const std::string& name, uint32_t run, uint64_t sent, uint64_t made_ms) {
    View of_run = view(name, 12, {tally_over({hop("edge", sent, {receiver("dc-1"), receiver("dc-2")})})});
    of_run.tallies[0].tally.passed.runs = {1, run};
    of_run.tallies[0].tally.made_ms = made_ms;
    return of_run;
  };
  constexpr uint32_t kOriginal = 2, kClone = 3;
  EXPECT_EQ(row_of({heard("dc-1", kClone, 10, 100), heard("dc-2", kClone, 10, 100)}).surplus, 14U);
  EXPECT_EQ(row_of({heard("dc-1", kOriginal, 15, 200), heard("dc-2", kClone, 10, 100)}).missing, 0U);
  for (int i = 0; i < 3; ++i) {
    const Row row = row_of({heard("dc-1", kOriginal, 15, 200), heard("dc-2", kClone, 11, 300)});
    EXPECT_EQ(std::tuple(row.state, row.missing), std::tuple(State::unknown, 0U)) << i;
  }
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

// --- one test for each row of the tables in comparison.cc

using FindingRules = PathComparison;
using ColumnRules = PathComparison;
using StateRules = PathComparison;

Tally& tally_in(View& of) {
  return of.tallies.front().tally;
}

/// The origin has sent 100 events, of which the watermark covers `passed`.
View behind_watermark(uint64_t passed, uint64_t stored) {
  return view("dc", stored, {tally_over({hop("edge", 100, {receiver("dc")})}, passed)});
}

TEST_F(FindingRules, stays_without_a_watermark) {
  ASSERT_EQ(row_of({direct(100, 70)}).missing, 30U);
  for (const uint64_t stored : {70, 200}) {
    View early = direct(200, stored);
    tally_in(early).passed = {};
    EXPECT_EQ(row_of({early}).missing, 30U);
  }
}

TEST_F(FindingRules, falls_to_the_upper_bound) {
  ASSERT_EQ(row_of({direct(100, 70)}).missing, 30U);
  View later = direct(100, 90);
  later.tallies[0].ahead.most = 5;
  EXPECT_EQ(row_of({later}).missing, 15U);
}

TEST_F(FindingRules, stays_between_the_bounds) {
  ASSERT_EQ(row_of({direct(100, 70)}).missing, 30U);
  View later = direct(100, 90);
  later.tallies[0].ahead.most = 25;
  EXPECT_EQ(row_of({later}).missing, 30U);
}

TEST_F(FindingRules, stays_while_a_redundant_path_delivers_a_backlog) {
  Hop slow = hop("edge", 10, {receiver("dc")});
  slow.upstream = 2;
  slow.queued = 99'990;
  View both = direct(100'000, 99'970);
  both.tallies.push_back(tally_over({slow}));
  both.tallies.back().at_ms = kLastingMs;
  EXPECT_EQ(row_of({both}).missing, 0U);
  EXPECT_EQ(row_of({both}).missing, 30U) << "that path has been silent for 30 s";
}

TEST_F(FindingRules, stays_for_seven_seconds_if_a_tally_may_be_late) {
  View relayed = view("dc", 70, {tally_over({hop("edge", 100, {receiver("r")}), hop("r", 70, {receiver("dc")})})});
  relayed.files = false;
  EXPECT_EQ(row_of({relayed}).missing, 0U);
  EXPECT_EQ(row_of({relayed}, 6'999).missing, 0U);
  EXPECT_EQ(row_of({relayed}, 1).missing, 30U);
}

TEST_F(FindingRules, rises_to_the_lower_bound) {
  View busy = direct(100, 70);
  busy.tallies[0].ahead = {.least = 2, .most = 9, .bounded = true};
  const Row row = row_of({busy});
  EXPECT_EQ(std::tuple(row.missing, row.from_ms, row.to_ms), std::tuple(32U, 1U, 100U));
}

TEST_F(FindingRules, records_no_surplus_below_the_highest_count_of_a_run) {
  row_of({direct(120, 120)});
  for (int i = 0; i < 3; ++i) row_of({direct(110, 120)});
  EXPECT_EQ(std::pair(findings.at(0).surplus, findings.at(0).doubt.surplus), std::pair(uint64_t{0}, uint64_t{10}));
}

TEST_F(FindingRules, lets_a_pause_prove_a_surplus_whatever_the_clocks_say) {
  View paused = direct(100, 120);
  paused.tallies[0].ahead = {};
  row_of({paused});
  EXPECT_EQ(findings.at(0).surplus, 0U);
  paused.quiet = true;
  EXPECT_EQ(row_of({paused}).agreed.begin()->second, 100U);
  EXPECT_EQ(row_of({direct(200, 219)}).missing, 1U);
}

TEST_F(FindingRules, lets_a_restored_origin_count_events_again) {
  row_of({direct(300, 300)});
  EXPECT_EQ(row_of({direct(100, 300)}).state, State::unknown);
  const Row row = row_of({direct(300, 300)}, 1);
  EXPECT_EQ(std::tuple(row.state, row.surplus, row.intact), std::tuple(State::complete, 0U, true));
}

TEST_F(FindingRules, begins_a_new_baseline_thirty_seconds_after_a_break) {
  ASSERT_EQ(row_of({direct(300, 290)}).missing, 10U);
  findings.at(0).resolved = 10;
  EXPECT_EQ(row_of({direct(100, 290)}).state, State::unknown);
  EXPECT_EQ(row_of({direct(100, 290)}, kLastingMs - 1).state, State::unknown);
  const Row row = row_of({direct(100, 290)}, 1);
  EXPECT_EQ(std::tuple(row.state, row.closed_ms, row.surplus, row.lost()),
            std::tuple(State::complete, 100U, 200U, 10U));
}

TEST_F(FindingRules, records_a_surplus_at_once_if_positions_show_it) {
  View repeated = direct(100, 300);
  EXPECT_EQ(row_of({repeated}, 1).state, State::complete);
  EXPECT_EQ(row_of({direct(250, 300)}, 1).missing, 150U);
}

TEST_F(FindingRules, lets_removed_duplicates_hide_no_later_loss) {
  const auto merging = [](uint64_t sent, uint64_t stored) {
    View out = direct(sent, stored);
    out.merges = true;
    out.duplicates = 200;
    out.duplicates_ms = 250;
    return out;
  };
  EXPECT_EQ(row_of({merging(300, 300)}).state, State::complete);
  EXPECT_EQ(row_of({merging(450, 300)}).missing, 150U);
}

TEST_F(FindingRules, begins_an_interval_before_the_oldest_event_that_waits) {
  View behind = direct(100, 100);
  tally_in(behind).passed.whole_before_ms = 40;
  row_of({behind});
  EXPECT_EQ(row_of({direct(200, 170)}).from_ms, 40U);
}

TEST_F(FindingRules, lets_each_run_prove_a_surplus_again) {
  const auto row_in = [this](std::vector<uint32_t> runs, uint64_t sent) {
    View of_run = direct(sent, 120);
    tally_in(of_run).passed.runs = std::move(runs);
    return row_of({of_run});
  };
  row_in({1}, 100);
  const Row clone = row_in({1, 2}, 115);
  EXPECT_EQ(std::tuple(clone.missing, clone.unknown), std::tuple(0U, 15U));
  EXPECT_EQ(row_in({1, 2}, 125).missing, 10U);
}

TEST_F(FindingRules, closes_the_period_of_a_doubt_if_the_clock_is_set_back) {
  View timed = direct(100'000, 100'001);
  timed.tallies[0].ahead.by_position = false;
  row_of({timed});
  View earlier = direct(100'001, 100'001);
  tally_in(earlier).passed.made_ms = 50'000;
  const Row row = row_of({earlier});
  EXPECT_EQ(std::tuple(row.state, row.intact, row.closed_ms), std::tuple(State::complete, false, 50'000U));
}

TEST_F(FindingRules, sees_no_break_in_the_older_tally_of_one_of_two_receivers) {
  const auto tally = [](uint64_t sent) { return tally_over({hop("edge", sent, {receiver("dc"), receiver("dc2")})}); };
  row_of({view("dc", 50, {tally(90)}), view("dc2", 50, {tally(100)})});
  row_of({view("dc", 50, {tally(90)})});
  EXPECT_EQ(findings.at(0).doubt.broken_ms, 0U);
}

TEST_F(ColumnRules, drops_by_a_policy_are_dropped) {
  View filtered = direct(100, 100);
  tally_in(filtered).hops[0].drops = {7};
  const Row row = row_of({filtered});
  EXPECT_EQ(std::tuple(row.dropped, row.drops.at(0).policy, row.state), std::tuple(7U, "filter", State::complete));
}

TEST_F(ColumnRules, queued_events_are_on_the_way_unless_their_origin_was_replaced) {
  View queued = direct(100, 100);
  tally_in(queued).hops[0].queued = 10;
  EXPECT_EQ(row_of({queued}).on_the_way, 10U);
  EXPECT_EQ(explain(row_of({queued})), "10 events queued at edge");
  origin_replaced = true;
  EXPECT_EQ(row_of({queued}).unknown, 10U);
}

TEST_F(ColumnRules, merged_events_have_arrived) {
  View merging = direct(100, 90);
  merging.merges = true;
  merging.duplicates = 10;
  EXPECT_EQ(row_of({merging}).arrived, 100U);
}

TEST_F(ColumnRules, the_share_of_a_receiver_without_a_view_is_unknown) {
  EXPECT_EQ(row_of({view("dc", 60, {tally_over({hop("edge", 100, {receiver("dc"), receiver("dc2")})})})}).unknown, 40U);
}

TEST_F(ColumnRules, events_of_earlier_routes_are_elsewhere) {
  View rerouted = direct(100, 90);
  tally_in(rerouted).hops[0].bounds = {.elsewhere = 50, .newest_ms = 100};
  const Row row = row_of({rerouted});
  EXPECT_EQ(std::tuple(row.elsewhere, row.state), std::tuple(10U, State::complete));
}

TEST_F(ColumnRules, adopted_and_uncounted_events_are_unknown) {
  View doubtful = direct(100, 45);
  tally_in(doubtful).hops[0].bounds = {.adopted = 20, .uncounted = 30, .newest_ms = 100};
  const Row row = row_of({doubtful});
  EXPECT_EQ(std::tuple(row.unknown, row.missing), std::tuple(50U, 5U));
}

TEST_F(ColumnRules, events_that_a_receiver_without_files_has_forgotten_are_unknown) {
  View wiped = direct(100, 60);
  wiped.files = false;
  const Row row = row_of({wiped});
  EXPECT_EQ(std::tuple(row.unknown, row.missing), std::tuple(40U, 0U));
  EXPECT_THAT(row.reason, HasSubstr("no record"));
}

TEST_F(ColumnRules, the_rest_is_on_the_way_unless_its_origin_was_replaced) {
  EXPECT_EQ(row_of({behind_watermark(60, 60)}).on_the_way, 40U);
  origin_replaced = true;
  EXPECT_EQ(row_of({behind_watermark(60, 60)}).unknown, 40U);
}

TEST_F(StateRules, missing_comes_first_until_it_is_resolved) {
  View lossy = direct(100, 70);
  tally_in(lossy).unread_bytes = 1;
  EXPECT_EQ(row_of({lossy}).state, State::missing);
  findings.at(0).resolved = 30;
  EXPECT_EQ(row_of({lossy}).state, State::on_the_way);
}

TEST_F(StateRules, unknown_with_unknown_events_or_unread_bytes_of_a_replaced_origin) {
  origin_replaced = true;
  EXPECT_EQ(row_of({behind_watermark(60, 60)}).state, State::unknown);
  View unread = direct(100, 100);
  EXPECT_EQ(row_of({unread}).state, State::complete);
  tally_in(unread).unread_bytes = 1;
  EXPECT_EQ(row_of({unread}).state, State::unknown);
}

TEST_F(StateRules, unknown_with_a_share_even_if_all_events_are_here) {
  const Received tally = tally_over({hop("edge", 100, {receiver("dc"), receiver("dc2")})});
  EXPECT_EQ(row_of({view("dc", 100, {tally})}).state, State::unknown);
}

TEST_F(StateRules, stale_without_a_current_path_or_with_events_on_a_silent_one) {
  const Hop edge = hop("edge", 100, {receiver("r1"), receiver("r2")});
  View both =
      view("dc", 100,
           {tally_over({edge, hop("r1", 50, {receiver("dc")})}), tally_over({edge, hop("r2", 50, {receiver("dc")})})});
  both.tallies[1].age_ms = 0;
  both.tallies[1].silent = "r2";
  EXPECT_EQ(row_of({both}).until_ms, kLastingMs - 1);
  tally_in(both).hops[0].queued = 1;
  EXPECT_EQ(row_of({both}).reason, "no sign of life from r2");
  View silent = direct(100, 100);
  silent.tallies[0].age_ms = 0;
  EXPECT_EQ(row_of({silent}).state, State::stale);
}

TEST_F(StateRules, on_the_way_with_dead_letters_or_arrivals_after_the_last_tally) {
  EXPECT_EQ(row_of({behind_watermark(90, 120)}).state, State::on_the_way);
  View refused = direct(120, 120);
  refused.drops = {0, 0, 0, 0, 7};
  refused.dead_letters = 7;
  EXPECT_EQ(row_of({refused}).state, State::on_the_way);
}

TEST_F(StateRules, on_the_way_with_unread_bytes_or_open_events) {
  EXPECT_EQ(row_of({behind_watermark(60, 60)}).state, State::on_the_way);
  View unread = direct(100, 100);
  tally_in(unread).unread_bytes = 1;
  EXPECT_EQ(std::pair(row_of({unread}).state, row_of({unread}).on_the_way), std::pair(State::on_the_way, uint64_t{1}));
}

TEST_F(StateRules, complete_needs_a_tally) {
  EXPECT_EQ(row_of({view("dc", 100, {})}).state, State::unknown);
  EXPECT_EQ(row_of({direct(100, 100)}).state, State::complete);
}

TEST_F(PathComparison, contradictory_numbers_break_no_invariant) {
  Random random(1);
  const auto any = [&random] { return random.chance(0.1) ? kNumberMax - 1 : random.below(4) * random.below(100); };
  for (int i = 0; i < 5000; ++i) {
    View odd =
        view("dc", any(), {tally_over({hop("edge", any(), {receiver("r")}), hop("r", any(), {receiver("dc")})})});
    for (Hop& each : tally_in(odd).hops) {
      each.queued = any();
      each.merged = any();
      each.drops = {any(), any()};
      each.bounds = {any(), any(), any(), any(), any()};
    }
    odd.lost = any();
    odd.queued = any();
    odd.drops = {any()};
    odd.files = random.chance(0.5);
    odd.tallies[0].ahead = {any(), any(), random.chance(0.5)};
    if (random.chance(0.2))
      findings = {{.upstream = 1, .missing = random.next(), .resolved = random.next(), .surplus = random.next()}};
    const std::vector<const View*> views{&odd};
    const Row row = compare(views, findings, {now_ms += any(), random.chance(0.5)});
    ASSERT_EQ(row.missing + row.resolved, findings.at(0).missing);
  }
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
