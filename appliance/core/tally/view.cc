#include "core/tally/view.h"

#include <algorithm>
#include <utility>

namespace ph::tally {
namespace {

bool is_valid_view(const View& view) {
  const auto belongs = [&](const Received& r) {
    return is_valid(r.tally) && r.tally.flow() == view.flow &&
           in_range(std::array{r.ahead.least, r.ahead.most, r.age_ms});
  };
  return view.flow.size() > kIdBytes && view.node.size() == kIdBytes && in_range(view.drops) &&
         in_range(std::array{view.stored, view.duplicates, view.queued, view.lost, view.dead_letters}) &&
         is_valid(view.bounds) && std::ranges::all_of(view.tallies, belongs);
}

}  // namespace

std::string encode(const std::vector<View>& views) {
  std::string out;
  for (const View& view : views) put_sized(out, peer::pack(view));
  return out;
}

std::optional<std::vector<View>> decode_views(ByteView bytes) {
  std::vector<View> out;
  for (Reader in(bytes); !in.at_end();) {
    std::optional<View> view = peer::unpack<View>(in.sized());
    if (!view || !is_valid_view(*view)) return std::nullopt;
    out.push_back(std::move(*view));
  }
  return out;
}

}  // namespace ph::tally
