// Reasons for which the body of a request is refused. The detail names the place, for the sender.
#pragma once

#include "base/result.h"

namespace ph::intake::errors {

inline constexpr ErrorCode malformed{"intake.malformed"};
inline constexpr ErrorCode too_large{"intake.too_large"};

}  // namespace ph::intake::errors
