// Long work of the disk or of a handshake delays no other work.
#include <gtest/gtest.h>

#include <deque>
#include <future>

#include "io/disk_queue.h"
#include "io/loop_state.h"
#include "support/raw_client.h"

namespace ph::io {
namespace {

TEST(IoDiskQueue, a_commit_overtakes_a_job_that_runs_aside) {
  IoLoop loop;
  std::promise<void> committed;
  auto status = std::future_status::timeout;
  bool done = false;
  IoDiskQueue disk(loop);
  disk.run_aside([&] { status = committed.get_future().wait_for(30s); }, [&] { done = true; });
  disk.run([] {}, [&] { committed.set_value(); });
  ASSERT_TRUE(loop.run_until([&] { return done; }, 60s));
  EXPECT_EQ(status, std::future_status::ready);
}

TEST(HandshakeQueue, the_loop_runs_during_a_job) {
  std::promise<void> turned;
  auto status = std::future_status::timeout;
  bool done = false;
  IoLoop loop;
  loop.state().handshakes.compute([&] { status = turned.get_future().wait_for(30s); }, [&] { done = true; });
  loop.post([&] { turned.set_value(); });
  ASSERT_TRUE(loop.run_until([&] { return done; }, 60s));
  EXPECT_EQ(status, std::future_status::ready);
}

TEST(HandshakeQueue, the_end_of_a_loop_waits_for_its_jobs_and_releases_their_sockets) {
  const auto socket = std::make_shared<bool>();
  bool computed = false;
  IoLoop().state().handshakes.compute(
      [&] {
        std::this_thread::sleep_for(20ms);
        computed = true;
      },
      [socket] { *socket = true; });
  EXPECT_TRUE(computed);
  EXPECT_FALSE(*socket);
  EXPECT_EQ(socket.use_count(), 1);
}

/// Returns the times at which a listener for 1 or 1,000 connections a second has accepted so many clients.
std::vector<Instant> admission_times(IoLoop& loop, size_t count) {
  std::vector<Instant> times;
  const auto listener = loop.listen({"127.0.0.1", 0}, {.accepts_a_second = 1, .idle_accepts_a_second = 1000},
                                    [&](auto&&) -> port::ConnectionHandler* {
                                      times.push_back(loop.now());
                                      return nullptr;
                                    });
  std::deque<RawClient> clients;
  while (clients.size() < count) clients.emplace_back(listener.value()->local()).send("x");
  loop.run_until([&] { return times.size() == count; }, 60s);
  return times;
}

TEST(Admission, the_higher_rate_applies_while_no_handshake_waits) {
  IoLoop loop;
  EXPECT_EQ(admission_times(loop, 100).size(), 100U);
}

TEST(Admission, the_lower_rate_applies_while_handshakes_wait) {
  IoLoop loop;
  std::promise<void> end;  // its destructor ends the jobs
  const std::shared_future<void> ended = end.get_future();
  HandshakeQueue& queue = loop.state().handshakes;
  queue.push(nullptr, nullptr, false);
  while (queue.ready()) queue.compute([ended] { ended.wait(); }, [] {});
  while (!queue.crowded()) queue.push(nullptr, nullptr, false);
  const std::vector<Instant> times = admission_times(loop, 2);
  ASSERT_EQ(times.size(), 2U);
  EXPECT_GT(times[1] - times[0], 500ms);
}

}  // namespace
}  // namespace ph::io
