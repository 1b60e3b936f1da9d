// A sender on a link with a rate and a delay, with receivers that respond, stop, or respond only to some frames.
#include <gtest/gtest.h>

#include <algorithm>
#include <deque>

#include "core/link/sender_state.h"
#include "support/sender_script.h"

namespace ph::link {
namespace {

using test::SenderScript;

constexpr uint64_t kRate50k = 50'000 / 8;  // bytes per second

struct Way {
  uint64_t rate = 1'000'000'000;
  Duration round_trip = 1ms;
  bool answers = true;  // false: the receiver is stopped
  Instant free_at{};
};

/// A source of lines that is pulled like in service/link/upstream, and receivers that commit at once.
class Links : public SenderScript {
 public:
  static constexpr uint64_t kLine = 1000;

  Links(SenderOptions options, std::vector<Way> ways_to) : SenderScript(std::move(options)), ways(std::move(ways_to)) {
    sender().add_source({}, false);
    sender().start(now());
    for (size_t r = 0; r < ways.size(); ++r) ready(r);
  }
  /// Appends whole lines to a stream.
  void write(uint64_t stream, uint64_t bytes) {
    written_[stream].first += bytes;
    written_[stream].second.emplace_back(written_[stream].first, now());
  }
  void run(Duration time) {
    const Instant until = now() + time;
    exchange();
    while (now() < until) {
      Instant next = std::min(until, sender().deadline());
      if (!answers_.empty()) next = std::min(next, answers_.begin()->first);
      pass(std::max(next - now(), Duration{}));
      while (!answers_.empty() && answers_.begin()->first <= now()) {
        auto due = answers_.extract(answers_.begin());
        received(due.mapped().first, due.mapped().second);
      }
      exchange();
    }
  }
  uint64_t settled(uint64_t stream) { return settled_[stream]; }
  /// Times from write() to the acknowledgement of all of its bytes, ascending.
  std::vector<Duration> delays(uint64_t stream) {
    std::sort(delays_[stream].begin(), delays_[stream].end());
    return delays_[stream];
  }

  std::vector<Way> ways;
  std::vector<std::string> disconnects;
  size_t longest_frame = 0;

  static Slice lines(uint64_t stream, uint64_t first, uint64_t last) {
    event::Block block;
    block.category = "c";
    block.id = {NodeId{}, StreamId{stream}, first, last};
    block.events = (last - first) / kLine;
    std::string text(last - first, 'x');
    for (size_t end = kLine; end <= text.size(); end += kLine) text[end - 1] = '\n';
    block.payload = Slice(std::move(text));
    std::string packed;
    put_varint(packed, last - first);
    put_sized(packed, event::encode(block));
    return Slice(std::move(packed));
  }

 private:
  void exchange() {
    for (bool more = true; more;) {
      carry();
      more = pull();
    }
  }
  /// Returns one batch of the next stream in turn that has events.
  bool pull() {
    for (size_t tried = 0; tried < written_.size() && sender().room(0) > 0; ++tried) {
      auto it = std::next(written_.begin(), static_cast<long>(turn_++ % written_.size()));
      const uint64_t from = offered_[it->first], left = it->second.first - from;
      if (left == 0) continue;
      const uint64_t most = std::min(sender().room(0), sender().batch_bytes()) / kLine * kLine;
      const uint64_t to = offered_[it->first] = from + std::min(left, std::max(kLine, most));
      sender().offer(0, {StreamId{it->first}, from, to, (to - from) / kLine, lines(it->first, from, to)}, now());
      return true;
    }
    return false;
  }
  void carry() {
    for (auto effects = sender().take_effects(); !effects.empty(); effects = sender().take_effects())
      for (const auto& e : effects) {
        if (const auto* use = std::get_if<effect::WillUse>(&e))
          sender().durable(use->source, use->stream, use->receiver, now());
        if (const auto* copies = std::get_if<effect::ReroutedUnasked>(&e))
          sender().counted(copies->source, copies->stream, now());
        const auto* gone = std::get_if<effect::Disconnect>(&e);  // also for connects without a response
        if (gone && !gone->reason.starts_with("not connected")) disconnects.push_back(gone->reason);
        if (const auto* moved = std::get_if<effect::Advanced>(&e)) advanced(moved->stream.value, moved->settled);
        if (const auto* send = std::get_if<effect::Send>(&e)) arrive(send->receiver, send->frame);
      }
  }
  void advanced(uint64_t stream, uint64_t to) {
    settled_[stream] = to;
    auto& times = written_[stream].second;
    for (; !times.empty() && times.front().first <= to; times.pop_front())
      delays_[stream].push_back(now() - times.front().second);
  }
  void arrive(ReceiverIndex r, const Encoded& encoded) {
    const std::string bytes = encoded.head + std::string(encoded.body.view());
    const Frame frame = std::get<Frame>(decode(bytes)->frame);
    Way& way = ways[r];
    way.free_at = std::max(way.free_at, now()) + std::chrono::microseconds(bytes.size() * 1'000'000 / way.rate);
    if (!way.answers) return;
    const Instant answered = way.free_at + way.round_trip;
    if (const auto* events = std::get_if<Events>(&frame)) {
      longest_frame = std::max(longest_frame, bytes.size());
      answers_.emplace(answered, std::pair(r, Ack{events->stream, {{events->first, events->last}}, {}, 0, {}}));
    } else if (std::holds_alternative<Ping>(frame)) {
      answers_.emplace(answered, std::pair(r, Pong{}));
    }
  }

