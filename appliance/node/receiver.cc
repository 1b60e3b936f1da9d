#include "node/receiver.h"

#include <algorithm>

#include "node/audit_wiring.h"
#include "service/lsd/options.h"

namespace ph::node {
namespace {

/// The protocols of other products. The link has no row, because it also carries subscriptions and reports.
constexpr relay::OpenInputs kInputProtocols[] = {
    relay::open_lsd_input,
};

/// Returns true if the target may get an event of a link before its sync.
///
/// After a power cut the sender repeats that event, and it leaves this node a second time. A subscriber must expect
/// that with QoS 1. Files lose their unsynced lines, and the next node recognizes the event's id. But a bucket, a
/// server or a second receiver would store it twice.
bool tolerates_repeats(const settings::Settings& settings, const settings::Target& target) {
  const auto upstream = std::ranges::find(settings.upstreams, target.name(), &settings::Upstream::name);
  if (target.kind != settings::Target::Kind::upstream || upstream == settings.upstreams.end()) return true;
  return upstream->protocol == settings::Protocol::link && upstream->addresses.size() == 1;
}

std::vector<relay::IntakeRoute> intake_routes(const ReceiverContext& context) {
  std::vector<relay::IntakeRoute> out;
  for (size_t i = 0; i < context.settings.routes.size(); ++i) {
    const settings::Route& route = context.settings.routes[i];
    const RouteQueue& queue = context.queues.routes()[i];
    out.push_back(
        {route.name, queue.log.get(), [&queue] { return queue.full(); }, distinguishes_categories(route),
         leads_to_files(route),
         std::ranges::any_of(route.to, [&](const auto& to) { return hashes_lines(context.settings, to.name()); }),
         [&queue] { return queue.has_parked(); },
         [&queue, &disk = context.storage.data_reserve()](ByteView category, ByteView topic) {
           return queue.parked_full(category, topic, disk);
         },
         !context.settings.cluster.enabled() &&
             std::ranges::all_of(route.to, [&](const auto& to) { return tolerates_repeats(context.settings, to); })});
  }
  return out;
}

/// Leaves out a route whose events wait without a reader. A second copy is then the only one that arrives.
std::vector<relay::FormerRoute> former_routes(const ReceiverContext& context) {
  std::vector<relay::FormerRoute> out;
  for (const std::string& name : context.seen.former_routes()) {
    if (std::ranges::count(context.queues.orphans(), name, &spool::Orphan::route) > 0) continue;
    out.push_back({name});
    for (const RouteQueue& moved : context.queues.moved())
      if (moved.log->name() == name) out.back().log = moved.log.get();
  }
  return out;
}

/// Settings without a default route are refused, so every category has a route.
std::function<size_t(std::string_view category)> route_of(const ReceiverContext& context) {
  return [routes = context.routes](std::string_view category) { return routes.of_category(category).value_or(0); };
}

}  // namespace

bool distinguishes_categories(const settings::Route& route) {
  return std::ranges::any_of(route.to, [](const settings::Target& t) {
    return t.kind != settings::Target::Kind::mqtt || t.text.find("{category}") != t.text.npos;
  });
}

bool leads_to_files(const settings::Route& route) {
  return std::ranges::any_of(route.to, [](const auto& t) { return t.kind == settings::Target::Kind::files; });
}

Result<std::unique_ptr<Receiver>> Receiver::open(const ReceiverContext& context) {
  const Ports& ports = context.ports;
  const relay::InputContext of_inputs{.settings = context.settings,
                                      .self = context.storage.id(),
                                      .routes = intake_routes(context),
                                      .route_of = route_of(context),
                                      .room = [&reserve = context.storage.data_reserve()] { return reserve.room(); },
                                      .loop = ports.loop,
                                      .network = ports.network,
                                      .store = ports.store,
                                      .committer = context.storage.committer(),
                                      .files = context.files,
                                      .filters = context.filters,
                                      .disk = ports.disk,
                                      .dead_letters = context.storage.dead_letters(),
                                      .lanes = ports.input_lanes};
  std::unique_ptr<Receiver> out(new Receiver);
  if (context.settings.receiver && !context.settings.receiver->link.empty()) {
    PH_ASSIGN(auto link,
              relay::LinkInput::open(of_inputs,
                                     {.files = ports.files,
                                      .seen = context.seen,
                                      .reports = context.storage.reports(),
                                      .gateways = context.storage.gateways(),
                                      .interest = context.interest,
                                      .tls = context.tls.receiver ? context.tls.receiver : context.tls.links,
                                      .incarnation = context.incarnation,
                                      .segment_bytes = ports.machine.segment_bytes,
                                      .desk = &context.storage.desk(),
                                      .tallies = context.tallies,
                                      .commands = context.commands,
                                      .clock = &context.storage.clock(),
                                      .former_routes = former_routes(context),
                                      .statements = context.statements,
                                      .letters_wait = std::bind_front(&RouteQueues::letters_wait, &context.queues)}));
    out->link_ = link.get();
    out->inputs_.push_back(std::move(link));
  }
  for (const relay::OpenInputs open_inputs : kInputProtocols) PH_TRY(open_inputs(of_inputs, out->inputs_));
  PH_TRY(context.line_inputs.open(of_inputs, context.tls, out->inputs_));
  return out;
}

Result<> Receiver::start() {
  for (const auto& input : inputs_) PH_TRY(input->start());
  return {};
}

void Receiver::stop() {
  for (const auto& input : inputs_) input->stop();
}

void Receiver::set_peers(const settings::Receiver& from) {
  if (link_) link_->set_peers(from);
}

void Receiver::far_reached(const std::string& log, link::Range records) {
  if (link_) link_->intake().far_reached(log, records);
}

void Receiver::set_aside(const std::string& log, link::Range records, const port::DeadLetter& letter) {
  if (link_) link_->intake().debts.set_aside(log, records, letter);
}

std::vector<commit::Participant*> Receiver::participants() {
  std::vector<commit::Participant*> out;
  for (const auto& input : inputs_)
    for (commit::Participant* participant : input->participants()) out.push_back(participant);
  return out;
}

void Receiver::interest_changed() {
  if (link_) link_->server().interest_changed();
}

}  // namespace ph::node
