#include "io/process_memory.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cerrno>
#include <cstdint>
#include <cstdlib>

namespace ph::io {
namespace {

TEST(Calloc, clears_a_reused_block_and_refuses_an_overflow) {
  void* (*volatile allocate)(size_t, size_t) = std::calloc;  // the compiler would predict the results of direct calls
  for (const size_t count : {1, 9, 200, 100'000}) {
    for (int use = 0; use < 2; ++use) {
      char* block = static_cast<char*>(allocate(count, 8));
      ASSERT_NE(block, nullptr);
      EXPECT_TRUE(std::all_of(block, block + 8 * count, [](char byte) { return byte == 0; }));
      std::fill_n(static_cast<volatile char*>(block), 8 * count, 'x');
      std::free(block);
    }
  }
#ifndef PH_SANITIZED  // sanitizers have their own calloc(), which ends the process at an overflow
  errno = 0;
  EXPECT_EQ(allocate(SIZE_MAX / 2 + 2, 2), nullptr);
  EXPECT_EQ(errno, ENOMEM);
#endif
}

}  // namespace
}  // namespace ph::io
