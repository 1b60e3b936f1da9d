// The name of an event's origin, checked against the marks of passed_nodes.h, whose source file has the function.
#pragma once

#include <string_view>

#include "codec/event/block.h"

namespace ph::event {

/// Returns false if the receiver that got the event from its origin knew that node under another name.
///
/// In events that a relay has stored under release 0.3.0, the name is the one that the gateway has written. But that
/// relay has appended a mark with the name in the gateway's certificate, after any marks that the gateway has made up.
/// So the last mark counts.
bool fits_origin_mark(const Block& block, std::string_view name);

}  // namespace ph::event
