// The keys by which a sender keeps events in order, unless a hash of their text is configured (docs/balance.md). Pure.
//
// Lines have the partition of their origin and category, so all files of a log share a key on each hop. All MQTT
// messages have one key, because their order holds over the topics of a route.
#pragma once

#include <cstdint>
#include <optional>

#include "base/bytes.h"
#include "core/link/hash.h"

namespace ph::link {

using OrderKey = uint16_t;
inline constexpr OrderKey kMessagesKey = kPartitions;

/// Returns the key of an encoded block. Gap markers and self-tests have none, because they have no order to keep.
std::optional<OrderKey> order_key(ByteView encoded);
/// Returns the first key in a batch.
std::optional<OrderKey> first_order_key(const Slice& packed);
/// Returns true if a block of the batch has kMessagesKey.
bool has_message(const Slice& packed);

}  // namespace ph::link
