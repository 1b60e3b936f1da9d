// The answers to the inquiries of other nodes. Each gateway with a node certificate can send one, so an inquiry causes
// a write only if its sender is invited, and only members get the roster.
#pragma once

#include "service/members/context.h"

namespace ph::members {

/// Calls `reply` once, now or after a write.
void answer_inquiry(Context& context, const port::Peer& from, ByteView bytes,
                    const std::function<void(const Answer&)>& reply);

}  // namespace ph::members
