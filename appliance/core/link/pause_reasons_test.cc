#include "core/link/pause_reasons.h"

#include <gtest/gtest.h>

namespace ph::link {

TEST(PauseReasons, show_one_reason_alone_and_several_by_their_frequency) {
  PauseReasons reasons;
  EXPECT_EQ(reasons.to_string(), "");
  const std::string* disk = reasons.add("disk full");
  EXPECT_EQ(reasons.to_string(), "disk full");
  const std::string* quota = reasons.add("quota exceeded");
  EXPECT_EQ(reasons.add("quota exceeded"), quota);
  EXPECT_EQ(reasons.to_string(), "quota exceeded (2 streams), disk full (1 stream)");
  EXPECT_EQ(reasons.total(), 3u);
  reasons.remove(disk);
  reasons.remove(quota);
  reasons.remove(nullptr);
  EXPECT_EQ(reasons.to_string(), "quota exceeded");
  reasons.remove(quota);
  EXPECT_EQ(reasons.total(), 0u);
  EXPECT_EQ(reasons.to_string(), "");
}

TEST(PauseReasons, limit_the_text_of_a_peer) {
  PauseReasons reasons;
  reasons.add(std::string(10'000, 'x'));
  EXPECT_EQ(reasons.to_string().size(), PauseReasons::kReasonMax);
  for (int i = 0; i < 10; ++i) reasons.add("reason " + std::to_string(i));
  EXPECT_TRUE(reasons.to_string().ends_with(" and 8 other reasons")) << reasons.to_string();
}

}  // namespace ph::link
