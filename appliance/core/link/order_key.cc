#include "core/link/order_key.h"

#include "base/hash.h"
#include "codec/event/block.h"
#include "codec/event/retained_state.h"
#include "core/link/packed.h"

namespace ph::link {

/// Reads only the first fields, because it runs for each block. A comparison of retained values is a gap, but must
/// reach the receiver that gets the messages.
std::optional<OrderKey> order_key(ByteView encoded) {
  constexpr uint8_t kKindBits = 15, kGapFlag = 1U << 6U;
  Reader in(encoded);
  const bool message = (in.fixed<uint8_t>() & kKindBits) == static_cast<uint8_t>(event::BlockKind::message);
  const bool gap = (in.fixed<uint8_t>() & kGapFlag) != 0;
  if (message && gap) {
    const auto head = event::decode_header(encoded);
    return head && event::is_retained_state(*head) ? std::optional(kMessagesKey) : std::nullopt;
  }
  if (message) return kMessagesKey;
  const ByteView category = in.sized();
  const ByteView origin = in.take(sizeof(NodeId::raw));
  if (gap || !in.ok()) return std::nullopt;
  return static_cast<OrderKey>(mix_bits(fnv1a(category, fnv1a(origin))) % kPartitions);
}

std::optional<OrderKey> first_order_key(const Slice& packed) {
  for (Reader in(packed.view()); in.ok() && !in.at_end();) {
    in.varint();
    if (const auto key = order_key(in.sized())) return key;
  }
  return std::nullopt;
}

bool has_message(const Slice& packed) {
  return any_block(packed, [](ByteView encoded) { return order_key(encoded) == kMessagesKey; });
}

}  // namespace ph::link
