// Translates the JSON encoding of OTLP logs to protobuf, so that both encodings give the same lines. Pure.
#pragma once

#include <string>

#include "base/bytes.h"
#include "core/intake/errors.h"

namespace ph::intake {

/// Members with unknown names are skipped, as the protocol requires.
/// Errors: intake.malformed, with the path of the member; intake.too_large.
Result<std::string> otlp_json_to_protobuf(ByteView text);

}  // namespace ph::intake