  std::map<uint64_t, std::pair<uint64_t, std::deque<std::pair<uint64_t, Instant>>>> written_;
  std::map<uint64_t, uint64_t> offered_, settled_;
  std::map<uint64_t, std::vector<Duration>> delays_;
  std::multimap<Instant, std::pair<ReceiverIndex, Frame>> answers_;
  size_t turn_ = 0;
};

SenderOptions quick(size_t receivers) {
  SenderOptions o = SenderScript::receivers(receivers);
  o.request_timeout = 5s;
  return o;
}

}  // namespace

TEST(SenderLink, a_stopped_receiver_gives_its_events_back_while_new_ones_flow) {
  Links s(quick(2), {{}, {.answers = false}});
  for (int second = 0; second < 30; ++second) {
    s.write(1, Links::kLine);
    s.run(1s);
  }
  ASSERT_EQ(s.disconnects.size(), 1u);
  EXPECT_EQ(s.settled(1), 30 * Links::kLine);
  EXPECT_LE(s.delays(1).back(), 12s) << "request_timeout and resume_timeout";
}

TEST(SenderLink, only_answers_about_its_own_events_keep_a_receiver_connected) {
  const std::vector<std::pair<Frame, bool>> frames = {
      {Pong{}, false},
      {Ping{}, false},
      {Hold{StreamId{2}, "full"}, false},
      {Release{StreamId{2}}, false},
      {Ack{StreamId{1}, {}, {{0, 10}}, 0, {}}, false},
      {Ack{StreamId{2}, {{0, 10}}, {}, 0, {}}, true},
  };
  for (size_t i = 0; i < frames.size(); ++i) {
    Links s(quick(1), {{.answers = false}});
    s.write(1, 2 * Links::kLine);
    s.write(2, 2 * Links::kLine);
    for (int second = 0; second < 9; ++second) {
      s.run(1s);
      if (s.disconnects.empty()) s.received(0, frames[i].first);
    }
    EXPECT_EQ(s.disconnects.empty(), frames[i].second) << i;
  }
  Links s(quick(1), {{.answers = false}});
  s.write(1, Links::kLine);
  for (uint64_t second = 0; second < 9; ++second) {
    s.run(1s);
    s.received(0, Credit{(2ull << 30) + second});
  }
  EXPECT_TRUE(s.disconnects.empty());
}

// A link of 50 kbit/s, with a request timeout only slightly longer than the time of the first batch.
TEST(SenderLink, fifty_kilobits_a_second_are_enough) {
  Links s(quick(1), {{.rate = kRate50k, .round_trip = 600ms}});
  constexpr uint64_t kBytes = 2 * 1024 * 1024 / Links::kLine * Links::kLine;
  s.write(1, kBytes);
  s.run(std::chrono::seconds(kBytes / kRate50k * 13 / 10));
  EXPECT_EQ(s.settled(1), kBytes);
  EXPECT_TRUE(s.disconnects.empty()) << s.disconnects.front();
  EXPECT_LE(s.longest_frame, Pace::kBatchFirst + kFrameHead);
}

TEST(SenderLink, batches_that_were_made_for_a_fast_receiver_are_cut_for_a_slow_one) {
  Links s(quick(2), {{.rate = 100'000'000}, {.rate = kRate50k, .round_trip = 600ms}});
  s.lose(1);
  s.write(1, 20'000'000);
  s.run(50ms);
  ASSERT_GT(s.longest_frame, 200u * 1024);
  s.ways[0].answers = false;
  s.run(200ms);
  s.ready(1);
  s.run(60s);
  EXPECT_EQ(s.disconnects.size(), 1u) << "the receiver that stopped";
}

TEST(SenderLink, a_line_that_cannot_be_cut_has_the_time_that_it_needs) {
  for (const bool answers : {true, false}) {
    Links s(quick(1), {{.rate = kRate50k, .round_trip = 600ms, .answers = answers}});
    event::Block line;
    line.category = "c";
    line.id = {NodeId{}, StreamId{1}, 0, 500'000};
    line.events = 1;
    line.payload = Slice(std::string(499'999, 'x') + "\n");
    std::string packed;
    put_varint(packed, 500'000);
    put_sized(packed, event::encode(line));
    s.sender().offer(0, {StreamId{1}, 0, 500'000, 1, Slice(std::move(packed))}, s.now());
    s.run(90s);
    EXPECT_EQ(s.settled(1), answers ? 500'000u : 0u);
    EXPECT_EQ(s.disconnects.size(), answers ? 0u : 1u);
  }
}

// Live events do not wait behind the whole window of a backlog, and the link is still fully used.
TEST(SenderLink, live_events_pass_a_backlog_on_a_slow_link) {
  for (const Duration round_trip : {5ms, 125ms, 600ms}) {
    constexpr uint64_t kRate = 10'000'000 / 8;
    Links s(SenderScript::receivers(1), {{.rate = kRate, .round_trip = round_trip}});
    s.write(1, 80'000'000);
    for (int n = 0; n < 600; ++n) {
      s.write(2, Links::kLine);
      s.run(100ms);
    }
    const std::vector<Duration> delays = s.delays(2);
    ASSERT_GE(delays.size(), 550u);
    EXPECT_LT(delays[delays.size() * 99 / 100], 2s) << round_trip / 1ms << " ms";
    EXPECT_GT(s.settled(1), kRate * 60 * 90 / 100) << round_trip / 1ms << " ms";
  }
}

TEST(SenderLink, a_fast_and_long_link_stays_full) {
  constexpr uint64_t kRate = 100'000'000;
  Links s(SenderScript::receivers(1), {{.rate = kRate, .round_trip = 125ms}});
  s.write(1, 600'000'000);
  s.run(2s);
  const uint64_t begun = s.settled(1);
  EXPECT_GT(begun, kRate) << "at the start it loses some round trips";
  s.run(2s);
  EXPECT_GT(s.settled(1) - begun, 2 * kRate * 98 / 100);
}

TEST(SenderLink, a_receiver_whose_commits_are_slow_gets_what_fills_them) {
  Links s(SenderScript::receivers(1), {{.rate = 20'000'000, .round_trip = 1500ms}});
  s.write(1, 600'000'000);
  s.run(20s);
  const uint64_t begun = s.settled(1);
  s.run(40s);
  EXPECT_GT(s.settled(1) - begun, 40u * 9'000'000) << "the window allows 16 MiB in 1.5 seconds";
}

TEST(SenderLink, a_link_that_becomes_slower_is_followed) {
  Links s(SenderScript::receivers(1), {{.rate = 20'000'000, .round_trip = 20ms}});
  s.write(1, 200'000'000);
  s.run(3s);
  s.ways[0].rate = 1'000'000;
  s.run(20s);
  for (int n = 0; n < 100; ++n) {
    s.write(2, Links::kLine);
    s.run(100ms);
  }
  EXPECT_LT(s.delays(2).back(), 2s);
}

}  // namespace ph::link
