#include "service/lsd/options.h"

#include <utility>

#include "service/events/proxy.h"
#include "service/lsd/lsd_server.h"
#include "service/lsd/lsd_upstream.h"

namespace ph::relay {

Result<> open_lsd_input(const InputContext& context, Inputs& to) {
  if (!context.settings.receiver || context.settings.receiver->lsd.empty()) return {};
  const settings::Receiver& from = *context.settings.receiver;
  PH_ASSIGN(const port::Endpoint at, port::parse_endpoint(from.lsd));
  LsdServerOptions options{.bind = at,
                           .self = context.self,
                           .routes = context.routes,
                           .route_of = context.route_of,
                           .connections_max = from.connections_max,
                           .room = context.room,
                           .filters = &context.filters,
                           .lanes = context.lanes};
  auto server = std::make_unique<LsdServer>(std::move(options), context.loop, context.network, context.store,
                                            context.committer, context.files);
  PH_TRY(server->load());
  to.push_back(std::move(server));
  return {};
}

Result<std::unique_ptr<UpstreamOutput>> open_lsd_output(const OutputContext& context) {
  const settings::Upstream& from = context.upstream;
  LsdUpstreamOptions options;
  options.name = from.name;
  PH_ASSIGN(options.addresses, addresses_of(from));
  options.connections = from.connections;
  options.window_bytes = from.window_max.value;
  options.connect_timeout = from.connect_timeout;
  options.proxy = proxy_of(from);
  options.request_timeout = from.request_timeout;
  options.envelope = context.envelopes();
  options.gzip = from.compress == settings::LinkCompress::gzip;
  return drive(context, std::make_unique<LsdUpstream>(std::move(options), context.loop, context.network));
}

}  // namespace ph::relay
