#include "service/link/options.h"

#include <optional>
#include <utility>

#include "service/events/proxy.h"

namespace ph::relay {
namespace {

static_assert(static_cast<int>(settings::LinkCompress::automatic) == static_cast<int>(link::Compress::automatic));

std::optional<link::HashRule> hash_rule(const settings::Balance& from) {
  using By = link::HashRule::By;
  switch (from.by) {
    case settings::Balance::By::category:
    case settings::Balance::By::round_robin:
      return std::nullopt;
    case settings::Balance::By::hash_prefix:
      return link::HashRule{By::prefix, from.text, 0};
    case settings::Balance::By::hash_regex:
      return link::HashRule{By::regex, from.text, 0};
    case settings::Balance::By::hash_topic_level:
      return link::HashRule{By::topic_level, {}, from.level};
  }
  return std::nullopt;
}

}  // namespace

Result<std::unique_ptr<Upstream>> open_link_output(const OutputContext& context, uint64_t incarnation,
                                                   RemoteInterest& interest, std::set<std::string> asks,
                                                   LetterCopies::Options letters) {
  const settings::Upstream& from = context.upstream;
  UpstreamOptions options;
  options.name = from.name;
  PH_ASSIGN(options.addresses, addresses_of(from));
  options.tls = context.tls;
  options.server_name = from.server_name;
  options.connections = from.connections;
  options.compress = static_cast<link::Compress>(from.compress);
  options.schedule.metered = from.metered;
  for (const settings::Route& route : context.settings.routes) {
    options.schedule.priorities[route.name] = route.priority;
    if (route.spool.expire_after.value_or(Duration::max()) < 4 * SourceTurns::kBatchTime)
      options.schedule.unbatched.insert(route.name);
  }
  options.hash = hash_rule(from.balance);
  options.schedule.round_robin = from.balance.by == settings::Balance::By::round_robin;
  if (from.rate.bounded())
    options.rate = [schedule = from.rate](WallTime now) { return schedule.at(local_minute(now)); };
  options.window_bytes = from.window_max.value;
  options.connect_timeout = from.connect_timeout;
  options.proxy = proxy_of(from);
  options.request_timeout = from.request_timeout;
  if (const auto timeout = from.failover.resume_timeout)
    options.resume_timeout = options.schedule.lines_timeout = *timeout;
  port::KeyedStore& store = context.store;
  if (from.failover.dedup == settings::Dedup::strict) {
    options.range_owners = std::make_unique<RangeOwners>(from.name, store, context.committer);
    options.strict_give_up = from.failover.strict_give_up.value_or(Duration::max());
    PH_TRY(options.range_owners->load());
  } else {
    PH_TRY(RangeOwners::forget_all(from.name, store));
  }
  PH_TRY(options.far.inherited.load(from.name, store, context.sources));
  PH_TRY(options.far.away.load(from.name, store, context.clock));
  PH_TRY(options.far.moved_keys.load(from.name, store));
  options.far.letters = std::make_unique<LetterCopies>(std::move(letters), context.loop);
  PH_TRY(options.far.letters->load(store));
  options.self = context.self;
  options.clock = context.clock;
  options.node_name = context.settings.node.name;
  options.site = context.settings.node.site;
  options.incarnation = incarnation;
  options.remote_interest = &interest;
  options.renewed_ids = context.renewed_ids;
  options.asks = std::move(asks);
  return std::make_unique<Upstream>(std::move(options), context.loop, context.network, context.sources);
}

}  // namespace ph::relay
