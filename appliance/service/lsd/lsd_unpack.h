// Makes lines from the events of a request to the LSD server. Pure, and safe for all threads.
#pragma once

#include <cstddef>
#include <string>
#include <vector>

#include "core/intake/errors.h"
#include "core/intake/lines.h"

namespace ph::relay {

struct LsdContent {
  std::string answer;  // the frame of its offsets
  std::vector<intake::Lines> lines;
  size_t expansion = 0;  // memory beyond that of the frame: inflated lines, and the blocks
};

/// Neighbouring events of one category share their Lines. Errors: lsd.malformed; intake.malformed for a bad category or
/// damaged gzip data; intake.too_large if the expansion exceeds `expansion_max`.
Result<LsdContent> unpack_lsd_request(ByteView body, size_t expansion_max);

}  // namespace ph::relay
