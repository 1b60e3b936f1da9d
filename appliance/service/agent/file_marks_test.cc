// A power cut takes the last lines of a source file, and its producer appends others before the agent starts.
#include "service/agent/file_marks.h"

#include <gtest/gtest.h>

#include "support/agent_bench.h"

namespace ph::agent {
namespace {

enum class CutTarget : uint8_t { upstream, local, local_beside_dead, tail_copy };

class FileMarksTest : public testing::TestWithParam<std::tuple<CutTarget, int, int>> {
 protected:
  void run(Duration time, CutTarget target) {
    for (Duration passed{}; passed < time; passed += 100ms) {
      b.pass(100ms, target == CutTarget::upstream);
      if (target == CutTarget::upstream || target == CutTarget::tail_copy) continue;
      while (const auto batch = port::batch_of(b.puller().source.next(1 << 20))) {
        b.far().take(*batch);
        b.store.write(b.puller().source.advance_entries(batch->stream, batch->last, batch->events), true).value();
      }
    }
  }

  test::AgentBench b;
};

TEST_P(FileMarksTest, no_line_is_skipped_and_marks_prevent_duplicates) {
  const auto [target, sync_seconds, added] = GetParam();
  b.options.sync = std::chrono::seconds(sync_seconds);
  if (target == CutTarget::local_beside_dead) b.options.routes[0].targets.push_back({"dead"});
  if (target == CutTarget::tail_copy) b.options.mode = settings::AgentMode::tail;
  b.files.make_directories("/data").value();
  b.start();
  b.append("x.log", test::numbered("L", 0, 1000));
  run(8s, target);
  b.append("x.log", test::numbered("L", 1000, 10));
  run(1500ms, target);
  b.kill();
  b.files.shrink(b.at("x.log"), test::numbered("L", 0, 1000).size());
  b.append("x.log", test::numbered("M", 0, added));
  b.options.run.boot_id = "boot-2";
  b.start();
  run(3s, target == CutTarget::tail_copy ? CutTarget::upstream : target);

  const auto expected = test::lines_of("x", test::numbered("L", 0, 1010) + test::numbered("M", 0, added));
  const auto& lines = b.far().lines;
  EXPECT_EQ(std::set(lines.begin(), lines.end()), std::set(expected.begin(), expected.end()));
  EXPECT_EQ(lines.size(), expected.size());
}

INSTANTIATE_TEST_SUITE_P(Targets, FileMarksTest,
                         testing::Combine(testing::Values(CutTarget::upstream, CutTarget::local,
                                                          CutTarget::local_beside_dead),
                                          testing::Values(0, 5), testing::Values(0, 4, 50)));
INSTANTIATE_TEST_SUITE_P(Outage, FileMarksTest,
                         testing::Combine(testing::Values(CutTarget::tail_copy), testing::Values(0, 5),
                                          testing::Values(0, 4, 50)));

}  // namespace
}  // namespace ph::agent
