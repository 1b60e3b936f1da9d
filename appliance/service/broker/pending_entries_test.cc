#include "service/broker/pending_entries.h"

#include <gtest/gtest.h>

namespace ph::broker {
namespace {

PendingEntries entries_of_sessions(uint64_t count) {
  PendingEntries out;
  const auto message = std::make_shared<session::Message>();
  for (uint64_t uid = 0; uid < count; ++uid) out.add({.uid = uid, .sequence = 1, .message = message});
  return out;
}

TEST(PendingEntries, a_large_batch_lingers_only_while_entries_are_cancelled) {
  PendingEntries pending = entries_of_sessions(40'000);
  ASSERT_FALSE(pending.full());
  const Instant start{};
  EXPECT_EQ(pending.linger(start, 5ms, false), start + 37ms);
  EXPECT_TRUE(pending.cancel(0, 1));
  EXPECT_EQ(pending.linger(start + 30ms, 5ms, false), start + 67ms);
  EXPECT_EQ(pending.linger(start + 67ms, 5ms, false), std::nullopt);
}

TEST(PendingEntries, a_lazy_batch_forgets_cancelled_entries_and_finds_the_others) {
  PendingEntries pending = entries_of_sessions(5000);
  for (uint64_t uid = 0; uid < 4998; ++uid) ASSERT_TRUE(pending.cancel(uid, 1));
  const Instant start{};
  EXPECT_EQ(pending.linger_lazily(start, 5ms), start + 100ms);
  EXPECT_EQ(pending.all().size(), 2U);
  EXPECT_TRUE(pending.cancel(4999, 1));
  EXPECT_FALSE(pending.cancel(0, 1));
  EXPECT_EQ(pending.linger_lazily(start + 100ms, 5ms), std::nullopt);
}

}  // namespace
}  // namespace ph::broker
