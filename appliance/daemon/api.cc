#include "daemon/api.h"

#include <unistd.h>

#include <cstdlib>

#include "base/log.h"
#include "core/settings/schema.h"
#include "io/descriptor_limit.h"
#include "io/process_memory.h"
#include "node/broker_evictor.h"
#include "node/status.h"
#include "service/admin/alarms_api.h"
#include "service/admin/api_document.h"
#include "service/admin/forget_receiver_api.h"
#include "service/admin/health_api.h"
#include "service/admin/members_api.h"
#include "service/admin/prometheus.h"
#include "service/admin/rebalance_api.h"
#include "service/cluster/hub.h"
#include "service/dashboard/browser.h"
#include "service/tally/auditor.h"

namespace ph {
namespace {

// Enough for programs that read long lists in small pages.
constexpr uint64_t kNetworkRequestRate = 1000;
constexpr size_t kApiBodiesMax = 96UL << 20;  // of all requests to one listener; further ones wait unread

/// As trust_local_user(), but root and the user of this process may also read secrets.
void trust_owner(const http::Request& request, const port::Peer& peer, const std::function<void(http::Caller)>& done) {
  if (!peer.user || (*peer.user != 0 && *peer.user != ::geteuid())) return http::trust_local_user(request, peer, done);
  done({http::Role::owner, peer.address});
}

}  // namespace

Result<> Api::open(const TlsContexts& tls) {
  PH_TRY(add_cluster_api());
  routes_.get("/api/v5/configs",
              [this](const http::ExchangePtr& exchange) {
                http::Response response;
                response.body = settings::write_settings(in_use());
                response.fields = {{"Content-Type", "application/toml"}};
                exchange->respond(std::move(response));
              },
              {.summary = "Returns the settings in use as TOML, without secrets.",
               .shape = http::Shape::text,
               .media = "application/toml"});
  for (const std::string_view path : admin::kMetricsPaths)
    routes_.get(std::string(path),
                [this](const http::ExchangePtr& exchange) {
                  exchange->respond(http::Response{.body = admin::to_prometheus(parts_.monitor.status()) +
                                                           parts_.fleet.gateway_metrics() + audit_->metrics(),
                                                   .fields = {{"Content-Type", std::string(admin::kMetricsType)}}});
                },
                {.summary = "Returns the metrics as text for Prometheus.", .shape = http::Shape::text});
  admin::add_alarm_routes(routes_, parts_.monitor.alarms());
  parts_.monitor.incidents().add_resolver("files_directory_replaced", [this](const std::string&) {
    chunk::FilesSink* const files = parts_.assembly.events().files();
    return size_t{files != nullptr && files->accept_directory()};
  });
  parts_.monitor.incidents().add_resolver("cluster_spool_orphaned", [this](const std::string&) {
    cluster::Hub* const hub = parts_.assembly.broker() ? parts_.assembly.broker()->hub() : nullptr;
    if (hub == nullptr || hub->status().counters.orphaned_records == 0) return size_t{0};
    hub->remove_orphaned_spools();
    return size_t{1};
  });
  admin::add_resolve_route(routes_, parts_.monitor.incidents(), [this] { parts_.monitor.update_alarms(); });
  routes_.add({"POST",
               std::string(admin::kForgetReceiverPath),
               http::Role::administrator,
               [this](const http::ExchangePtr& exchange) { forget_receiver(exchange); },
               {.summary = "Gives up on a receiver that is gone for good.",
                .body = {{"upstream", "string", "Name of the upstream."},
                         {"receiver", "string", "Address of the receiver."},
                         {"dry_run", "boolean", "true: only returns the number of batches."}},
                .response = {{"upstream", "string", ""},
                             {"receiver", "string", ""},
                             {"batches", "integer", "Batches that wait for the receiver."},
                             {"done", "boolean", "Whether other receivers get them now."}}}});
  add_upstream_answers();
  parts_.fleet.add_routes(routes_);
  add_node_api();
  add_path_audit();
  add_broker_routes();
  add_dashboard();
  probes_ = std::make_unique<Probes>(
      parts_.ports.loop, parts_.ports.network, parts_.assembly, in_use().log.level,
      [this](const std::string& target) { return node::cause_of_stall(parts_.assembly.events(), target); });
  probes_->add_routes(routes_);
  flush_ = std::make_unique<FlushApi>(node::Flush::Parts{parts_.ports.loop, parts_.assembly.events(),
                                                         parts_.assembly.storage().committer(), parts_.ending,
                                                         [this] {
                                                           parts_.monitor.update_alarms();
                                                           parts_.monitor.save();
                                                         }},
                                      routes_);
  parts_.assembly.events().dead_letters().add_routes(routes_);
  parts_.assembly.access().api().add_routes(routes_);
  admin::add_member_routes(routes_, parts_.assembly.membership());
  backup_ = std::make_unique<host::BackupApi>(parts_.ports.disk, parts_.store, in_use().node.data_dir,
                                              [this] { return parts_.assembly.storage().tables().shared(); });
  backup_->add_routes(routes_);
  // Finalizing lets retention make room, so a full disk must not prevent it.
  upgrade_ = std::make_unique<Upgrade>(parts_.assembly, parts_.ports, parts_.store, [this] {
    return phase() == admin::Phase::ready || phase() == admin::Phase::disk_full;
  });
  PH_TRY(upgrade_->start(routes_));
  add_network_routes();
  consumers_ = std::make_unique<ConsumerApi>(parts_.ports, parts_.assembly, routes_);
  PH_TRY(serve_consumers(in_use()));
  PH_ASSIGN(socket_, serve_socket(in_use().api.socket));
  PH_ASSIGN(network_, serve_network(in_use().api, tls));
  return {};
}

Result<std::unique_ptr<http::Server>> Api::serve_socket(const std::string& path) {
  auto out = std::make_unique<http::Server>(parts_.ports.loop, routes_, trust_owner,
                                            http::ServerOptions{.bodies_max = kApiBodiesMax});
  PH_TRY(out->listen(parts_.ports.network, {path, 0}));
  return out;
}

void Api::add_broker_routes() {
  node::BrokerPlane* const broker = parts_.assembly.broker();
  if (!broker) return;
  broker->clients().add_routes(routes_);
  broker->messages().add_routes(routes_);
}

Monitor::OfApi Api::for_monitor() {
  const auto servers = [this] {
    std::vector<const http::Server*> out;
    for (const http::Server* server : {socket_.get(), network_.get()})
      if (server) out.push_back(server);
    if (consumers_->server()) out.push_back(consumers_->server());
    return out;
  };
  const auto sample = [this] {
    if (const settings::Cluster& cluster = in_use().cluster; rebalancer_ && !parts_.ending())
      rebalancer_->watch({cluster.imbalance_after, cluster.imbalance_connections_min,
                          cluster.rebalance == settings::Rebalance::automatic});
    node_api_->sample();
  };
  return {servers, rebalancer_.get(), sample};
}

Result<> Api::add_cluster_api() {
  port::Peers* const peers = parts_.assembly.peers();
  forwarder_ = std::make_unique<admin::ApiForwarder>(in_use().node.name, routes_, peers);
  cluster_api_ = std::make_unique<admin::ClusterApi>(routes_, *forwarder_);
  if (peers) {
    rebalancer_ = std::make_unique<admin::Rebalancer>(parts_.ports.loop, *peers, parts_.assembly.storage().committer(),
                                                      node::make_evictor(*parts_.assembly.broker()));
    PH_TRY(rebalancer_->recover(parts_.store));
  }
  admin::add_rebalance_routes(routes_, rebalancer_.get());
  return {};
}

admin::Phase Api::phase() const {
  if (parts_.ending()) return admin::Phase::stopping;
  if (rebalancer_ && rebalancer_->is_donor()) return admin::Phase::evacuating;
  const auto view = parts_.assembly.cluster();
  if (view && view->journal_failed) return admin::Phase::journal_failed;
  if (view && view->disk_full) return admin::Phase::disk_full;
  return view && !view->ready ? admin::Phase::starting : admin::Phase::ready;
}

void Api::add_network_routes() {
  using http::ExchangePtr;
  parts_.assembly.access().api_login().add_routes(routes_);
  const auto serves_sessions = [this] {
    const auto view = parts_.assembly.cluster();
    return !view || (view->owns_sessions && !view->in_minority);
  };
  admin::add_health_routes(routes_, {[this] { return in_use().node.name; }, [this] { return phase(); },
                                     [this] { return admin::to_json(parts_.monitor.status()); }, serves_sessions});
  const auto describe = [this](admin::ApiDetail detail) {
    return [this, detail](const ExchangePtr& e) { e->respond(200, admin::api_document(routes_, PH_VERSION, detail)); };
  };
  routes_.get(std::string(admin::kApiDocumentPath), describe(admin::ApiDetail::listed),
              {.summary = "Returns this document (OpenAPI).", .response = {{"*", "", ""}}});
  routes_.get(std::string(admin::kFullApiDocumentPath), describe(admin::ApiDetail::full), {.listed = false});
}

void Api::add_node_api() {
  const auto listeners = [this] {
    std::vector<admin::ListenerRow> out;
    if (node::BrokerPlane* plane = parts_.assembly.broker())
      for (const broker::ListenerOptions& l : plane->broker().listeners()) {
        const bool encrypted = l.tls || l.psk;
        const bool websocket = l.protocol == settings::ListenerProtocol::ws;
        out.push_back({l.name,
                       websocket   ? encrypted ? "wss" : "ws"
                       : encrypted ? "ssl"
                                   : "tcp",
                       l.endpoint.to_string(), l.rates->live->load(), l.connections_max});
      }
    return out;
  };
  const auto machine = [] {
    admin::MachineFacts out{io::memory_size(), io::resident_bytes(), {}, io::descriptor_limit()};
    ::getloadavg(out.load.data(), static_cast<int>(out.load.size()));
    return out;
  };
  node_api_ = std::make_unique<admin::NodeApi>(admin::NodeApi::Parts{
      in_use().node.name, in_use().node.site, PH_VERSION, [this] { return parts_.monitor.status(); },
      [this] { return parts_.assembly.broker() ? parts_.assembly.broker()->broker().stats() : session::Counters{}; },
      listeners, machine, [this] { return parts_.monitor.uptime_seconds(); },
      [this] { return parts_.assembly.cluster(); }});
  node_api_->add_routes(routes_);
}

void Api::add_path_audit() {
  audit_ = std::make_unique<tally::AuditApi>(parts_.ports.loop, routes_, *forwarder_,
                                             [this] { return parts_.assembly.events().audit(); });
  for (const std::string_view code : {tally::kMissingAlarm, tally::kUnconfirmedAlarm})
    parts_.monitor.incidents().add_resolver(
        std::string(code), [this, code](const std::string& about) { return audit_->resolve(code, about); });
}

void Api::add_dashboard() {
  const auto fill_links = [this](admin::Status& s) { node::fill_links(parts_.assembly, parts_.monitor.routes(), s); };
  dashboard_ = std::make_unique<Dashboard>(Dashboard::Parts{parts_.ports, parts_.assembly,
                                                            [this] { return parts_.monitor.status(); }, fill_links,
                                                            [this] { return parts_.monitor.state(); }});
  dashboard_->add_routes(routes_);
}

/// Returns null if the API is not served over the network.
Result<std::unique_ptr<http::Server>> Api::serve_network(const settings::Api& api, const TlsContexts& tls) {
  if (api.bind.empty()) return nullptr;
  PH_ASSIGN(const port::Endpoint at, port::parse_endpoint(api.bind));
  port::ListenOptions options;
  if (api.tls.value_or(false)) options.tls = tls.at({.by = TlsUse::By::api});
  auto out = std::make_unique<http::Server>(
      parts_.ports.loop, routes_, std::bind_front(&Dashboard::identify, dashboard_.get()),
      http::ServerOptions{.requests_a_second = kNetworkRequestRate,
                          .bodies_max = kApiBodiesMax,
                          .fields = dashboard::security_fields(),
                          .screen = std::bind_front(&Dashboard::screen, dashboard_.get()),
                          .still_permitted = std::bind_front(&Dashboard::still_permitted, dashboard_.get())});
  PH_TRY(out->listen(parts_.ports.network, at, std::move(options)));
  log_info("api_listening", {{"address", out->local().to_string()}, {"tls", api.tls.value_or(false)}});
  return out;
}

Result<> Api::move_listener(const settings::Api& from, const settings::Api& to, const TlsContexts& tls_before,
                            const TlsContexts& tls) {
  if (from.bind == to.bind && from.tls == to.tls) return {};
  network_.reset();
  auto moved = serve_network(to, tls);
  if (moved) {
    network_ = std::move(*moved);
    return {};
  }
  if (auto before = serve_network(from, tls_before)) network_ = std::move(*before);
  return std::unexpected(std::move(moved.error()));
}

}  // namespace ph
