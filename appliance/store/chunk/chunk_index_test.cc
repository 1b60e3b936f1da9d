#include "store/chunk/chunk_index.h"

#include <gtest/gtest.h>

#include "support/memory_files.h"

namespace ph::chunk {
namespace {

class ChunkIndexTest : public testing::Test {
 protected:
  ChunkIndexTest() {
    files.make_directories("/c").value();
    opened = files.open_directory("/c").value();
  }
  static std::string path_of(ChunkName name) {
    return "/c/" + to_file_name("c", name, kCompressions[name.counter / 100 % 3]);
  }
  void add(size_t count, uint32_t today) {
    for (; count > 0; --count, open = next_name(open, today))
      files.append(path_of(open), std::string(model[open] = 1 + open.counter % 7, 'x'));
  }
  void remove(size_t skipped, size_t count) {
    auto at = std::next(model.begin(), static_cast<ptrdiff_t>(skipped));
    for (; count > 0 && at != model.end(); --count, at = model.erase(at)) files.unlink(path_of(at->first)).value();
  }
  void update(size_t times = 1) {
    ChunkDirectory directory(*opened, "c");
    while (times > 0) {
      int64_t budget = 100;
      times -= index.update(directory, open, budget).value() ? 1 : 0;
    }
  }
  uint64_t bytes_from(ChunkName name) const {
    uint64_t sum = 0;
    for (auto at = model.lower_bound(name); at != model.end(); ++at) sum += at->second;
    return sum;
  }

  test::MemoryFiles files;
  std::unique_ptr<port::Directory> opened;
  std::map<ChunkName, uint64_t> model;
  ChunkName open{20260101, 1};
  ChunkIndex index;
};

TEST_F(ChunkIndexTest, agrees_with_a_list_of_all_chunks) {
  Random random(5);
  ChunkDirectory directory(*opened, "c");
  for (uint32_t step = 0; step < 60; ++step) {
    add(1 + random.below(step % 10 == 0 ? 900 : 60), 20260101 + step / 15);
    if (random.chance(0.3)) remove(0, random.below(std::min<size_t>(600, model.size())));
    update();
    for (uint64_t n = random.below(std::min<size_t>(40, model.size())); n > 0; --n) {
      const ChunkFile oldest = index.oldest(directory).value().value();
      ASSERT_EQ(oldest.name, model.begin()->first);
      remove(0, 1);
      index.remove_oldest(directory, oldest).value();
    }
    ASSERT_EQ(index.total().chunks, model.size()) << step;
    for (const ChunkName name : {ChunkName{}, ChunkName{20260102, 300}, open})
      ASSERT_EQ(index.from(directory, name)->bytes, bytes_from(name)) << step;
  }
}

TEST_F(ChunkIndexTest, notices_a_deleted_series_soon_and_a_single_chunk_with_the_recount) {
  add(3000, 20260101);
  update();
  remove(700, 1200);
  update(2);
  EXPECT_EQ(index.total().bytes, bytes_from({}));
  remove(100, 1);
  update(1800 / ChunkIndex::kRecounted + 1);
  EXPECT_EQ(index.total().bytes, bytes_from({}));
}

}  // namespace
}  // namespace ph::chunk
