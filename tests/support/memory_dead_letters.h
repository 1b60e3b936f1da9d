// MemoryDeadLetters: a port::DeadLetters that keeps its letters in a list.
#pragma once

#include <vector>

#include "port/dead_letters.h"

namespace ph::test {

struct MemoryDeadLetters final : port::DeadLetters {
  Result<> append(const std::vector<port::DeadLetter>& more) override {
    letters.insert(letters.end(), more.begin(), more.end());
    return {};
  }
  std::vector<port::DeadLetter> letters;
};

}  // namespace ph::test
