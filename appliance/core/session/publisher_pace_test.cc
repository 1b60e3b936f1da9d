// Publishers against a model of a busy disk: how many messages they get through, and how many syncs they cause.
#include "core/session/publisher_pace.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cmath>
#include <deque>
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
    syncs = last_sent = 0;
    for (const Instant end = now_ + time; now_ < end; now_ += kStep) {
      for (Publisher& publisher : publishers_) send(publisher);
      sync();
    }
  }

  size_t syncs = 0;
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

}  // namespace
}  // namespace ph::session
