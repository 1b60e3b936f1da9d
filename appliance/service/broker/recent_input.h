// RecentInput: the messages and bytes of one connection during the last port::kTrafficWindow. It is updated once for
// each read of the socket, not for each message, and needs no timer: old slots are cleared by the next update.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>

#include "port/client_inspector.h"

namespace ph::broker {

class RecentInput {
 public:
  struct Sum {
    uint64_t messages = 0;
    uint64_t bytes = 0;
  };

  void add(uint64_t messages, uint64_t bytes, Instant now) {
    const uint32_t slot = slot_of(now);
    for (uint32_t i = std::min(slot - newest_, kSlots); i > 0; --i) slots_[(newest_ + i) % kSlots] = {};
    newest_ = slot;
    slots_[slot % kSlots].messages += static_cast<uint32_t>(messages);
    slots_[slot % kSlots].bytes += static_cast<uint32_t>(bytes);
  }

  /// Counts the oldest slot with the part of it that is still in the window.
  Sum sum(Instant now) const {
    Sum out;
    const uint32_t oldest = slot_of(now) - (kSlots - 1);
    for (uint32_t slot = oldest; slot <= newest_; ++slot) {
      const auto percent =
          static_cast<uint64_t>(slot == oldest ? 100 - now.time_since_epoch() % kSlot * 100 / kSlot : 100);
      out.messages += slots_[slot % kSlots].messages * percent / 100;
      out.bytes += slots_[slot % kSlots].bytes * percent / 100;
    }
    return out;
  }

 private:
  static constexpr uint32_t kSlots = 6;
  static constexpr Duration kSlot = port::kTrafficWindow / (kSlots - 1);
  struct Slot {
    uint32_t messages = 0;
    uint32_t bytes = 0;
  };
  static uint32_t slot_of(Instant now) { return static_cast<uint32_t>(now.time_since_epoch() / kSlot) + kSlots; }

  std::array<Slot, kSlots> slots_{};
  uint32_t newest_ = 0;
};

}  // namespace ph::broker
