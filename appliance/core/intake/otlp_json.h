// Translates the JSON encoding of OTLP logs to protobuf, so that both encodings give the same lines. Pure.
#pragma once

#include <cstdint>
#include <string>

#include "base/bytes.h"
#include "core/intake/errors.h"

namespace ph::intake {

enum class Doubles : uint8_t {
  exact,
  approximate,  // as Boost.JSON reads them, which the fingerprints of stored idempotency keys depend on
};

/// Members with unknown names are skipped, as the protocol requires. Half of a surrogate pair becomes U+FFFD. An
/// invalid record, resource or scope becomes a message that is invalid, too: the byte 7, the sized reason, and
/// for a record that is JSON, the message with its valid members.
/// Errors: intake.malformed, with the path of the member; intake.too_large.
Result<std::string> otlp_json_to_protobuf(ByteView text, Doubles doubles = Doubles::exact);

}  // namespace ph::intake
