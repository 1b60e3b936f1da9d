#include "service/events/page_samples.h"

#include <gtest/gtest.h>

namespace ph::relay {
namespace {

event::Block sampled_lines(uint64_t first, const std::string& text) {
  event::Block block;
  block.id = {{}, {}, first, first + text.size()};
  block.payload = Slice(std::string(text));
  return block;
}

event::Block sampled_message(uint64_t position, int64_t ms) {
  event::Block block = sampled_lines(position, "x");
  block.kind = event::BlockKind::message;
  block.accepted_at = from_unix_ms(ms);
  return block;
}

PageSamples stored_and_read(const PageSamples& samples) {
  std::string bytes;
  samples.encode(bytes);
  EXPECT_LT(bytes.size(), 256U);
  Reader in(bytes);
  PageSamples read;
  read.decode(in);
  return read;
}

}  // namespace

TEST(PageSamples, other_lines_contest_the_rest_of_the_page_and_another_cut_does_not) {
  PageSamples samples;
  samples.add(sampled_lines(0, "a\nb\n"));
  samples.add(sampled_lines(4, "c\nd\n"));
  EXPECT_FALSE(samples.contests(sampled_lines(2, "b\nc\n"), 8));
  EXPECT_FALSE(samples.contests(sampled_lines(6, "d\n"), 8));
  EXPECT_TRUE(samples.contests(sampled_lines(4, "x\n"), 8));
  samples = stored_and_read(samples);
  samples.remove({6, 8});  // as if it were thinned out
  EXPECT_TRUE(samples.contests(sampled_lines(6, "y\n"), 8));
  EXPECT_FALSE(samples.contests(sampled_lines(4, "c\nd\n"), 8));
  EXPECT_FALSE(samples.contests(sampled_lines(2, "b\n"), 8));
}

TEST(PageSamples, a_message_that_is_younger_than_all_known_ones_is_new) {
  PageSamples samples;
  for (int i = 0; i < 1000; ++i) samples.add(sampled_message(i, 5000 + i));
  for (int i = 0; i < 1000; ++i) {
    PageSamples read = stored_and_read(samples);
    EXPECT_FALSE(read.contests(sampled_message(i, 5000 + i), 1000));
    EXPECT_TRUE(read.contests(sampled_message(i, 6000), 1000));
  }
}

}  // namespace ph::relay
