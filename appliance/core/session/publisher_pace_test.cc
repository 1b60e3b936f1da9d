// Publishers against a model of a busy disk: how many messages they get through, and how many syncs they cause.
#include "core/session/publisher_pace.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cmath>
#include <deque>
#include <sstream>
#include <string>
#include <utility>
#include <vector>

#include "base/random.h"

namespace ph::session {
namespace {

constexpr Duration kStep = std::chrono::microseconds(100);
constexpr Duration kSyncTime = 500us;
constexpr Duration kInterval = 100ms;

struct Habit {
  Duration period{};    // between two messages; zero: it sends whenever its window has room
  size_t window = 100;  // unanswered messages
  Duration reaction = 100us;
  bool random = false;      // `period` is only the mean
  Duration jitter{};        // the most that it notices an answer later
  bool catches_up = false;  // a late message does not move the next one
};

class Site {
 public:
  explicit Site(bool shares, Duration sync_time = kSyncTime) : shares_(shares), sync_time_(sync_time) {}

  void add(size_t count, const Habit& habit) {
    for (size_t i = 0; i < count; ++i)
      publishers_.push_back({habit, PublisherPace(now_), now_ + habit.period * i / count});
  }
  void change(const Habit& habit) { publishers_.back().habit = habit; }
  /// Runs for this time, and counts from zero.
  void run(Duration time) {
    syncs = all_sent = last_sent = 0;
    for (const Instant end = now_ + time; now_ < end; now_ += kStep) {
      for (Publisher& publisher : publishers_) send(publisher);
      sync();
    }
  }

  size_t syncs = 0;
  size_t all_sent = 0;
  size_t last_sent = 0;  // by the last publisher

 private:
  struct Publisher {
    Habit habit;
    PublisherPace pace;
    Instant next;
    size_t unanswered = 0;
    std::deque<Instant> answers{};  // when it will have noticed them
  };

  void send(Publisher& p) {
    for (; !p.answers.empty() && p.answers.front() <= now_; p.answers.pop_front()) --p.unanswered;
    for (int burst = 0; burst < 10 && p.next <= now_ && p.unanswered < p.habit.window; ++burst) {
      const double factor = p.habit.random ? -std::log(static_cast<double>(1 + random_.below(1'000'000)) / 1e6) : 1;
      p.next = (p.habit.catches_up ? p.next : now_) + std::chrono::duration_cast<Duration>(p.habit.period * factor);
      ++p.unanswered;
      ++all_sent;
      last_sent += &p == &publishers_.back() ? 1 : 0;
      const Duration wait = std::min(p.pace.on_message(now_), synced_at_ + kInterval - now_);
      deadline_ = std::min(deadline_, now_ + (shares_ ? wait : Duration()));
      written_.push_back(&p);
    }
  }

  void sync() {
    if (now_ < synced_at_ + sync_time_) return;
    for (Publisher* p : std::exchange(syncing_, {})) {
      p->pace.on_acknowledged(now_);
      p->answers.emplace_back(now_ + p->habit.reaction + p->habit.jitter * random_.below(1000) / 1000);
    }
    if (now_ < deadline_) return;
    ++syncs;
    syncing_.swap(written_);
    synced_at_ = now_;
    deadline_ = Instant::max();
  }

