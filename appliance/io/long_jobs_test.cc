// Long work of the disk or of a handshake delays no other work.
#include <gtest/gtest.h>

#include <future>

#include "io/disk_queue.h"
#include "io/loop_state.h"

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

}  // namespace
}  // namespace ph::io
