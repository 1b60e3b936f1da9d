// Finds valid patterns that cannot find what their author means, and would so let a secret pass. Pure.
#pragma once

#include <optional>

#include "base/bytes.h"

namespace ph::filter {

struct PatternMistake {
  ByteView cause;
  ByteView remedy;
};

/// `pattern` must be valid for RE2. Each remedy has a spelling that is accepted, for an author who does mean it.
std::optional<PatternMistake> mistake_in(ByteView pattern, bool mask);

}  // namespace ph::filter
