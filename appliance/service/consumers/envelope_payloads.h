// Takes stored events out of their envelopes (core/envelope/envelope.h), for a replay. Pure.
#pragma once

#include <string>

#include "base/bytes.h"

namespace ph::consumers {

/// Replaces each envelope in whole lines by its payload. Other lines stay, because a category may have got envelopes
/// after it had stored them. A payload of several lines is escaped as in a source file, so that it stays one event.
std::string envelope_payloads(ByteView lines);

}  // namespace ph::consumers
