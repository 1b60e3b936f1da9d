// Decodes into a Block that exists already, and encodes into a buffer that does. Strings keep their capacity, so a loop
// over many messages allocates only for the first ones. block.h has the format and the errors.
#pragma once

#include <span>
#include <string>

#include "codec/event/block.h"

namespace ph::event {

/// Like decode(). Replaces every field of `block`; after an error their values are unspecified.
Result<> decode_into(const Slice& bytes, Block& block);
/// Like decode_header(). Leaves `block` without payload and table.
Result<> decode_header_into(ByteView bytes, Block& block);
/// Call it before a block waits for its next use. Releases the payload, which would keep its whole frame in memory, and
/// strings of unusual size.
void recycle(Block& block);

/// Returns a size that the encoding exceeds only with a long hop list or line table.
size_t encoded_size_hint(const Block& block);
/// Appends the encoded block, with `hops` in the place of its own hop list.
void encode_to(const Block& block, std::span<const std::string> hops, std::string& out);

}  // namespace ph::event
