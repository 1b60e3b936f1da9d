#include "core/fleet/receipts.h"

#include <algorithm>

#include "base/name.h"
#include "core/fleet/messages.h"

namespace ph::fleet {

const Receipt* ReceiptList::find(ByteView key) const {
  const auto found = std::ranges::find(all, key, &Receipt::key);
  return found == all.end() ? nullptr : &*found;
}

bool ReceiptList::merge(const std::vector<Receipt>& others, size_t most) {
  const std::vector<Receipt> before = all;
  for (const Receipt& other : others) {
    if (other.key.size() != kFingerprintBytes || other.seal.size() > Receipt::kSealBytes || !is_name(other.name) ||
        other.name.size() > link::Ask::kOriginMax)
      continue;
    std::erase_if(all, [&](const Receipt& own) { return own.key == other.key; });
    all.push_back(other);
  }
  std::ranges::sort(all, std::greater(), [](const Receipt& one) { return std::tie(one.at, one.key); });
  if (all.size() > most) all.resize(most);
  return all != before;
}

}  // namespace ph::fleet
