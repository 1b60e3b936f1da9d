#include "core/tally/tally.h"

#include <algorithm>
#include <numeric>

#include "codec/event/block.h"

namespace ph::tally {
namespace {

constexpr size_t kPoliciesMax = 16;                  // with those of later versions
constexpr uint64_t kLatestMs = 253'402'300'799'999;  // the end of year 9999

bool is_valid_hop(const Hop& hop) {
  const auto is_receiver = [](const Receiver& r) { return r.node.size() <= kIdBytes && r.name.size() <= kNameMax; };
  return hop.node.size() == kIdBytes && hop.name.size() <= kNameMax && hop.drops.size() <= kPoliciesMax &&
         in_range(hop.drops) &&
         in_range(std::array{hop.sent, hop.queued, hop.merged, hop.inherited, hop.dead_letters, hop.line_bytes}) &&
         hop.former_onward.size() <= kOnwardBytesMax && is_valid(hop.bounds) &&
         std::ranges::all_of(hop.receivers, is_receiver);
}

}  // namespace

uint64_t sum(std::span<const uint64_t> numbers) {
  return std::accumulate(numbers.begin(), numbers.end(), uint64_t{0});
}

void Bounds::add(const Bounds& more) {
  elsewhere += more.elsewhere;
  untraced += more.untraced;
  adopted += more.adopted;
  uncounted += more.uncounted;
  newest_ms = std::max(newest_ms, more.newest_ms);
}

std::string Tally::path(size_t length) const {
  std::string out;
  for (const Hop& hop : std::span(hops).first(std::min(length, hops.size()))) {
    out += hop.node;
    put_varint(out, hop.upstream);
  }
  return out;
}

bool Tally::passes(ByteView node) const {
  return std::ranges::any_of(hops, [&](const Hop& hop) { return hop.node == node; });
}

bool in_range(std::span<const uint64_t> numbers) {
  return std::ranges::all_of(numbers, [](uint64_t number) { return number < kNumberMax; });
}

bool is_valid(const Bounds& bounds) {
  return in_range(std::array{bounds.elsewhere, bounds.untraced, bounds.adopted, bounds.uncounted});
}

bool is_valid(const Tally& tally) {
  const Watermark& passed = tally.passed;
  return event::category_fault(tally.category).empty() && !tally.hops.empty() && tally.hops.size() <= kPathHopsMax &&
         std::ranges::all_of(tally.hops, is_valid_hop) && passed.heads.size() <= kHeadsMax &&
         passed.dropped.size() == (passed.made_ms == 0 ? 0 : tally.hops.size()) && in_range(passed.dropped) &&
         in_range(std::array{passed.sent, passed.set_aside, tally.unread_bytes, tally.vanished_bytes}) &&
         std::max({tally.since_ms, tally.active_ms, tally.made_ms, passed.made_ms}) <= kLatestMs;
}

std::string encode(const Tally& tally) {
  return peer::pack(tally);
}

std::optional<Tally> decode(ByteView bytes) {
  if (bytes.size() > kTallyBytesMax) return std::nullopt;
  std::optional<Tally> tally = peer::unpack<Tally>(bytes);
  if (tally && !is_valid(*tally)) tally.reset();
  return tally;
}

}  // namespace ph::tally
