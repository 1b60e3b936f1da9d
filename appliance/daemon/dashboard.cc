#include "daemon/dashboard.h"

#include <cstdlib>

#include "base/compression.h"
#include "core/settings/paths.h"
#include "host/helper/durable_file.h"
#include "host/update/machine.h"
#include "host/update/versions.h"
#include "io/config_file.h"
#include "io/tls/pki_files.h"
#include "node/stranded_queues.h"
#include "service/admin/error_json.h"
#include "service/dashboard/browser.h"
#include "service/dashboard/categories_api.h"
#include "service/dashboard/pages.h"
#include "service/dashboard/paths.h"
#include "service/dashboard/recorder.h"

namespace ph {
namespace {

constexpr size_t kDashboardFileMax = 16UL * 1024 * 1024;
constexpr Duration kNodeRateInterval = 2s;

struct BrokerRate {
  const char* name;
  Counter session::Counters::* counter;
  double dashboard::NodeLoad::* rate;
};
constexpr BrokerRate kBrokerRates[] = {
    {"messages_in", &session::Counters::messages_in, &dashboard::NodeLoad::messages_in_rate},
    {"messages_out", &session::Counters::messages_out, &dashboard::NodeLoad::messages_out_rate},
    {"bytes_in", &session::Counters::bytes_in, &dashboard::NodeLoad::bytes_in_rate},
    {"bytes_out", &session::Counters::bytes_out, &dashboard::NodeLoad::bytes_out_rate}};
constexpr const char* kEventRate = "events_in_rate";

/// Developers of the dashboard set the variable to the output of Vite, and need not link the program after a change.
std::optional<std::string> read_dashboard_file(const std::string& path) {
  if (const char* const folder = std::getenv("POSTHOUSE_DASHBOARD_DIR")) {
    const auto text = host::read_file(std::string(folder) + "/" + path, kDashboardFileMax);
    return text ? std::optional(gzip(*text)) : std::nullopt;
  }
  const std::string_view embedded = dashboard_file(path);
  return embedded.empty() ? std::nullopt : std::optional(std::string(embedded));
}

std::vector<std::string> known_hosts(const settings::Settings& from) {
  std::vector<std::string> out = from.api.hosts;
  out.insert(out.end(), {from.node.name, io::host_name()});
  if (const auto at = port::parse_endpoint(from.api.bind)) out.push_back(at->host);
  if (!from.tls) return out;
  if (const auto certificate = io::pki_read(io::read_config_text(from.tls->cert).value_or("")))
    out.insert(out.end(), certificate->names.begin(), certificate->names.end());
  return out;
}

/// For a listener on all addresses, the URL has the first name of `api.hosts`, or else the host name.
void respond_address(const http::ExchangePtr& exchange, const settings::Api& api) {
  auto at = port::parse_endpoint(api.bind);
  if (api.bind.empty() || !at) return exchange->respond(404, admin::error_json("NOT_FOUND", "api.bind is not set"));
  if (at->host.empty() || at->host == "0.0.0.0" || at->host == "::")
    at->host = api.hosts.empty() ? io::host_name() : api.hosts.front();
  exchange->respond(http::Response{.body = (api.tls.value_or(false) ? "https://" : "http://") + at->to_string() + "/",
                                   .fields = {{"Content-Type", "text/plain"}}});
}

/// Returns true if an operator has ended the link of a gateway, so that its absence is no fault.
bool is_retired(const fleet::Registry& gateways, const std::string& name) {
  const fleet::Row* const row = gateways.find(name);
  return row ? row->record.revoked : gateways.is_forgotten(name);
}

void add_appliance_versions(const update::Machine& machine, dashboard::MachineView& to) {
  const auto versions = update::Versions::load(machine.state);
  for (const update::VersionRecord& r : versions.records())
    to.updates.insert(to.updates.begin(), {r.version, std::string(update::to_string(r.state)), r.changed_at});
  const bool updated =
      !to.updates.empty() && to.updates[0].state == "installed" && to.updates[0].version != machine.version;
  for (const std::string& version :
       {machine.version, updated ? to.updates[0].version : update::other_version(machine)}) {
    const auto last = std::ranges::find(to.updates, version, &dashboard::MachineView::Version::version);
    to.slots.push_back({.version = version,
                        .state = last != to.updates.end() ? last->state
                                 : version.empty()        ? "empty"
                                                          : "installed",
                        .running = to.slots.empty()});
  }
}

}  // namespace

Dashboard::Dashboard(Parts parts)
    : parts_(std::move(parts)),
      login_(in_use().node.name, parts_.ports.loop, parts_.ports.crypto, hashes_, parts_.assembly.storage().tables()),
      overview_(overview_parts(), parts_.ports.loop),
      streams_(parts_.ports.loop, overview_, parts_.assembly.storage().tables(),
               [this](const http::Exchange& exchange) { return still_permitted(exchange); }),
      recorder_(std::make_unique<dashboard::Recorder>(parts_.ports.loop, parts_.ports.store,
                                                      parts_.assembly.storage().committer(),
                                                      parts_.assembly.storage().gateways())),
      rate_timer_(parts_.ports.loop.make_timer()),
      report_timer_(parts_.ports.loop.make_timer()) {
  rate_timer_->start({}, [this] { sample_rates(); });
  report_timer_->start({}, [this] { report_links(); });
}

Dashboard::~Dashboard() = default;

void Dashboard::stop() {
  if (!parts_.assembly.events().changing()) record(status_of_links(), true);
}

void Dashboard::add_routes(http::Router& router) {
  const node::Ports& ports = parts_.ports;
  login_.add_routes(router, [this] { return !in_use().api.bind.empty(); });
  router.get(std::string(dashboard::kAddressPath),
             [this](const http::ExchangePtr& e) { respond_address(e, in_use().api); }, {.listed = false});
  streams_.add_routes(router);
  recorder_->add_route(router);
  dashboard::add_page_routes(router, read_dashboard_file);
  dashboard::add_mqtt_route(router, ports.network, streams_, [this] {
    return parts_.assembly.broker() ? settings::websocket_socket(in_use().api.socket) : "";
  });
  dashboard::add_log_route(router);
  dashboard::add_queue_routes(router, [this] { return inspector(); });
  dashboard::add_machine_route(router, [this] { return machine(); });
  dashboard::add_category_routes(router, ports.loop, scans_, ports.any_files(),
                                 [this] { return in_use().receiver ? in_use().receiver->dir : ""; });
}

// --- callers

std::optional<http::Response> Dashboard::screen(const http::Request& request, const port::Peer& peer,
                                                const http::Route& route) {
  if (hosts_of_ != parts_.assembly.settings()) {
    hosts_of_ = parts_.assembly.settings();
    hosts_ = known_hosts(*hosts_of_);
  }
  if (auto refused = dashboard::refuse_foreign(request, hosts_)) return refused;
  return login_.refuse_forged(request, peer, route);
}

void Dashboard::identify(const http::Request& request, const port::Peer& peer, std::function<void(http::Caller)> done) {
  if (!dashboard::session_token(request, peer).empty()) return login_.identify(request, peer, std::move(done));
  done(parts_.assembly.access().api_login().identify(request, peer));
}

bool Dashboard::still_permitted(const http::Exchange& exchange) {
  if (exchange.peer().user) return true;
  if (const auto account = login_.account(exchange)) return account->role >= exchange.caller().role;
  return parts_.assembly.access().api_login().identify(exchange.request(), exchange.peer()).includes(exchange.caller());
}

// --- data

port::ClientInspector* Dashboard::inspector() const {
  node::BrokerPlane* const plane = parts_.assembly.broker();
  return plane ? &plane->broker().session_query() : nullptr;
}

dashboard::Overview::Parts Dashboard::overview_parts() {
  port::Peers* const peers = parts_.assembly.peers();
  return {.node = in_use().node.name,
          .cluster = peers ? in_use().cluster.name : "",
          .summarize = [this](std::function<void(std::string)> done) { summarize(std::move(done)); },
          .has_quorum = [this] { return parts_.assembly.storage().tables().current(); },
          .peers = peers,
          .rate_is_current =
              [this](const std::string& name) {
                const fleet::Row* const row = parts_.assembly.storage().gateways().find(name);
                return !row || row->rate_is_current(parts_.ports.loop.now());
              },
          .verdict_of =
              [this](const std::string& name) {
                const fleet::Row* const row = parts_.assembly.storage().gateways().find(name);
                return row && row->record.verdict ? row->record.verdict->state : std::string_view();
              }};
}

void Dashboard::summarize(std::function<void(std::string)> done) {
  auto finish = [this, done = std::move(done)](const std::vector<port::ClientTraffic>& clients) {
    dashboard::NodeLoad load{.events_rate = recorder_->events_rate(),
                             .waiting_bytes = recorder_->latest().waiting_bytes,
                             .gateways_waiting_bytes = recorder_->latest().gateways_waiting_bytes,
                             .events_in_rate = node_rates_.of(kEventRate)};
    for (const BrokerRate& each : kBrokerRates) load.*each.rate = node_rates_.of(each.name);
    auto facts = dashboard::node_facts(parts_.status(), io::is_appliance(), load);
    node::Storage& storage = parts_.assembly.storage();
    std::vector<link::Report> reports = storage.reports().list(parts_.ports.loop.now());
    std::erase_if(reports, [&](const link::Report& r) { return r.hops > 0 && is_retired(storage.gateways(), r.name); });
    for (link::Report& report : reports)
      if (const fleet::Row* const row = storage.gateways().find(report.name); row && report.hops > 1)
        report.down = report.down || row->cut_off;
    done(dashboard::encode_summary(std::move(facts), clients, reports));
  };
  if (!inspector()) return finish({});
  inspector()->top_clients(std::move(finish));
}

dashboard::MachineView Dashboard::machine() const {
  const admin::Status status = parts_.status();
  dashboard::MachineView out{.appliance = io::is_appliance(),
                             .version = status.process.version,
                             .certificates = status.process.certificates_expire};
  for (const auto& [directory, disk] : status.disks)
    if (const auto space = parts_.ports.any_files().space(directory)) out.disks[directory] = *space;
  if (const auto found = update::find_machine()) add_appliance_versions(*found, out);
  return out;
}

void Dashboard::sample_rates() {
  rate_timer_->start(kNodeRateInterval, [this] { sample_rates(); });
  dashboard::Rates::Counters counters;
  if (node::BrokerPlane* const plane = parts_.assembly.broker()) {
    const session::Counters stats = plane->broker().stats();
    for (const BrokerRate& each : kBrokerRates) counters[each.name] = (stats.*each.counter).get();
  }
  if (const node::Receiver* const receiver = parts_.assembly.events().receiver())
    for (const auto& input : receiver->inputs()) counters[kEventRate] += input->events();
  node_rates_.sample(std::move(counters), parts_.ports.loop.now());
}

admin::Status Dashboard::status_of_links() const {
  admin::Status status{.node = in_use().node.name, .now = parts_.ports.loop.wall_now()};
  parts_.fill_links(status);
  return status;
}

void Dashboard::record(const admin::Status& status, bool last) {
  std::set<std::string> peers;
  if (parts_.assembly.peers())
    for (const port::Peers::Node& peer : parts_.assembly.peers()->nodes()) peers.insert(peer.name);
  if (std::exchange(recorded_with_, parts_.assembly.settings()) != parts_.assembly.settings()) recorder_->note_reload();
  uint64_t stranded_bytes = 0;
  for (const config::StrandedQueue& queue : node::stranded_queues(parts_.assembly.events()))
    stranded_bytes += queue.bytes;
  recorder_->sample(status, peers, stranded_bytes);
  // Most gateways have no dashboard, and cheap flash.
  if (!in_use().api.bind.empty() || parts_.assembly.peers()) recorder_->save(last);
}

void Dashboard::report_links() {
  report_timer_->start(link::kReportInterval, [this] { report_links(); });
  if (parts_.assembly.events().changing()) return;
  port::Loop& loop = parts_.ports.loop;
  node::Storage& storage = parts_.assembly.storage();
  const admin::Status status = status_of_links();
  record(status, false);
  storage.reports().set_own({.origin = storage.id(),
                             .name = in_use().node.name,
                             .site = in_use().node.site,
                             .serial = loop.random().next(),
                             .routes = dashboard::route_reports(status, route_rates_, loop.now()),
                             .state = parts_.state()},
                            loop.now());
  storage.reports().expire(loop.now());
  relay::send_reports(storage.reports(), parts_.assembly.events().targets().links());
}

}  // namespace ph
