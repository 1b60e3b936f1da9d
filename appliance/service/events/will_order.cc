#include "service/events/will_order.h"

#include <algorithm>

#include "codec/event/passed_nodes.h"

namespace ph::relay {
namespace {

constexpr size_t kWillWaysMax = 4;
constexpr Duration kFirstSumPause = 1s;
constexpr Duration kSumPauseMax = 10min;

}  // namespace

void WillOrder::note(const std::string& key, const event::Block& block, bool changes) {
  if (routes_.size() == kRoutesMax && !routes_.contains(key)) routes_.clear();
  Route& route = routes_[key];
  route.category = block.category;
  const ByteView way = event::marks_of(block);
  std::erase(route.ways, way);
  if (route.ways.size() == kWillWaysMax) route.ways.erase(route.ways.begin());
  route.ways.emplace_back(way);

  const bool follows =
      route.previous && route.previous->stream == block.id.stream && route.previous->first < block.id.first;
  route.in_doubt = route.in_doubt || (changes && !follows);
  // An old sum can agree by chance, and the old changes behind it must not count as in order.
  route.previous = changes || follows ? std::optional(block.id) : std::nullopt;
}

/// The late block has often come through a relay that the site has left, so the request takes each recent way.
///
/// If the grants deny a will, the sums never agree, and the site sends all wills. Over two paths, these arrive out of
/// order again. The pause therefore doubles until the route has been quiet.
void WillOrder::ask(Instant now, const std::function<void(const link::RetainedRequest&)>& send) {
  for (auto& [key, route] : routes_) {
    if (!route.in_doubt || now < route.pause_ends) continue;
    route.in_doubt = false;
    route.pause = now > route.pause_ends + kSumPauseMax ? kFirstSumPause : std::min(2 * route.pause, kSumPauseMax);
    route.pause_ends = now + route.pause;
    for (const std::string& way : route.ways) send({.marks = way, .category = route.category, .wants_will_sum = true});
  }
}

}  // namespace ph::relay
