// Reads the event out of a stored envelope. Pure.
#pragma once

#include <optional>
#include <string>

#include "base/bytes.h"

namespace ph::envelope {

/// Returns nullopt for a line that is no envelope.
std::optional<std::string> payload_of(ByteView line);

}  // namespace ph::envelope
