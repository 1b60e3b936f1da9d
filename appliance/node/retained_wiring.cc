#include "node/retained_wiring.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "node/audit_wiring.h"

namespace ph::node {
namespace {

/// Returns true if the route takes events of other nodes to a link.
bool relays_to_link(const settings::Settings& settings, const settings::Route& route) {
  return (route.topics.empty() || !route.categories.empty()) &&
         std::ranges::any_of(route.to, [&](const auto& to) { return is_link(settings, to.name()); });
}

}  // namespace

Result<std::unique_ptr<relay::RetainedExchange>> open_retained_exchange(const TargetsContext& context) {
  const settings::Settings& settings = context.settings;
  Storage& storage = context.storage;
  const bool relays =
      settings.receiver && !settings.receiver->link.empty() &&
      std::ranges::any_of(settings.routes, [&](const auto& route) { return relays_to_link(settings, route); });
  auto out = std::make_unique<relay::RetainedExchange>(
      relay::RetainedExchange::Options{event::NodeMark(storage.id(), settings.node.name), context.retained,
                                       context.cluster, relays},
      context.ports.loop);
  for (size_t i = 0; context.retained && i < settings.routes.size(); ++i) {
    const settings::Route& route = settings.routes[i];
    const RouteQueue& queue = context.queues.routes()[i];
    std::vector<spool::ParkingSource*> links;
    for (const auto& source : queue.sources)
      if (is_link(settings, source->target())) links.push_back(source.get());
    if (route.topics.empty() || links.empty()) continue;
    relay::RouteOffers::Route offers{
        .category = route.category,
        .topics = route.topics,
        .only_link = links.size() == 1 ? links.front()->target() : std::string(),
        .log = queue.log.get(),
        .block_of = std::bind_front(&relay::Tap::block_of, context.tap, i),
        .has_room = [&queue, &storage] { return !queue.full() && storage.data_reserve().room(); },
        .sent =
            [links](uint64_t sequence) {
              return std::ranges::any_of(links, [&](auto* link) { return link->main().settled() > sequence; });
            }};
    auto wills = std::make_unique<relay::RouteWills>(offers, storage.id(), context.retained->wills(),
                                                     context.ports.loop, storage.committer());
    PH_TRY(wills->load(context.ports.store));
    out->add_route(std::make_unique<relay::RouteOffers>(std::move(offers), storage.id(), *context.retained,
                                                        context.ports.loop, storage.committer()),
                   std::move(wills));
  }
  return out;
}

}  // namespace ph::node
