#include "core/fleet/takeover.h"

#include <algorithm>

#include "base/name.h"

namespace ph::fleet {

Result<Takeover> read_takeover(ByteView bytes, const Verify& verify) {
  const auto outer = bytes.size() <= Takeover::kBytesMax ? peer::unpack<SignedTakeover>(bytes) : std::nullopt;
  if (!outer) return fail(kBadTakeover, "the takeover is damaged");
  if (verify && !verify(outer->claim(), outer->signature))
    return fail(kBadTakeover, "no key of fleet.keys has signed the takeover");
  auto out = peer::unpack<Takeover>(outer->takeover);
  if (!out || out->serial == 0 || !is_name(out->manager) || out->addresses.empty() ||
      std::max(out->addresses.size(), out->former.size()) > Takeover::kListMax ||
      !std::ranges::all_of(out->former, [](const std::string& name) { return is_name(name); }))
    return fail(kBadTakeover, "the takeover is damaged");
  return std::move(*out);
}

}  // namespace ph::fleet
