#include "daemon/monitor.h"

#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <map>
#include <set>

#include "host/revisions/features.h"
#include "host/system/clock.h"
#include "host/system/node_units.h"
#include "host/system/uplink_watch.h"
#include "host/update/machine.h"
#include "host/update/versions.h"
#include "io/clock.h"
#include "io/config_file.h"
#include "io/descriptor_limit.h"
#include "io/encryption.h"
#include "io/listen_faults.h"
#include "io/spare_space.h"
#include "node/drops.h"
#include "node/status.h"
#include "service/admin/alarms_api.h"
#include "service/admin/drop_rows.h"

namespace ph {
namespace {

constexpr Duration kAlarmInterval = 1s;

/// Returns the certificates and revocation lists of links and listeners that end soon, each file once.
std::vector<node::MachineFacts::Expiring> expiring_files(const TlsContexts& contexts, const settings::Settings& used,
                                                         WallTime now) {
  std::vector<node::MachineFacts::Expiring> out;
  std::set<std::string> files;
  if (used.fleet.enrols) files.insert(used.tls->cert);  // the fleet has its own alarms
  for (const auto& [use, tls] : contexts) {
    if (use.by != TlsUse::By::links && use.by != TlsUse::By::listeners) continue;
    const auto expires = tls->expires();
    if (expires && *expires <= now + io::kExpiryNotice && files.insert(tls->options().certificate_file).second)
      out.push_back({tls->options().certificate_file, *expires, false});
    for (const io::ExpiringList& list : tls->expiring_lists(now))
      if (files.insert(list.file).second) out.push_back({list.file, list.at, true});
  }
  return out;
}

/// `network` has all counters of the event plane's loop. Upstreams use it as well, so only some belong to the receiver.
void add_counters_of_receiver(const io::LoopCounters& loop, admin::Numbers& numbers) {
  using Counters = io::LoopCounters;
  static constexpr Counter Counters::* kOfReceiver[] = {&Counters::answer_pauses, &Counters::outputs_stalled,
                                                        &Counters::refused_peer,  &Counters::silent_closed,
                                                        &Counters::refused_input, &Counters::refused_handshakes};
  for (const auto& metric : Counters::kMetrics)
    if (std::ranges::find(kOfReceiver, metric.member) != std::end(kOfReceiver))
      numbers.push_back({metric.key, kStatusOnly, {}, loop.*metric.member});
  numbers.push_back({"tls_failures", kStatusOnly, {}, loop.clients_refused_by_tls});
}

}  // namespace

Monitor::Monitor(const Parts& parts)
    : parts_(parts),
      routes_(parts.assembly, parts.ports),
      rules_(parts.assembly, parts.ports, routes_, parts.started),
      history_(alarms_, parts.store, parts.assembly.storage().committer()),
      incidents_([this](port::WriteBatch entries, port::Task durable) {
        parts_.assembly.storage().committer().request_alone(std::move(entries), std::move(durable));
      }),
      spare_inodes_(parts.ports.files, parts.assembly.settings()->node.data_dir),
      alarm_timer_(parts.loop.make_timer()),
      route_timer_(parts.loop.make_timer()) {}

void Monitor::start(OfApi api) {
  api_ = std::move(api);
  if (io::is_appliance())
    if (const auto versions = update::Versions::load("/var/lib/posthouse-system"); versions.failed_update())
      failed_update_ = versions.failed_update()->version;
  finalize_notices_.start(parts_.assembly.settings()->node.data_dir, parts_.assembly.storage().data_level(),
                          parts_.loop.wall_now());
  history_.load(parts_.loop.wall_now());
  incidents_.load(parts_.store, parts_.loop.wall_now());
  paths_watch_ = parts_.assembly.events().watch([this](bool open) {
    if (!open) {
      record_incidents(false);
      incidents_.note_reload();
    }
    paths_open_ = open;
  });
  alarms_.on_change([this](const admin::Alarm& alarm) { publish_alarm(alarm); });
  watch_alarms();
  watch_routes();
}

void Monitor::note_reload(std::string error) {
  reloads_ = {reloads_.reloads + 1, std::move(error)};
}

void Monitor::stop() {
  alarm_timer_->cancel();
  route_timer_->cancel();
  record_incidents(true);
  if (!incidents_.saved()) incidents_.save([] {});
}

/// Reads the counts of components that are about to be destroyed.
void Monitor::record_incidents(bool stopped) {
  if (!paths_open_) return;
  std::vector<admin::Alarm> present = rules_.conditions(facts());
  admin::add_drop_alarms(node::drops_of(parts_.assembly, routes_.rows(), stopped), present);
  incidents_.update(present, parts_.loop.wall_now());
}

node::MachineFacts Monitor::facts() const {
  node::MachineFacts out{.expiring = expiring_files(parts_.tls, *parts_.assembly.settings(), parts_.loop.wall_now()),
                         .store_trouble = parts_.store.trouble(),
                         .store_full = io::store_errors::no_space,
                         .accept_pauses = parts_.loop.counters().accept_pauses.get(),
                         .descriptor_limit = io::descriptor_limit(),
                         .reload_error = reloads_.error,
                         .rebalancer = api_.rebalancer};
  for (const io::StoreFinding& finding : parts_.store.findings())
    out.store_findings.push_back({finding.code, "store", finding.detail});
  for (const auto& loop : parts_.worker_loops) out.accept_pauses += loop->counters().accept_pauses.get();
  if (add_config_alarms_) add_config_alarms_(out.of_configuration);
  for (const auto& [address, reason] : io::listen_faults())
    out.of_configuration.push_back({"listener_waits", address, reason + "; the rest of the node runs"});
  if (std::error_code denied; io::is_appliance() && std::filesystem::exists(host::kMoved, denied))
    out.of_configuration.push_back(
        {"machine_moved", "disk", "the old medium has started instead of the installed disk"});
  for (const auto& [about, text] : differences_.lasting())
    out.of_configuration.push_back({"machine_differs", about, text});
  if (io::is_appliance())
    out.appliance = node::MachineFacts::Appliance{io::clock_synchronized(),
                                                  io::is_encrypted(parts_.assembly.settings()->node.data_dir),
                                                  failed_update_, host::uplink_faults(), host::clock_was_set()};
  return out;
}

void Monitor::update_alarms() {
  auto present = rules_.check(facts());
  if (!present) return;
  if (paths_open_) admin::add_drop_alarms(node::drops_of(parts_.assembly, routes_.rows(), false), *present);
  incidents_.update(*present, parts_.loop.wall_now());
  parts_.fleet.add_alarms(*present);  // last, so that they displace no alarm of this node
  history_.resume(*present, parts_.loop.now());
  alarms_.update(std::move(*present), parts_.loop.wall_now());
}

void Monitor::watch_alarms() {
  api_.sample();
  memory_.sample();
  if (io::is_appliance()) differences_.sample(parts_.assembly.settings()->system, parts_.loop.now());
  parts_.store.trouble() ? spare_inodes_.release() : spare_inodes_.refill();
  if (const auto settings = parts_.assembly.settings(); !settings->upstreams.empty())
    io::keep_spare_space(io::store_directory(settings->node.data_dir));
  update_alarms();
  history_.save(parts_.loop.now());
  alarm_timer_->start(kAlarmInterval, [this] { watch_alarms(); });
}

void Monitor::watch_routes() {
  worker_lag_.measure(parts_.worker_loops, parts_.loop.now());
  routes_.sample();
  route_timer_->start(node::RouteWatch::kInterval, [this] { watch_routes(); });
}

/// Publishes a change below $SYS/, as EMQX does. The broker does not keep the message.
void Monitor::publish_alarm(const admin::Alarm& alarm) const {
  const node::BrokerPlane* const broker = parts_.assembly.broker();
  const settings::Settings& used = *parts_.assembly.settings();
  if (!broker || parts_.stopping || used.broker.sys_interval == Duration::zero()) return;
  port::Message message;
  message.topic = admin::topic_of(alarm, used.node.name);
  message.payload = Slice(admin::to_json(alarm));
  broker->sink().publish(std::move(message), [](const Result<>&) {});
}

admin::Status Monitor::status() {
  update_alarms();
  admin::Status s = node::status_of(parts_.assembly, parts_.ports, routes_);
  s.process.version = PH_VERSION;
  s.process.pid = static_cast<uint64_t>(::getpid());
  s.process.uptime_seconds = uptime_seconds();
  s.process.data_level = level_name(parts_.assembly.storage().data_level());
  s.process.awaiting_finalize = host::features_above(parts_.assembly.storage().data_level());
  s.process.notices = finalize_notices_.list(parts_.assembly.storage().data_level(), parts_.loop.wall_now());
  s.process.reloads = reloads_;
  s.alarms = alarms_.list();
  s.lost = incidents_.losses();
  s.process.fleet = parts_.fleet.numbers();
  s.process.clock_synchronized = io::clock_synchronized();
  s.process.worker_lag_seconds = worker_lag_.seconds(parts_.loop.now());
  for (const auto& [use, context] : parts_.tls)
    if (const auto expires = context ? context->expires() : std::nullopt)
      s.process.certificates_expire[context->options().certificate_file] = *expires;
  add_loop_counters(s);
  add_server_counters(s);
  return s;
}

link::NodeState Monitor::state() const {
  link::NodeState out{.version = PH_VERSION,
                      .architecture = update::this_architecture(),
                      .uptime_seconds = uptime_seconds(),
                      .alarms_count = alarms_.list().size()};
  const auto lower = [](std::optional<uint64_t>& least, uint64_t value) {
    least = std::min(least.value_or(value), value);
  };
  for (const auto& [device, reserve] : parts_.assembly.storage().reserves())
    if (const auto space = parts_.ports.any_files().space(reserve->directory()))
      lower(out.disk_free_bytes, space->available);
  for (const auto& [use, context] : parts_.tls)
    if (const auto expires = context ? context->expires() : std::nullopt)
      lower(out.certificate_end, std::max<int64_t>(to_unix_ms(*expires) / 1000, 0));
  for (const admin::Alarm& alarm : alarms_.list())
    out.alarms.push_back({alarm.code, static_cast<uint8_t>(admin::severity_of(alarm.code)), alarm.about});
  std::ranges::stable_sort(out.alarms, std::greater(), &link::AlarmReport::severity);
  return out;
}

void Monitor::add_loop_counters(admin::Status& s) const {
  admin::append(s.process.network, parts_.loop.counters(), {{"plane", "events"}});
  if (s.receiver) add_counters_of_receiver(parts_.loop.counters(), *s.receiver);
  if (!s.mqtt) return;
  io::LoopCounters workers;
  for (size_t i = 0; i < parts_.ports.broker.workers.size(); ++i)
    add_metrics(workers, parts_.worker_loops[i]->counters());
  admin::append(*s.mqtt, workers, {{"plane", "mqtt"}});
  if (!parts_.assembly.broker()->hub()) return;
  std::vector<MetricValue> of_hub = values_of(parts_.worker_loops.back()->counters());
  for (MetricValue& value : of_hub) value.key = {};  // only metrics: the event plane's loop has these keys
  admin::append(s.process.network, of_hub, {{"plane", "cluster"}});
}

void Monitor::add_server_counters(admin::Status& s) const {
  static constexpr MetricFamily kRequests{"http_request_duration_seconds", "Time until the response to a request."};
  http::ServerCounters counters;
  std::map<const http::Route*, DurationHistogram> requests;
  for (const http::Server* server : api_.servers ? api_.servers() : std::vector<const http::Server*>()) {
    add_metrics(counters, server->counters());
    for (const auto& [route, durations] : server->durations()) requests[route].add(durations);
  }
  admin::append(s.process.network, counters);
  for (const auto& [route, durations] : requests)
    s.histograms.push_back({kRequests, {{"method", route->method}, {"path", route->path}}, durations});
}

}  // namespace ph
