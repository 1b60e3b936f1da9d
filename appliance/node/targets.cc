#include "node/targets.h"

#include <algorithm>
#include <span>

#include "node/letter_wiring.h"
#include "node/retained_wiring.h"
#include "service/bridge/bridge_queue.h"
#include "service/bridge/options.h"
#include "service/events/files_target.h"
#include "service/events/mqtt_target.h"
#include "service/events/proxy.h"
#include "service/http_output/options.h"
#include "service/kafka/options.h"
#include "service/link/command_inbox.h"
#include "service/link/options.h"
#include "service/lsd/options.h"
#include "service/s3/s3_output.h"
#include "service/syslog_output/syslog_output.h"

namespace ph::node {
namespace {

struct OutputProtocol {
  settings::Protocol protocol;
  relay::OpenOutput open;
};
/// The protocols of other products. The link has no row, because it also carries subscriptions and reports.
constexpr OutputProtocol kOutputProtocols[] = {
    {settings::Protocol::lsd, relay::open_lsd_output},       {settings::Protocol::mqtt, relay::open_bridge_output},
    {settings::Protocol::http, relay::open_http_output},     {settings::Protocol::kafka, relay::open_kafka_output},
    {settings::Protocol::syslog, relay::open_syslog_output}, {settings::Protocol::s3, s3::open_output},
};

std::vector<port::EventSource*> sources_of(const std::string& target, const TargetsContext& context) {
  std::vector<port::EventSource*> out;
  if (context.storage.abandoned_links().contains(target)) return out;
  for (port::EventSource* s : context.sources)
    if (s->target() == target) out.push_back(s);
  return out;
}

std::shared_ptr<port::TlsContext> tls_of(const settings::Upstream& upstream, const EventTls& tls) {
  if (upstream.protocol == settings::Protocol::link) return upstream.tls.value_or(false) ? tls.links : nullptr;
  const auto own = tls.upstreams.find(upstream.name);
  return own == tls.upstreams.end() ? nullptr : own->second;
}

relay::OutputContext output_context(const settings::Upstream& upstream, const TargetsContext& context,
                                    port::Network& network, relay::RenewedIds& renewed_ids) {
  const Ports& ports = context.ports;
  relay::OutputContext out{.settings = context.settings,
                           .upstream = upstream,
                           .sources = sources_of(upstream.name, context),
                           .self = context.storage.id(),
                           .loop = ports.loop,
                           .network = network,
                           .store = ports.store,
                           .committer = context.storage.committer(),
                           .crypto = ports.crypto,
                           .read_secret = ports.read_secret,
                           .tls = tls_of(upstream, context.tls),
                           .broker = context.broker,
                           .kafka = ports.kafka,
                           .clock = &context.storage.clock(),
                           .renewed_ids = &renewed_ids,
                           .retained = context.retained,
                           .tap = context.tap};
  for (const RetryQueue& q : context.queues.received())
    if (q.route == relay::received_name(upstream.name))
      out.received = {.log = q.log.get(),
                      .waiting_bytes = [&q] { return q.log->bytes_from(q.source->main().settled()); },
                      .room = [&reserve = context.storage.data_reserve()] { return reserve.room(); }};
  return out;
}

std::shared_ptr<relay::CommandSwitch> command_switch(const TargetsContext& context) {
  const settings::Settings& settings = context.settings;
  relay::CommandSwitch::Options options{.node_name = settings.node.name,
                                        .broker = context.broker ? context.broker->commands() : nullptr,
                                        .gateways = &context.storage.gateways(),
                                        .own_origins = {context.storage.id()},
                                        .cluster = context.cluster};
  for (const settings::Upstream& u : settings.upstreams) {
    if (u.protocol == settings::Protocol::link) options.relay_to.insert(u.name);
    if (u.protocol == settings::Protocol::mqtt)
      options.own_origins.push_back(relay::broker_id(context.storage.id(), u.name));
  }
  return std::make_shared<relay::CommandSwitch>(std::move(options), context.ports.loop);
}

port::CommandRoles command_roles(const settings::Settings& settings) {
  port::CommandRoles out;
  if (settings.receiver)
    for (const settings::Peer& peer : settings.receiver->peers)
      out.grants.push_back({peer.name, peer.commands.empty() ? std::nullopt : std::optional(peer.command_expiry)});
  out.gets_commands = std::ranges::any_of(settings.upstreams, [](const settings::Upstream& u) {
    return u.protocol == settings::Protocol::link && !u.mqtt.subscriptions.empty();
  });
  return out;
}

/// Returns null for a link without subscriptions.
Result<std::unique_ptr<relay::CommandInbox>> open_inbox(const settings::Upstream& from, const TargetsContext& context,
                                                        relay::CommandSwitch& commands,
                                                        relay::RetainedExchange& retained) {
  if (from.mqtt.subscriptions.empty() || !context.broker) return nullptr;
  const settings::Settings& settings = context.settings;
  const bool passes_on = settings.cluster.enabled() || (settings.receiver && !settings.receiver->link.empty());
  auto out = std::make_unique<relay::CommandInbox>(
      relay::CommandInbox::Options{from.name, settings.node.site, from.mqtt.subscriptions, passes_on, context.retained,
                                   std::bind_front(&relay::RetainedExchange::return_commands, &retained, from.name)},
      commands,
      relay::CommandQueue::Parts{context.ports.loop, context.ports.store, context.storage.committer(), *context.broker,
                                 &context.storage.drops(), &context.storage.clock(), settings.node.name,
                                 context.retained});
  PH_TRY(out->load());
  return out;
}

}  // namespace

Result<std::unique_ptr<Targets>> Targets::open(const TargetsContext& context) {
  std::unique_ptr<Targets> out(new Targets(context.settings));
  out->files_ = context.files;
  out->commands_ = command_switch(context);
  PH_ASSIGN(out->retained_, open_retained_exchange(context));
  relay::RetainedExchange* const retained = out->retained_.get();
  out->commands_->on_compare = std::bind_front(&relay::RetainedExchange::take, retained);
  out->connections_watch_ = out->commands_->watch([retained](const std::string&) { retained->connected(); });
  if (context.files)
    for (port::EventSource* s : sources_of("files", context))
      out->outputs_.push_back(std::make_unique<relay::FilesTarget>(*s, context.files->sink(),
                                                                   context.files->committer(), context.files->loop()));
  if (context.broker) PH_TRY(out->open_mqtt(context));
  out->renewed_ids_ =
      std::make_unique<relay::RenewedIds>(context.storage.id(), context.ports.loop, context.ports.store);
  PH_TRY(out->renewed_ids_->load());
  for (const auto& u : context.settings.upstreams)
    if (u.protocol == settings::Protocol::link) PH_TRY(out->open_link(u, context));
  for (const auto& u : context.settings.upstreams)
    if (u.protocol != settings::Protocol::link) PH_TRY(out->open_server(u, context));
  return out;
}

Result<> Targets::open_mqtt(const TargetsContext& context) {
  std::set<uint64_t> ids;
  const settings::Node& node = settings_.node;
  const envelope::Here here{context.storage.id(), node.name, node.site};
  for (const auto& r : settings_.routes)
    for (const auto& t : r.to) {
      if (t.kind != settings::Target::Kind::mqtt) continue;
      for (port::EventSource* s : sources_of(t.name(), context))
        if (s->route() == r.name) {
          auto target = std::make_unique<relay::MqttTarget>(
              relay::fill_node(t.text, node.site, node.name), *s, *context.broker, context.ports.loop, context.tap,
              node.site, t.envelope ? std::optional(here) : std::nullopt, context.cluster);
          target->clock = &context.storage.clock();
          target->committer = &context.storage.committer();
          target->sender_of = std::bind_front(&relay::CommandSwitch::sender_of, commands_.get());
          if (context.retained)
            target->retained = {
                .state = context.retained,
                .answer = std::bind_front(&relay::RetainedExchange::answer, retained_.get()),
                .published_value = std::bind_front(&relay::RetainedExchange::published_value, retained_.get()),
                .wills = &context.storage.remote_wills(),
                .ask_for_wills = std::bind_front(&relay::RetainedExchange::pass_back, retained_.get())};
          target->published = std::make_unique<relay::PublishedMark>(r.name, t.name(), context.storage.committer());
          PH_TRY(target->published->load(context.ports.store));
          ids.insert(target->id());
          target->set_node_name(node.name);
          outputs_.push_back(std::move(target));
        }
    }
  // The topics were made when the messages were stored.
  for (const RetryQueue& q : context.queues.received()) {
    auto target = std::make_unique<relay::MqttTarget>("{topic}", *q.source, *context.broker, context.ports.loop,
                                                      context.tap, node.site);
    target->retained = {.state = context.retained, .of_bridge = true};
    target->clock = &context.storage.clock();
    outputs_.push_back(std::move(target));
  }
  context.storage.remote_wills().keep_targets(ids);
  return {};
}

Result<> Targets::open_link(const settings::Upstream& from, const TargetsContext& context) {
  PH_ASSIGN(auto upstream,
            relay::open_link_output(
                output_context(from, context, new_network(from, context.ports), *renewed_ids_), context.incarnation,
                context.interest.remote(), context.interest.categories_of(from.name),
                letter_options(from.name, sources_of(from.name, context), context.ports, context.storage)));
  PH_ASSIGN(auto inbox, open_inbox(from, context, *commands_, *retained_));
  upstream->use_commands(*commands_, inbox.get());
  // A relay may be lost with retained values, while the link to the next one is open already.
  upstream->on_failover = std::bind_front(&relay::RetainedExchange::connected, retained_.get());
  if (inbox) outputs_.insert(outputs_.begin(), std::move(inbox));
  links_.push_back(upstream.get());
  upstreams_.push_back(upstream.get());
  outputs_.push_back(std::move(upstream));
  return {};
}

Result<> Targets::open_server(const settings::Upstream& from, const TargetsContext& context) {
  const auto* const protocol = std::ranges::find(kOutputProtocols, from.protocol, &OutputProtocol::protocol);
  PH_ASSERT(protocol != std::end(kOutputProtocols), "each protocol of the settings has a row");
  PH_ASSIGN(auto upstream,
            protocol->open(output_context(from, context, new_network(from, context.ports), *renewed_ids_)));
  upstreams_.push_back(upstream.get());
  outputs_.push_back(std::move(upstream));
  return {};
}

port::Network& Targets::new_network(const settings::Upstream& upstream, const Ports& ports) {
  relay::UpstreamNetwork::Options options{upstream.request_timeout, upstream.metered,
                                          relay::proxy_advice(upstream, ports.machine.proxy_variables)};
  return *(networks_[upstream.name] =
               std::make_unique<relay::UpstreamNetwork>(std::move(options), ports.loop, ports.network));
}

void Targets::forget_refusals() const {
  for (const auto& [name, network] : networks_) network->forget_refusals();
}

std::string Targets::failure_note(const std::string& upstream, std::string_view server) const {
  const auto found = networks_.find(upstream);
  return found == networks_.end() ? std::string() : found->second->failure_note(server);
}

void Targets::start() {
  if (commands_ && commands_->options().broker) commands_->options().broker->configure(command_roles(settings_));
  for (auto& output : outputs_) output->start();
}

void Targets::finish() {
  if (retained_) retained_->stop();
  for (auto& output : outputs_) output->finish();
}

bool Targets::drained() const {
  return std::ranges::all_of(upstreams_, &relay::Output::drained);
}

bool Targets::drained_here() const {
  return std::ranges::all_of(std::span(outputs_).first(outputs_.size() - upstreams_.size()), &relay::Output::drained);
}

bool Targets::settling() const {
  return (retained_ && retained_->writing()) || std::ranges::any_of(outputs_, &relay::Output::settling);
}

void Targets::hurry(const port::EventSource& source) const {
  for (const auto& output : outputs_) output->hurry(source);
}

port::TargetCounters Targets::counters_of(const port::EventSource& source) const {
  port::TargetCounters out = source.counters();
  for (const auto& output : outputs_) output->count_unwritten(source, out);
  return out;
}

bool Targets::repeats_write(const port::EventSource& source) const {
  return std::ranges::any_of(outputs_, [&](const auto& output) { return output->repeats_write(source); });
}

void Targets::stop() {
  if (retained_) retained_->stop();
  for (auto& output : outputs_) output->stop();
}

void Targets::ask(size_t upstream, const std::set<std::string>& categories) {
  for (relay::Upstream* link : links_)
    if (link->name() == settings_.upstreams[upstream].name) link->ask(categories);
}

}  // namespace ph::node
