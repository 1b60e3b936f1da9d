// SenderShares: divides the memory of one input among its senders. A sender has room while it uses less than
// kFreeFactor times the free memory. One sender alone can thus use 8/9 of the memory, several busy ones get equal
// parts, and a rest stays for senders that use little. Pure.
#pragma once

#include <cstddef>
#include <functional>
#include <map>
#include <string>

#include "base/bytes.h"
#include "base/result.h"

namespace ph::intake {

class SenderShares {
 public:
  static constexpr size_t kFreeFactor = 8;
  static constexpr size_t kEntryBytes = 192;  // the senders of datagrams can use any number of addresses

  using Charges = std::map<std::string, size_t, std::less<>>;  // bytes by sender

  void set_limit(size_t bytes_max) { bytes_max_ = bytes_max; }
  bool full() const { return bytes_ >= bytes_max_; }
  bool has_room(ByteView sender) const {
    const auto own = used_.find(sender);
    return !full() && (own == used_.end() || own->second < kFreeFactor * (bytes_max_ - bytes_));
  }

  /// Takes memory, also without room, and notes it in `charges`. Returns the bytes with those of a new entry.
  size_t charge(ByteView sender, size_t bytes, Charges& charges) {
    size_t& charged = entry(charges, sender);
    if (charged == 0) bytes += kEntryBytes;
    charged += bytes;
    entry(used_, sender) += bytes;
    bytes_ += bytes;
    return bytes;
  }

  void release(const Charges& charges) {
    for (const auto& [sender, bytes] : charges) {
      const auto own = used_.find(sender);
      PH_ASSERT(own != used_.end() && own->second >= bytes, "memory is released once");
      bytes_ -= bytes;
      own->second -= bytes;
      if (own->second == 0) used_.erase(own);
    }
  }

 private:
  static size_t& entry(Charges& of, ByteView sender) {
    const auto found = of.find(sender);
    return found != of.end() ? found->second : of[std::string(sender)];
  }

  size_t bytes_max_ = 0;
  size_t bytes_ = 0;
  Charges used_;
};

}  // namespace ph::intake
