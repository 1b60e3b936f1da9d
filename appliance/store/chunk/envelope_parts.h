// Makes the lines of a category with envelopes, in memory that is proportional to the events. Pure.
#pragma once

#include <cstdint>
#include <functional>
#include <vector>

#include "core/envelope/envelope.h"
#include "store/chunk/line_part.h"

namespace ph::chunk {

/// Appends the envelopes of a block to a group that has `group_bytes` already. `site` is that of envelope::Envelope.
/// Runs `appended` for each part of the block, after its LinePart.
void append_envelopes(const event::Block& block, const envelope::Here& here, ByteView site, uint64_t group_bytes,
                      std::vector<LinePart>& to, const std::function<void(const event::Block& part)>& appended);

}  // namespace ph::chunk
