#include "node/targets.h"

#include <algorithm>
#include <ctime>

#include "node/bridge_options.h"
#include "node/http_upstream_options.h"
#include "node/proxy.h"
#include "service/bridge/mqtt_upstream.h"
#include "service/lsd/lsd_upstream.h"

namespace ph::node {
namespace {

Result<std::vector<relay::UpstreamOptions::Address>> addresses_of(const settings::Upstream& from) {
  std::vector<relay::UpstreamOptions::Address> out;
  for (const auto& a : from.addresses) {
    PH_ASSIGN(port::Endpoint endpoint, port::parse_endpoint(a.address));
    out.push_back({endpoint, a.weight});
  }
  return out;
}

static_assert(static_cast<int>(settings::LinkCompress::automatic) == static_cast<int>(link::Compress::automatic));

std::optional<link::HashRule> hash_rule(const settings::Balance& from) {
  using By = link::HashRule::By;
  switch (from.by) {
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

/// Returns the minute of the day in the time zone of the process.
uint32_t local_minute(WallTime now) {
  const std::time_t seconds = std::chrono::system_clock::to_time_t(now);
  std::tm local{};
  ::localtime_r(&seconds, &local);
  return static_cast<uint32_t>(local.tm_hour * 60 + local.tm_min);
}

std::vector<port::EventSource*> sources_of(const std::string& target, const TargetsContext& context) {
  std::vector<port::EventSource*> out;
  for (port::EventSource* s : context.sources)
    if (s->target() == target) out.push_back(s);
  return out;
}

}  // namespace

Result<std::unique_ptr<Targets>> Targets::open(const TargetsContext& context) {
  std::unique_ptr<Targets> out(new Targets(context.settings));
  if (context.files)
    for (port::EventSource* s : sources_of("files", context))
      out->files_.push_back(
          std::make_unique<relay::FilesTarget>(*s, *context.files, context.storage.committer(), context.ports.loop));
  if (context.broker) out->open_mqtt(context);
  for (const auto& u : context.settings.upstreams) PH_TRY(out->open_upstream(u, context));
  return out;
}

void Targets::open_mqtt(const TargetsContext& context) {
  const settings::Node& node = settings_.node;
  for (const auto& r : settings_.routes)
    for (const auto& t : r.to) {
      if (t.kind != settings::Target::Kind::mqtt) continue;
      for (port::EventSource* s : sources_of(t.name(), context))
        if (s->route() == r.name)
          mqtt_.push_back(std::make_unique<relay::MqttTarget>(relay::fill_node(t.text, node.site, node.name), *s,
                                                              *context.broker, context.ports.loop, context.tap,
                                                              node.site));
    }
  // The topics were made when the messages were stored.
  for (const RetryQueue& q : context.queues.received())
    mqtt_.push_back(std::make_unique<relay::MqttTarget>("{topic}", *q.source, *context.broker, context.ports.loop,
                                                        context.tap, node.site));
}

Result<> Targets::open_upstream(const settings::Upstream& from, const TargetsContext& context) {
  switch (from.protocol) {
    case settings::Protocol::link:
      return open_link_upstream(from, context);
    case settings::Protocol::lsd:
      return open_lsd_upstream(from, context);
    case settings::Protocol::mqtt:
      return open_mqtt_upstream(from, context);
    case settings::Protocol::http:
      return open_http_upstream(from, context);
  }
  return {};
}

Result<> Targets::open_link_upstream(const settings::Upstream& from, const TargetsContext& context) {
  relay::UpstreamOptions options;
  options.name = from.name;
  PH_ASSIGN(options.addresses, addresses_of(from));
  if (from.tls.value_or(false)) options.tls = context.tls.links;
  options.server_name = from.server_name;
  options.connections = from.connections;
  options.compress = static_cast<link::Compress>(from.compress);
  options.hash = hash_rule(from.balance);
  if (from.rate.bounded())
    options.rate = [schedule = from.rate](WallTime now) { return schedule.at(local_minute(now)); };
  options.window_bytes = from.window_max.value;
  options.connect_timeout = from.connect_timeout;
  options.proxy = proxy_of(from);
  options.request_timeout = from.request_timeout;
  options.resume_timeout = from.resume_timeout;
  port::KeyedStore& store = context.ports.store;
  if (from.dedup == settings::Dedup::strict) {
    options.range_owners = std::make_unique<relay::RangeOwners>(from.name, store, context.storage.committer());
    options.strict_give_up = from.strict_give_up.value_or(Duration::max());
    PH_TRY(options.range_owners->load());
  } else {
    PH_TRY(relay::RangeOwners::forget_all(from.name, store));
  }
  options.self = context.storage.id();
  options.node_name = settings_.node.name;
  options.site = settings_.node.site;
  options.incarnation = context.incarnation;
  options.remote_interest = &context.interest.remote();
  options.asks = context.interest.categories_of(from.name);
  upstreams_.push_back(std::make_unique<relay::Upstream>(std::move(options), context.ports.loop, context.ports.network,
                                                         sources_of(from.name, context)));
  return {};
}

Result<> Targets::open_lsd_upstream(const settings::Upstream& from, const TargetsContext& context) {
  relay::LsdUpstreamOptions options;
  options.name = from.name;
  PH_ASSIGN(options.addresses, addresses_of(from));
  options.connections = from.connections;
  options.window_bytes = from.window_max.value;
  options.connect_timeout = from.connect_timeout;
  options.proxy = proxy_of(from);
  options.request_timeout = from.request_timeout;
  options.gzip = from.compress == settings::LinkCompress::gzip;
  for (const auto& r : settings_.routes)
    if (r.format == settings::MessageFormat::json) options.json_routes.push_back(r.name);
  servers_.push_back(std::make_unique<relay::LsdUpstream>(std::move(options), context.ports.loop, context.ports.network,
                                                          context.ports.store, context.storage.committer(),
                                                          sources_of(from.name, context)));
  return {};
}

Result<> Targets::open_http_upstream(const settings::Upstream& from, const TargetsContext& context) {
  PH_ASSIGN(relay::HttpUpstreamOptions options, http_upstream_options(settings_, from, context.ports.read_secret));
  if (const auto tls = context.tls.upstreams.find(from.name); tls != context.tls.upstreams.end())
    options.tls = tls->second;
  servers_.push_back(std::make_unique<relay::HttpUpstream>(
      std::move(options), context.ports.loop, context.ports.network, context.ports.store, context.storage.committer(),
      sources_of(from.name, context)));
  return {};
}

Result<> Targets::open_mqtt_upstream(const settings::Upstream& from, const TargetsContext& context) {
  const NodeId broker = relay::broker_id(context.storage.id(), from.name);
  PH_ASSIGN(relay::MqttUpstreamOptions options, mqtt_upstream_options(settings_, from, broker));
  const auto tls = context.tls.upstreams.find(from.name);
  if (tls != context.tls.upstreams.end()) options.tls = tls->second;
  options.login = [login = from.login, read = context.ports.read_secret]() -> Result<bridge::Login> {
    bridge::Login out;
    if (!login.username.empty()) out.username = login.username;
    if (!login.password.text.empty()) out.password = login.password.text;
    if (!login.password.file.empty()) {
      PH_ASSIGN(out.password, read(login.password.file));
    }
    return out;
  };
  if (from.rate.bounded())
    options.rate = [schedule = from.rate](WallTime now) {
      return bridge::Rate{schedule.hours.empty() ? schedule.otherwise : schedule.at(local_minute(now)),
                          schedule.in_messages};
    };
  if (context.broker && !from.mqtt.state_topic.empty())
    options.on_state = [&sink = *context.broker, topic = relay::fill_node(from.mqtt.state_topic, settings_.node.site,
                                                                          settings_.node.name)](bool connected) {
      sink.publish({.topic = topic, .payload = Slice(std::string(connected ? "1" : "0")), .qos = 1, .retain = true},
                   [](const Result<>&) {});
    };
  std::unique_ptr<relay::BridgeQueue> queue;
  for (const RetryQueue& q : context.queues.received()) {
    if (q.route != received_name(from.name) || !context.broker) continue;
    relay::BridgeQueueOptions received = bridge_queue_options(settings_, from, broker);
    received.room = [&reserve = context.storage.data_reserve()] { return reserve.room(); };
    received.waiting_bytes = [&q] { return q.log->bytes_from(q.source->settled()); };
    queue = std::make_unique<relay::BridgeQueue>(std::move(received), *q.log, context.ports.loop, context.ports.store,
                                                 context.storage.committer());
  }
  auto upstream = std::make_unique<relay::MqttUpstream>(
      std::move(options), context.ports.loop, context.ports.network, context.ports.store, context.storage.committer(),
      context.ports.crypto, sources_of(from.name, context), std::move(queue));
  PH_TRY(upstream->load());
  servers_.push_back(std::move(upstream));
  return {};
}

void Targets::start() {
  for (auto& t : files_) t->start();
  for (auto& t : mqtt_) t->start();
  for (auto& u : upstreams_) u->start();
  for (auto& u : servers_) u->start();
}

void Targets::finish() {
  for (auto& t : files_) t->finish();
  for (auto& t : mqtt_) t->finish();
  for (auto& u : upstreams_) u->finish();
  for (auto& u : servers_) u->finish();
}

bool Targets::drained() const {
  const auto drained = [](const auto& u) { return u->drained(); };
  return std::ranges::all_of(servers_, drained) && std::ranges::all_of(upstreams_, drained);
}

bool Targets::drained_here() const {
  const auto drained = [](const auto& t) { return t->drained(); };
  return std::ranges::all_of(files_, drained) && std::ranges::all_of(mqtt_, drained);
}

bool Targets::settling() const {
  const auto settling = [](const auto& t) { return t->settling(); };
  return std::ranges::any_of(mqtt_, settling) || std::ranges::any_of(servers_, settling);
}

void Targets::stop() {
  for (auto& t : files_) t->stop();
  for (auto& t : mqtt_) t->stop();
  for (auto& u : upstreams_) u->stop();
  for (auto& u : servers_) u->stop();
}

void Targets::ask(size_t upstream, const std::set<std::string>& categories) {
  for (auto& u : upstreams_)
    if (u->name() == settings_.upstreams[upstream].name) u->ask(categories);
}

}  // namespace ph::node
