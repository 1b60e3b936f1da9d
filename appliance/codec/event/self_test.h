// The mark of events that test a path (service/link/docs/self_test.md): a gap block with this reason and no events.
// Nodes pass it on like an event and write it to no output, so consumers never get it.
#pragma once

#include <string_view>

#include "codec/event/block.h"

namespace ph::event {

inline constexpr std::string_view kSelfTest = "self-test";  // `topic` of the gap block

inline bool is_self_test(const Block& block) {
  return block.gap && block.topic == kSelfTest;
}

}  // namespace ph::event
