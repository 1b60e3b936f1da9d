#include "store/commit/copy_barrier.h"

#include <gtest/gtest.h>

#include <string>

namespace ph::commit {
namespace {

struct CopiedLog : CopyBarrier::Log {
  uint64_t durable_end() const override { return durable; }
  bool covers(uint64_t end) const override { return end <= copied; }

  uint64_t durable = 0;
  uint64_t copied = 0;
};

struct CopyBarrierTest : testing::Test {
  void wait(char name) {
    barrier.wait([this, name] { ran += name; });
  }

  CopiedLog first, second;
  CopyBarrier barrier;
  std::string ran;
};

TEST_F(CopyBarrierTest, task_waits_for_the_records_of_its_time_in_all_logs) {
  barrier.attach({&first, &second});
  wait('a');
  first.durable = second.durable = 1;
  wait('b');
  first.durable = 2;
  wait('c');
  first.copied = 1;
  barrier.release();
  EXPECT_EQ(ran, "a");
  second.copied = 1;
  barrier.release();
  EXPECT_EQ(ran, "ab");
}

TEST_F(CopyBarrierTest, task_that_a_task_adds_runs_after_the_waiting_ones) {
  barrier.attach({&first});
  first.durable = 1;
  barrier.wait([this] { wait('b'); });
  wait('a');
  first.copied = 1;
  barrier.release();
  EXPECT_EQ(ran, "ab");
  EXPECT_TRUE(barrier.open());
}

TEST_F(CopyBarrierTest, task_waits_over_a_change_of_the_logs) {
  barrier.attach({&first});
  first.durable = second.durable = 1;
  wait('a');
  barrier.detach();
  barrier.release();
  barrier.attach({&second});
  EXPECT_EQ(ran, "");
  barrier.detach();
  barrier.attach({});
  EXPECT_EQ(ran, "a");
}

}  // namespace
}  // namespace ph::commit