  const bool shares_;
  const Duration sync_time_;
  Random random_{1};
  Instant now_ = Instant() + 1h;
  Instant synced_at_{};
  Instant deadline_ = Instant::max();
  std::deque<Publisher> publishers_;
  std::vector<Publisher*> written_;
  std::vector<Publisher*> syncing_;
};

TEST(PublisherPace, devices_that_do_not_wait_share_their_syncs) {
  for (const bool random : {false, true})
    for (const Duration period : std::vector<Duration>{2500us, 20ms, 50ms, 70ms, 100ms, 130ms, 500ms, 1s})
      for (const size_t devices : {size_t{1}, size_t{50}}) {
        Site site(true);
        site.add(devices, {.period = period, .random = random});
        site.run(6s);
        site.run(20s);
        // The committer syncs a group of 128 messages in any case.
        const size_t crowded_groups = devices * static_cast<size_t>(1s / period) / 128;
        EXPECT_LE(site.syncs / 20, std::max<size_t>(random ? 50 : 25, crowded_groups))
            << devices << " every " << period / 1us << " us; random: " << random;
      }
}

TEST(PublisherPace, a_publisher_that_waits_keeps_its_rate) {
  for (const size_t window : {size_t{1}, size_t{2}, size_t{20}, size_t{100}})
    for (const Duration reaction : std::vector<Duration>{100us, 3ms, 30ms}) {
      const auto sent = [&](bool shares) {
        Site site(shares);
        site.add(50, {.period = 500ms});
        site.add(1, {.window = window, .reaction = reaction});
        site.run(20s);
        return site.last_sent;
      };
      EXPECT_GE(sent(true), sent(false) * 95 / 100) << "window " << window << ", reaction " << reaction / 1us << " us";
    }
}

TEST(PublisherPace, devices_that_wait_and_then_pause_share_their_syncs_at_the_same_rate) {
  for (const bool catches_up : {false, true})
    for (const Duration jitter : std::vector<Duration>{0ms, 3ms})
      for (const Duration period : std::vector<Duration>{20ms, 33ms, 50ms}) {
        Site site(true);
        site.add(50, {.period = period, .window = 1, .jitter = jitter, .catches_up = catches_up});
        site.run(10s);
        site.run(20s);
        const auto messages = static_cast<size_t>(20s / period);
        SCOPED_TRACE(testing::Message() << period / 1ms << " ms, jitter " << jitter / 1ms << ", catches up "
                                        << catches_up);
        EXPECT_LE(site.syncs, 5 * messages / 2);  // instead of 50 in each period
        EXPECT_GE(site.last_sent, messages * 97 / 100);
      }
}

TEST(PublisherPace, a_publisher_that_waits_keeps_its_rate_whatever_its_pauses_and_the_disk) {
  const Habit habits[] = {{.period = 20ms, .window = 1},
                          {.period = 45ms, .window = 1},
                          {.window = 1, .reaction = 20ms},
                          {.window = 1, .jitter = 1ms},
                          {.window = 1, .jitter = 40ms}};
  for (const Duration sync_time : std::vector<Duration>{kSyncTime, 5ms, 15ms})
    for (const Habit& habit : habits) {
      const auto sent = [&](bool shares) {
        Site site(shares, sync_time);
        site.add(1, habit);
        site.run(60s);
        return site.last_sent;
      };
      EXPECT_GE(sent(true), sent(false) * 93 / 100)
          << "habit " << &habit - habits << ", sync " << sync_time / 1us << " us";
    }
}

TEST(PublisherPace, a_device_that_ends_its_pauses_is_answered_at_once) {
  const auto sent = [&](bool shares) {
    Site site(shares);
    site.add(1, {.period = 40ms, .window = 1});
    site.run(10s);
    site.change({.window = 1});
    site.run(200ms);
    site.run(5s);
    return site.last_sent;
  };
  EXPECT_GE(sent(true), sent(false) * 95 / 100);
}

TEST(PublisherPace, a_publisher_that_begins_to_wait_is_noticed_after_a_few_messages) {
  for (const size_t window : {size_t{1}, size_t{20}}) {
    const auto sent = [&](bool shares) {
      Site site(shares);
      site.add(51, {.period = 20ms});
      site.run(10s);
      site.change({.window = window});
      site.run(400ms);
      site.run(2s);
      return site.last_sent;
    };
    EXPECT_GE(sent(true), sent(false) * 95 / 100) << "window " << window;
  }
}

TEST(PublisherPace, devices_share_syncs_again_after_a_hurried_publisher_has_ended) {
  Site site(true);
  site.add(50, {.period = 20ms});
  site.add(1, {.window = 1});
  site.run(30s);
  site.change({.period = 1h});
  site.run(5s);
  site.run(10s);
  EXPECT_LE(site.syncs, 110U);
}

/// The kinds of publishers: each window with each pause and each reaction. A round trip and a sleep after the PUBACK
/// look the same to the broker, so a reaction stands for both.
std::vector<std::pair<std::string, Habit>> kinds_of_publishers() {
  const std::pair<const char*, Habit> pauses[] = {{"none", {}},
                                                  {"5ms", {.period = 5ms}},
                                                  {"20ms", {.period = 20ms}},
                                                  {"50ms", {.period = 50ms, .catches_up = true}},
                                                  {"70ms", {.period = 70ms}},
                                                  {"300ms", {.period = 300ms}},
                                                  {"random", {.period = 30ms, .random = true}}};
  const std::pair<const char*, Habit> reactions[] = {
      {"near", {}}, {"jitter", {.jitter = 3ms}}, {"30ms", {.reaction = 30ms}}};
  std::vector<std::pair<std::string, Habit>> kinds;
  for (const size_t window : {size_t{1}, size_t{2}, size_t{20}, size_t{100}})
    for (auto [pause, habit] : pauses)
      for (const auto& [reaction, noticing] : reactions) {
        habit.window = window;
        habit.reaction = noticing.reaction;
        habit.jitter = noticing.jitter;
        kinds.emplace_back(std::to_string(window) + "/" + pause + "/" + reaction, habit);
      }
  return kinds;
}

struct Reached {
  size_t percent = 0;  // of the messages that the publisher sends if each one is synced at once
  size_t syncs = 0;    // in a second
};

Reached reached_by(size_t publishers, const Habit& habit, Duration sync_time) {
  const auto run = [&](bool shares) {
    Site site(shares, sync_time);
    site.add(publishers, habit);
    site.run(10s);
    site.run(20s);
    return std::pair(site.all_sent, site.syncs);
  };
  const auto [sent, syncs] = run(true);
  return {.percent = sent * 100 / run(false).first, .syncs = syncs / 20};
}

/// What the rules reach for each kind (window/pause/reaction), as pairs of percent and syncs: one publisher with a sync
/// of 0.5 ms, one with 5 ms, and then several with each of these. If a change improves a row, record the new figures.
constexpr const char* kReached = R"(
1/none/near          99 1663    99  195    99 1663    99  195
1/none/jitter        99  465    99  149    99  886   102  185
1/none/30ms          96   31    96   27    96   31    96   27
1/5ms/near           99  199    99  195    99  199   100  200
1/5ms/jitter         96  193    99  149    99  597    99  193
1/5ms/30ms           96   31    96   27    96   31    96   27
1/20ms/near          99   49    99   49    99   49    99   49
1/20ms/jitter        99   49    99   49    99   50    99   50
1/20ms/30ms          96   31    96   27    96   31    97   27
1/50ms/near         100   20   100   20   100   25   100   25
1/50ms/jitter       100   20   100   20   100   26   100   26
1/50ms/30ms         100   20   100   20   100   98   100  107
1/70ms/near          88   12    91   13    87   15    91   13
1/70ms/jitter        87   12    90   13    91   26    90   15
1/70ms/30ms          70   10    72   10    70   10    70   10
1/300ms/near        100    3   100    3   100   10   100   10
1/300ms/jitter      100    3   100    3   100   10   100   10
1/300ms/30ms        100    3   100    3   100   10   100   10
1/random/near        64   21    64   21    69   72    73   68
1/random/jitter      64   21    63   20    69   81    75   67
1/random/30ms        42   10    44    9    43   10    46   10
2/none/near          99 1663    99  195    99 1663    99  195
2/none/jitter        96  609    96  190    99 1121    95  188
2/none/30ms          96   31    96   27    96   31    96   27
2/5ms/near           90  180    12   16    90  180    12   16
2/5ms/jitter         90  179    12   15    90 1073    12   18
2/5ms/30ms           96   62    43   16    96   62    43   16
2/20ms/near          40   10    40   10    40   10    40   10
2/20ms/jitter        40   10    40   10    40   10    40   10
2/20ms/30ms          40   10    40   10    40   10    40   10
2/50ms/near         100   10   100   10   100   10   100   10
2/50ms/jitter       100   10   100   10   100   10   100   10
2/50ms/30ms         100   10   100   10   100   10   100   10
2/70ms/near         100   10   100   10   100   10   100   10
2/70ms/jitter       100   10   100   10   100   10   100   10
2/70ms/30ms         100   10   100   10   100   10   100   10
2/300ms/near        100    3   100    3   100   10   100   10
2/300ms/jitter      100    3   100    3   100   10   100   10
2/300ms/30ms        100    3   100    3   100   10   100   10
2/random/near        63   12    60   11    73   23    72   22
2/random/jitter      61   12    59   11    73   24    69   20
2/random/30ms        65   11    65   10    68   18    66   14
20/none/near        100 2000   100  200   100 2000   100  200
20/none/jitter       99 1388   100  200   100 1812   100  200
20/none/30ms        100   64    99   56   100   64    99   56
20/5ms/near         100   10    97   10   100   10    97   10
20/5ms/jitter       100   10    97   10   100   10    97   10
20/5ms/30ms          85   10    85   10    85   10    85   10
20/20ms/near        100   10   100   10   100   10   100   10
20/20ms/jitter      100   10   100   10   100   10   100   10
20/20ms/30ms        100   10   100   10   100   10   100   10
20/50ms/near        100   10   100   10   100   10   100   10
20/50ms/jitter      100   10   100   10   100   10   100   10
20/50ms/30ms        100   10   100   10   100   10   100   10
20/70ms/near        100   10   100   10   100   10   100   10
20/70ms/jitter      100   10   100   10   100   10   100   10
20/70ms/30ms        100   10   100   10   100   10   100   10
20/300ms/near       100    3   100    3   100   10   100   10
20/300ms/jitter     100    3   100    3   100   10   100   10
20/300ms/30ms       100    3   100    3   100   10   100   10
20/random/near      104    9   102    9    99   10    99   10
20/random/jitter    104    9   102    9    99   10    99   10
20/random/30ms      104    9   102    9    99   10    99   10
100/none/near       100 2000   100  200   100 2000   100  200
100/none/jitter      99 1907   100  200    99 1988   100  200
100/none/30ms       100  323   100  200   100  323   100  200
100/5ms/near        100   10   100   10   100   10   100   10
100/5ms/jitter      100   10   100   10   100   10   100   10
100/5ms/30ms        100   10   100   10   100   10   100   10
100/20ms/near       100   10   100   10   100   10   100   10
100/20ms/jitter     100   10   100   10   100   10   100   10
100/20ms/30ms       100   10   100   10   100   10   100   10
100/50ms/near       100   10   100   10   100   10   100   10
100/50ms/jitter     100   10   100   10   100   10   100   10
100/50ms/30ms       100   10   100   10   100   10   100   10
100/70ms/near       100   10   100   10   100   10   100   10
100/70ms/jitter     100   10   100   10   100   10   100   10
100/70ms/30ms       100   10   100   10   100   10   100   10
100/300ms/near      100    3   100    3   100   10   100   10
100/300ms/jitter    100    3   100    3   100   10   100   10
100/300ms/30ms      100    3   100    3   100   10   100   10
100/random/near     104    9   102    9    99   10    99   10
100/random/jitter   104    9   102    9    99   10    99   10
100/random/30ms     104    9   102    9    99   10    99   10
)";

TEST(PublisherPace, no_kind_of_publisher_is_slower_or_causes_more_syncs_than_recorded) {
  std::istringstream table(kReached);
  for (const auto& [name, habit] : kinds_of_publishers()) {
    std::string row;
    table >> row;
    ASSERT_EQ(row, name);
    // Ten publishers without a pause would send 30 million messages, and take most of the time of this test.
    for (const size_t publishers : {size_t{1}, habit.period == Duration() ? size_t{2} : size_t{10}})
      for (const Duration sync_time : std::vector<Duration>{kSyncTime, 5ms}) {
        SCOPED_TRACE(testing::Message() << publishers << " of " << name << ", sync " << sync_time / 1us << " us");
        Reached recorded;
        ASSERT_TRUE(table >> recorded.percent >> recorded.syncs);
        const Reached now = reached_by(publishers, habit, sync_time);
        // The margins are for noise: a change of the rules also changes the order of the random numbers.
        EXPECT_GE(now.percent + 3, std::min<size_t>(recorded.percent, 100));
        EXPECT_LE(now.syncs, recorded.syncs * 11 / 10 + 3);
      }
  }
}

}  // namespace
}  // namespace ph::session
