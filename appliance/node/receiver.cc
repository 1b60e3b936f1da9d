#include "node/receiver.h"

#include <algorithm>

#include "base/limits.h"

namespace ph::node {
namespace {

std::vector<relay::PeerRule> peer_rules(const settings::Receiver& from) {
  std::vector<relay::PeerRule> out;
  for (const settings::Peer& p : from.peers) out.push_back({p.name, p.node_id, p.categories, p.relays});
  return out;
}

/// Returns true if the targets of the route distinguish categories. MQTT topics without {category} do not.
bool distinguishes_categories(const settings::Route& route) {
  return std::ranges::any_of(route.to, [](const settings::Target& t) {
    return t.kind != settings::Target::Kind::mqtt || t.text.find("{category}") != t.text.npos;
  });
}

bool leads_to_files(const settings::Route& route) {
  return std::ranges::any_of(route.to, [](const auto& t) { return t.kind == settings::Target::Kind::files; });
}

std::vector<relay::IntakeRoute> intake_routes(const ReceiverContext& context) {
  std::vector<relay::IntakeRoute> out;
  for (size_t i = 0; i < context.settings.routes.size(); ++i) {
    const settings::Route& route = context.settings.routes[i];
    const RouteQueue& queue = context.queues.routes()[i];
    out.push_back({route.name, queue.log.get(), [&queue] { return queue.full(); }, distinguishes_categories(route),
                   leads_to_files(route)});
  }
  return out;
}

/// Settings without a default route are refused, so every category has a route.
std::function<size_t(std::string_view category)> route_of(const ReceiverContext& context) {
  return [&routes = context.routes](std::string_view category) { return routes.of_category(category).value_or(0); };
}

std::function<bool()> room(const ReceiverContext& context) {
  return [&reserve = context.storage.data_reserve()] { return reserve.room(); };
}

}  // namespace

Result<std::unique_ptr<Receiver>> Receiver::open(const ReceiverContext& context) {
  std::unique_ptr<Receiver> out(new Receiver);
  if (!context.settings.receiver->link.empty()) PH_TRY(out->open_link(context));
  if (!context.settings.receiver->lsd.empty()) PH_TRY(out->open_lsd(context));
  return out;
}

Result<> Receiver::open_link(const ReceiverContext& context) {
  const settings::Receiver& from = *context.settings.receiver;
  const Ports& ports = context.ports;
  commit::Committer& committer = context.storage.committer();
  const bool tls = from.tls.value_or(false);
  if (tls) {
    peers_ = std::make_unique<relay::Peers>(peer_rules(from), ports.loop, ports.store, committer);
    PH_TRY(peers_->load());
  }
  if (context.files) {
    shares_ =
        std::make_unique<relay::CategoryShares>(*from.peer_categories_max, *context.files, ports.loop, ports.store);
    PH_TRY(shares_->load());
  }
  relay::IntakeOptions intake{.self = context.storage.id(),
                              .site = context.settings.node.site,
                              .routes = intake_routes(context),
                              .route_of = route_of(context),
                              .room = room(context),
                              .stream_ttl = from.stream_ttl,
                              .seen = &context.seen,
                              .shares = shares_.get(),
                              .peers = peers_.get()};
  intake_ = std::make_unique<relay::Intake>(std::move(intake), ports.loop, ports.store, committer, context.files);
  PH_TRY(intake_->load());
  PH_TRY(open_staging(context));
  PH_ASSIGN(port::Endpoint at, port::parse_endpoint(from.link));
  relay::LinkServerOptions server{.bind = at,
                                  .tls = tls ? context.tls : nullptr,
                                  .self = context.storage.id(),
                                  .name = context.settings.node.name,
                                  .site = context.settings.node.site,
                                  .incarnation = context.incarnation,
                                  .connections_max = from.connections_max,
                                  .memory = from.memory_max.value,
                                  .local_interest = context.interest,
                                  .peers = peers_.get(),
                                  .reports = &context.storage.reports()};
  link_server_ =
      std::make_unique<relay::LinkServer>(std::move(server), ports.loop, ports.network, *intake_, staging_.get());
  return {};
}

Result<> Receiver::open_staging(const ReceiverContext& context) {
  const settings::Receiver& from = *context.settings.receiver;
  const Ports& ports = context.ports;
  const uint64_t bytes_max = from.staging_max.value;
  spool::SegmentLogOptions options{.name = "@staged", .directory = context.settings.node.data_dir + "/staged"};
  options.segment_bytes =
      std::min(std::clamp<uint64_t>(bytes_max / 64, 64 * 1024, limits::kSegmentBytes), ports.machine.segment_bytes);
  PH_ASSIGN(auto log, spool::SegmentLog::open(std::move(options), ports.files, ports.store, ports.loop.random()));
  staging_ = std::make_unique<relay::Staging>(std::move(log), bytes_max, *intake_, ports.loop, ports.store,
                                              context.storage.committer(), from.stream_ttl);
  return staging_->load();
}

Result<> Receiver::open_lsd(const ReceiverContext& context) {
  const settings::Receiver& from = *context.settings.receiver;
  const Ports& ports = context.ports;
  PH_ASSIGN(port::Endpoint at, port::parse_endpoint(from.lsd));
  relay::LsdServerOptions options{.bind = at,
                                  .self = context.storage.id(),
                                  .routes = intake_routes(context),
                                  .route_of = route_of(context),
                                  .connections_max = from.connections_max,
                                  .room = room(context)};
  lsd_server_ = std::make_unique<relay::LsdServer>(std::move(options), ports.loop, ports.network, ports.store,
                                                   context.storage.committer(), context.files);
  return lsd_server_->load();
}

Result<> Receiver::start() {
  if (link_server_) PH_TRY(link_server_->start());
  if (lsd_server_) PH_TRY(lsd_server_->start());
  return {};
}

void Receiver::stop() {
  if (link_server_) link_server_->stop();
  if (lsd_server_) lsd_server_->stop();
}

void Receiver::set_peers(const settings::Receiver& from) {
  if (peers_) peers_->configure(peer_rules(from));
}

void Receiver::far_reached(const std::string& log, link::Range records) {
  if (intake_) intake_->far_reached(log, records);
}

std::vector<commit::Participant*> Receiver::participants() {
  std::vector<commit::Participant*> out;
  if (intake_) out.push_back(intake_.get());
  if (staging_) out.push_back(&staging_->log());
  return out;
}

void Receiver::interest_changed() {
  if (link_server_) link_server_->interest_changed();
}

}  // namespace ph::node
