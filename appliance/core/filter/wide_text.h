// Text in UTF-16 or UTF-32 that no entrance has decoded, as in the payload of an MQTT message, or in a file without
// `encoding`. Pure. Its ASCII characters have zero bytes between them, so no pattern matches its bytes.
#pragma once

#include <vector>

#include "base/bytes.h"
#include "core/filter/decoded.h"

namespace ph::filter {

/// Returns true if four printable ASCII characters in a row have one zero byte between them, or three.
bool has_wide_text(ByteView bytes);

/// Returns the texts that the bytes can be; none for other bytes. There may be several, because a line that was cut at
/// the byte of a newline does not show its byte order. The last one is often the bytes without their zeros, which
/// finds ASCII also in a mixture of encodings.
std::vector<Decoded> from_wide_text(ByteView bytes);

}  // namespace ph::filter
