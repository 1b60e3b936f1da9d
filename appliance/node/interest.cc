#include "node/interest.h"

#include <algorithm>

#include "base/limits.h"
#include "codec/event/passed_nodes.h"
#include "service/events/mqtt_target.h"

namespace ph::node {
namespace {

constexpr Duration kFiltersAfter = 100ms;  // many SUBSCRIBEs cause one collection of the filters

}  // namespace

Result<std::unique_ptr<Interest>> Interest::open(const settings::Settings& settings, const route::RouteTable& routes,
                                                 const Ports& ports, commit::Committer& committer) {
  std::unique_ptr<Interest> out(new Interest(settings, routes, ports));
  std::vector<relay::RemoteInterest::Upstream> upstreams;
  for (const auto& u : settings.upstreams) {
    relay::RemoteInterest::Upstream& to = upstreams.emplace_back();
    to.name = u.name;
    for (const auto& a : u.addresses) {
      if (settings::has_servers(u.protocol)) {
        to.addresses.push_back(a.address);  // a URL, which announces no filters
        continue;
      }
      PH_ASSIGN(port::Endpoint endpoint, port::parse_endpoint(a.address));
      to.addresses.push_back(endpoint.to_string());
    }
  }
  out->remote_ = std::make_unique<relay::RemoteInterest>(std::move(upstreams), ports.loop, ports.store, committer);
  PH_TRY(out->remote_->load());
  out->remote_->on_change([interest = out.get()] {
    if (interest->local_) interest->local_->remote_changed();
    interest->on_remote_change();
  });
  return out;
}

std::optional<size_t> Interest::upstream_index(const settings::Target& target) const {
  if (target.kind != settings::Target::Kind::upstream) return std::nullopt;
  for (size_t i = 0; i < settings_.upstreams.size(); ++i)
    if (settings_.upstreams[i].name == target.text) return i;
  return std::nullopt;
}

/// Broker threads use the function also while a reload replaces the settings, so it has its own immutable copies of all
/// that it needs.
relay::Tap::Match Interest::match_topics() const {
  struct Condition {
    size_t upstream = 0;
    std::string category;
  };
  std::vector<std::optional<Condition>> conditions;  // by route; nullopt: the route takes every message of its topics
  for (const settings::Route& r : settings_.routes) {
    const auto upstream = r.forward == settings::Forward::subscribed ? upstream_index(r.to.front()) : std::nullopt;
    conditions.push_back(upstream ? std::optional(Condition{*upstream, r.category}) : std::nullopt);
  }
  return [routes = routes_, remote = remote_->filters(), conditions = std::move(conditions)](
             std::string_view topic, std::vector<size_t>& takers) {
    takers = routes.of_topic(topic, std::move(takers));
    std::erase_if(takers, [&](size_t i) {
      return conditions[i] && !remote->matches(conditions[i]->upstream, conditions[i]->category, topic);
    });
  };
}

std::set<std::string> Interest::categories_of(const std::string& upstream) const {
  std::set<std::string> out;
  for (const settings::Route& r : settings_.routes)
    if (r.forward == settings::Forward::subscribed && r.to.front().text == upstream) out.insert(r.category);
  return out;
}

void Interest::open_to_peers(const NodeId& self, CollectFilters collect) {
  relay::LocalInterestOptions options;
  options.node = event::NodeMark(self, settings_.node.name).text();
  options.route_of = [this](std::string_view category) { return routes_.of_category(category).value_or(0); };
  for (const settings::Route& r : settings_.routes) {
    relay::LocalInterestOptions::Route& route = options.routes.emplace_back();
    for (const settings::Target& t : r.to) {
      if (t.kind == settings::Target::Kind::files) route.files = true;
      if (t.kind == settings::Target::Kind::mqtt)
        route.templates.push_back(relay::fill_node(t.text, settings_.node.site, settings_.node.name));
      const auto upstream = upstream_index(t);
      if (upstream) route.upstreams.push_back(*upstream);
      if (!r.topics.empty())
        options.takers.push_back({r.topics, r.category, r.forward == settings::Forward::subscribed, upstream});
    }
  }
  collect_ = std::move(collect);
  local_ = std::make_unique<relay::LocalInterest>(std::move(options), *remote_, loop_);
  // Later, because the call comes from inside of the first request for the interest.
  local_->on_first_use([this] { filters_timer_->start(Duration::zero(), [this] { collect_filters(); }); });
}

void Interest::filters_changed() {
  if (local_ && local_->in_use() && !filters_timer_->pending())
    filters_timer_->start(kFiltersAfter, [this] { collect_filters(); });
}

void Interest::collect_filters() {
  collect_(limits::kInterestCollectMax, [this, alive = alive_](const std::vector<std::string>& filters, bool rest) {
    if (*alive) local_->set_filters(filters, !rest);
  });
}

}  // namespace ph::node
