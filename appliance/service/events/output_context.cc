#include "service/events/output_context.h"

#include <algorithm>
#include <ctime>

#include "core/settings/http_upstream.h"
#include "core/settings/message_max.h"
#include "service/events/delivery_driver.h"

namespace ph::relay {
namespace {

/// Keeps a batch so small and young that no spool drops its events while they accumulate.
void fit_to_spools(const std::vector<settings::Route>& routes, DeliveryOptions& options) {
  for (const settings::Route& route : routes) {
    if (std::ranges::count(route.to, options.name, &settings::Target::name) == 0) continue;
    const settings::Spool& spool = route.spool;
    if (spool.size_max) options.batch_bytes = std::clamp<size_t>(spool.size_max->value / 4, 1, options.batch_bytes);
    if (spool.expire_after) options.batch_interval = std::min(*spool.expire_after / 4, options.batch_interval);
  }
}

}  // namespace

std::unique_ptr<UpstreamOutput> drive(const OutputContext& context, std::unique_ptr<DeliveryProtocol> protocol) {
  const settings::Upstream& from = context.upstream;
  DeliveryOptions options{
      .name = from.name, .window_bytes = from.window_max.value, .request_timeout = from.request_timeout};
  for (const settings::Route& route : context.settings.routes)
    if (route.format == settings::MessageFormat::json) options.json_routes.push_back(route.name);
  options.batch_bytes = std::min(options.batch_bytes, options.window_bytes / 2);
  if (from.protocol == settings::Protocol::http || from.protocol == settings::Protocol::s3) {
    options.window_bytes = SIZE_MAX;  // `connections` is its window
    options.batch_bytes = from.http->batch_max.value;
    options.batch_interval = from.http->batch_interval;
  }
  if (const auto limit = settings::message_max_of(from); limit && !protocol->traits.splits_events)
    options.event_bytes_max = limit->value;
  if (protocol->traits.stores_requests) fit_to_spools(context.settings.routes, options);
  if (from.rate.bounded()) options.rate = [rate = from.rate](WallTime now) { return rate.at(local_minute(now)); };
  return std::make_unique<DeliveryDriver>(std::move(options), std::move(protocol), context.store, context.committer,
                                          context.sources);
}

Result<std::vector<UpstreamAddress>> addresses_of(const settings::Upstream& upstream) {
  std::vector<UpstreamAddress> out;
  for (const auto& a : upstream.addresses) {
    PH_ASSIGN(port::Endpoint endpoint, port::parse_endpoint(a.address));
    out.push_back({endpoint, a.weight});
  }
  return out;
}

uint32_t local_minute(WallTime now) {
  const std::time_t seconds = std::chrono::system_clock::to_time_t(now);
  std::tm local{};
  ::localtime_r(&seconds, &local);
  return static_cast<uint32_t>(local.tm_hour * 60 + local.tm_min);
}

}  // namespace ph::relay
