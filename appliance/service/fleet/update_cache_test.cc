#include "service/fleet/update_cache.h"

#include <gtest/gtest.h>

#include "support/manual_loop.h"
#include "support/memory_files.h"
#include "support/plain_crypto.h"

namespace ph::fleet {
namespace {

TEST(UpdateCache, counts_the_pieces_that_it_deletes_at_their_limit) {
  test::ManualLoop loop;
  test::LoopJobs pool;
  test::MemoryFiles files;
  ASSERT_TRUE(files.make_directories("/updates"));
  const commit::DiskReserve reserve(loop, files, "/updates", 0);
  RequestNumbers numbers;
  size_t fetched = 0;
  UpdateCache cache(
      {pool, loop}, [&] { return UpdateFiles{files, reserve, "/updates", UINT32_MAX, {}, loop.wall_now()}; },
      [&](const link::Ask&, link::OnAnswer done) {
        ++fetched;
        done(link::Answer::of("x"));
      },
      numbers);
  const auto ask_for = [&](uint64_t offset) {
    cache.serve({.body = peer::pack(PieceRequest{std::string(64, 'a'), offset, false, 1})},
                [](const link::Answer& answer) { EXPECT_EQ(answer.body, "x"); });
    loop.run_posted();
  };

  for (uint64_t offset = 0; offset < PieceLog::kPiecesMax; ++offset) ask_for(offset);
  ask_for(0);
  EXPECT_EQ(fetched, PieceLog::kPiecesMax);
  EXPECT_EQ(numbers.pieces_displaced, 0U);
  ask_for(PieceLog::kPiecesMax);
  ask_for(0);
  EXPECT_EQ(fetched, PieceLog::kPiecesMax + 2);
  EXPECT_EQ(numbers.pieces_displaced, PieceLog::kPiecesMax);
}

}  // namespace
}  // namespace ph::fleet
