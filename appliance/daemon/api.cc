// The routes of the HTTP API, and its listener for callers with an API key or a session (daemon/dashboard.h). The Unix
// socket has the same routes.
#include <cstdlib>

#include "base/log.h"
#include "core/settings/schema.h"
#include "daemon/daemon.h"
#include "io/descriptor_limit.h"
#include "io/process_memory.h"
#include "node/broker_evictor.h"
#include "service/admin/alarms_api.h"
#include "service/admin/api_document.h"
#include "service/admin/forget_receiver_api.h"
#include "service/admin/health_api.h"
#include "service/admin/members_api.h"
#include "service/admin/prometheus.h"
#include "service/admin/rebalance_api.h"
#include "service/dashboard/browser.h"

namespace ph {
namespace {

// Enough for programs that read long lists in small pages.
constexpr uint64_t kNetworkRequestRate = 1000;

}  // namespace

Result<> Daemon::open_api() {
  PH_TRY(add_cluster_api());
  api_routes_.get("/api/v5/configs",
                  [this](const http::ExchangePtr& exchange) {
                    http::Response response;
                    response.body = settings::write_settings(*settings_);
                    response.fields = {{"Content-Type", "application/toml"}};
                    exchange->respond(std::move(response));
                  },
                  {.summary = "Returns the settings in use as TOML, without secrets.",
                   .shape = http::Shape::text,
                   .media = "application/toml"});
  for (const std::string_view path : admin::kMetricsPaths)
    api_routes_.get(std::string(path),
                    [this](const http::ExchangePtr& exchange) {
                      exchange->respond(http::Response{.body = admin::to_prometheus(status()),
                                                       .fields = {{"Content-Type", std::string(admin::kMetricsType)}}});
                    },
                    {.summary = "Returns the metrics as text for Prometheus.", .shape = http::Shape::text});
  admin::add_alarm_routes(api_routes_, alarms_);
  api_routes_.add({"POST",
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
  add_node_api();
  serve_clients_api();
  add_dashboard();
  probes_ = std::make_unique<Probes>(loop_, *assembly_, settings_->log.level,
                                     [this](const std::string& target) { return cause_of_stall(target); });
  probes_->add_routes(api_routes_);
  assembly_->events().dead_letters().add_routes(api_routes_);
  assembly_->access().api().add_routes(api_routes_);
  admin::add_member_routes(api_routes_, assembly_->membership());
  backup_ = std::make_unique<host::BackupApi>(*disk_, *store_, settings_->node.data_dir,
                                              [this] { return assembly_->storage().tables().shared(); });
  backup_->add_routes(api_routes_);
  add_network_routes();
  PH_ASSIGN(api_, serve_api(settings_->api.socket));
  PH_ASSIGN(network_api_, serve_network_api(settings_->api, tls_));
  return {};
}

Result<> Daemon::add_cluster_api() {
  port::Peers* const peers = assembly_->peers();
  forwarder_ = std::make_unique<admin::ApiForwarder>(settings_->node.name, api_routes_, peers);
  cluster_api_ = std::make_unique<admin::ClusterApi>(api_routes_, *forwarder_);
  if (peers) {
    rebalancer_ = std::make_unique<admin::Rebalancer>(loop_, *peers, assembly_->storage().committer(),
                                                      node::make_evictor(*assembly_->broker()));
    PH_TRY(rebalancer_->recover(*store_));
  }
  admin::add_rebalance_routes(api_routes_, rebalancer_.get());
  return {};
}

void Daemon::add_network_routes() {
  using http::ExchangePtr;
  assembly_->access().api_login().add_routes(api_routes_);
  const auto phase = [this] {
    if (stopping_ || failed_) return admin::Phase::stopping;
    if (rebalancer_ && rebalancer_->is_donor()) return admin::Phase::evacuating;
    const auto view = assembly_->cluster();
    if (view && view->journal_failed) return admin::Phase::journal_failed;
    return view && !view->ready ? admin::Phase::starting : admin::Phase::ready;
  };
  admin::add_health_routes(
      api_routes_, {[this] { return settings_->node.name; }, phase, [this] { return admin::to_json(status()); }});
  api_routes_.get(std::string(admin::kApiDocumentPath),
                  [this](const ExchangePtr& e) { e->respond(200, admin::api_document(api_routes_, PH_VERSION)); },
                  {.summary = "Returns this document (OpenAPI).", .response = {{"*", "", ""}}});
}

void Daemon::add_node_api() {
  const auto listeners = [this] {
    std::vector<admin::ListenerRow> out;
    if (node::BrokerPlane* plane = assembly_->broker())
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
      settings_->node.name, settings_->node.site, PH_VERSION, [this] { return status(); },
      [this] { return assembly_->broker() ? assembly_->broker()->broker().stats() : session::Counters{}; }, listeners,
      machine, [this] { return static_cast<uint64_t>((loop_.now() - started_) / 1s); },
      [this] { return assembly_->cluster(); }});
  node_api_->add_routes(api_routes_);
}

void Daemon::add_dashboard() {
  const auto fill_links = [this](admin::Status& s) {
    fill_routes(s);
    fill_upstreams(s);
  };
  dashboard_ =
      std::make_unique<Dashboard>(Dashboard::Parts{*ports_, *assembly_, [this] { return status(); }, fill_links});
  dashboard_->add_routes(api_routes_);
}

/// Returns null if the API is not served over the network.
Result<std::unique_ptr<http::Server>> Daemon::serve_network_api(const settings::Api& api, const TlsContexts& tls) {
  if (api.bind.empty()) return nullptr;
  PH_ASSIGN(const port::Endpoint at, port::parse_endpoint(api.bind));
  port::ListenOptions options;
  if (api.tls.value_or(false)) options.tls = tls.at({.by = TlsUse::By::api});
  auto out = std::make_unique<http::Server>(
      loop_, api_routes_, std::bind_front(&Dashboard::identify, dashboard_.get()),
      http::ServerOptions{.requests_a_second = kNetworkRequestRate,
                          .fields = dashboard::security_fields(),
                          .screen = std::bind_front(&Dashboard::screen, dashboard_.get())});
  PH_TRY(out->listen(loop_, at, std::move(options)));
  log_info("api_listening", {{"address", out->local().to_string()}, {"tls", api.tls.value_or(false)}});
  return out;
}

/// Closes the listener of `from` first, because both may have the same address. After an error `from` is served again.
Result<> Daemon::move_network_api(const settings::Api& from, const settings::Api& to, const TlsContexts& tls) {
  if (from.bind == to.bind && from.tls == to.tls) return {};
  network_api_.reset();
  auto moved = serve_network_api(to, tls);
  if (moved) {
    network_api_ = std::move(*moved);
    return {};
  }
  if (auto before = serve_network_api(from, tls_)) network_api_ = std::move(*before);
  return std::unexpected(std::move(moved.error()));
}

}  // namespace ph
