#include "core/intake/frame_room.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <string>
#include <vector>

#include "base/json_text.h"
#include "base/random.h"
#include "core/intake/line_parts.h"

namespace ph::relay {
namespace {

constexpr size_t kMega = 1024UL * 1024, kRoom = 48 * kMega;
constexpr unsigned kTicksOfSecond = 10;

/// Sends frames of one size at one rate, without end.
struct Source {
  size_t size = 0;
  size_t rate = 0;  // bytes a second
  size_t burst = 0;
  size_t stalls_at = SIZE_MAX;
  size_t bytes = 0;
  bool waits = false;
  unsigned frames = 0, ended = 0, waited = 0, longest_wait = 0;  // waits in ticks
};

struct Sources {
  size_t add(size_t count, const Source& source) {
    all.insert(all.end(), count, source);
    return all.size() - 1;
  }

  void read(size_t index) {
    Source& source = all[index];
    size_t left = source.rate / kTicksOfSecond + (source.bytes == 0 ? source.burst : 0);
    source.waited = source.waits ? source.waited + 1 : 0;
    source.longest_wait = std::max(source.longest_wait, source.waited);
    while (!source.waits && left > 0 && source.bytes < std::min(source.size, source.stalls_at)) {
      const size_t step =
          std::min({left, 8 * FrameRoom::kStepBytes, std::min(source.size, source.stalls_at) - source.bytes});
      left -= step;
      source.waits = !room.reserve(index, std::to_string(index), source.bytes += step, source.size);
    }
    if (source.waits || source.bytes < source.size) return;
    room.release(index);
    source.bytes = 0;
    ++source.frames;
  }

  void run(unsigned seconds) {
    for (unsigned tick = 1; tick <= seconds * kTicksOfSecond; ++tick) {
      size_t held = 0, largest = 0;
      for (size_t index = 0; index < all.size(); ++index) {
        read(index);
        while (const auto next = room.next()) all[*next].waits = false;
      }
      for (const Source& source : all) {
        held += source.bytes - std::min(source.bytes, 10 * FrameRoom::kStepBytes);  // the free bytes, and one read
        largest = std::max(largest, source.size);
      }
      ASSERT_LE(held, kRoom + largest);
      ASSERT_LE(room.bytes(), kRoom);
      if (tick % kTicksOfSecond != 0) continue;
      for (const uint64_t index : room.review()) {
        ++all[index].ended;
        all[index].bytes = 0;
        all[index].waits = false;
      }
    }
  }

  FrameRoom room{kRoom};
  std::vector<Source> all;
};

TEST(FrameRoom, slow_senders_all_finish_and_delay_no_quick_one) {
  Sources sources;
  sources.add(80, {.size = 900'000, .rate = 20'000});
  const size_t small = sources.add(1, {.size = 200'000, .rate = kMega});
  const size_t large = sources.add(1, {.size = 8 * kMega, .rate = 10 * kMega});
  sources.run(150);
  EXPECT_EQ(sources.all[small].longest_wait, 0U);
  EXPECT_EQ(sources.all[large].longest_wait, 0U);
  for (const Source& source : sources.all) {
    EXPECT_GT(source.frames, 0U);
    EXPECT_EQ(source.ended, 0U);
  }
}

TEST(FrameRoom, a_frame_that_stands_still_is_ended_only_when_another_one_waits) {
  Sources sources;
  sources.add(3, {.size = 16 * kMega, .rate = 100 * kMega, .stalls_at = 16 * kMega - 1});
  sources.run(60);
  for (const Source& source : sources.all) EXPECT_EQ(source.ended, 0U);
  const size_t other = sources.add(1, {.size = 16 * kMega, .rate = 100 * kMega});
  sources.run(2);
  EXPECT_GT(sources.all[other].frames, 0U);
  EXPECT_EQ(sources.all[0].ended, 1U);
}

TEST(FrameRoom, one_peer_leaves_a_part_of_the_room_for_slow_frames) {
  FrameRoom room(kRoom);
  for (uint64_t connection = 0; connection <= 40; ++connection)
    EXPECT_TRUE(room.reserve(connection, connection < 40 ? "many" : "other", 1, kMega));
  room.review();
  room.review();
  size_t granted = 0;
  for (uint64_t connection = 0; connection < 40; ++connection)
    granted += room.reserve(connection, "many", 2 * FrameRoom::kFreeBytes, kMega) ? 1 : 0;
  EXPECT_EQ(granted, 22U);
  EXPECT_TRUE(room.reserve(40, "other", 2 * FrameRoom::kFreeBytes, kMega));
}

TEST(FrameRoom, any_crowd_stays_within_the_bound_and_small_frames_pass) {
  for (uint64_t seed = 1; seed <= 40; ++seed) {
    SCOPED_TRACE(seed);
    Random random(seed);
    Sources sources;
    for (uint64_t kinds = 1 + random.below(4); kinds > 0; --kinds) {
      const size_t size = kMega + random.below(15 * kMega);
      // One draw in each statement: compilers order the draws of one expression differently, and get other crowds.
      Source source{.size = size, .rate = 10'000UL << random.below(12)};
      source.burst = random.below(2);
      source.burst *= random.below(size);
      if (random.below(2) != 0) source.stalls_at = random.below(size);
      sources.add(1 + random.below(40), source);
    }
    const size_t small = sources.add(1, {.size = 300'000, .rate = kMega});
    const size_t large = sources.add(1, {.size = 2 * kMega, .rate = 10 * kMega});
    sources.run(120);
    EXPECT_EQ(sources.all[small].longest_wait, 0U);
    EXPECT_LE(sources.all[large].longest_wait, (FrameRoom::kStillSeconds + 5) * kTicksOfSecond);
    EXPECT_EQ(sources.all[large].ended, 0U);
    for (size_t index = 0; index < sources.all.size(); ++index) sources.room.release(index);
    EXPECT_EQ(sources.room.bytes() + sources.room.waiting(), 0U);
  }
}

TEST(LineParts, a_long_string_has_the_same_escapes_in_pieces_and_stops_at_its_limit) {
  Random random(1);
  for (int round = 0; round < 20; ++round) {
    std::string text, whole, in_pieces;
    const std::vector<std::string> parts = {"a", "\n", "\x01", "\xE2\x82\xAC", "\xF0\x9F\x98\x80", "\x80", "\xF0\x9F"};
    while (text.size() < 300'000) text += parts[random.below(parts.size())];
    append_json_string(whole, text);
    EXPECT_TRUE(intake::append_json_string_within(in_pieces, text, whole.size()));
    EXPECT_TRUE(in_pieces == whole);
  }
  std::string out;
  EXPECT_FALSE(intake::append_json_string_within(out, std::string(kMega, '\0'), kMega));
  EXPECT_LT(out.size(), 2 * kMega);
}

}  // namespace
}  // namespace ph::relay
