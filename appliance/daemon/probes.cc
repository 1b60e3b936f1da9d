#include "daemon/probes.h"

#include <algorithm>

#include "base/stored_records.h"
#include "daemon/portal_check.h"

namespace ph {
namespace {

/// Returns the places at which the events of a route can be seen; nullopt if there is no such route.
std::optional<admin::TapPoints> tap_points(const node::EventPlane& events, const std::string& name) {
  const std::vector<settings::Route>& routes = events.settings().routes;
  const auto route = std::ranges::find(routes, name, &settings::Route::name);
  if (route == routes.end() || events.changing()) return std::nullopt;
  const auto index = static_cast<size_t>(route - routes.begin());
  admin::TapPoints out;
  out.log = events.queues().routes()[index].log.get();
  const bool files_only = route->to.size() == 1 && route->to[0].kind == settings::Target::Kind::files;
  if (!out.log && files_only) {
    out.files = events.files();
    out.has = [&events, index](const std::string& category) { return events.routes().of_category(category) == index; };
  } else if (agent::Agent* agent = events.agent()) {
    for (port::EventSource* source : agent->sources())
      if (source->route() == name) out.sources.push_back(source);
  }
  return out;
}

/// Returns a category of the route for its marked events.
std::string test_category(const settings::Route& route) {
  constexpr std::string_view kName = "self-test";
  if (!route.topics.empty()) return route.category;
  for (const std::string& mask : route.categories)
    if (mask.find('*') == mask.npos) return mask;
  if (route.categories.empty()) return std::string(kName);
  std::string out = route.categories.front();
  return out.replace(out.find('*'), 1, kName);
}

}  // namespace

// --- the self-test

SelfTests::SelfTests(port::Loop& loop, port::Network& network, const node::Assembly& assembly, Cause cause)
    : loop_(loop), network_(network), assembly_(assembly), cause_(std::move(cause)) {}
SelfTests::~SelfTests() = default;

void SelfTests::run(const http::ExchangePtr& exchange) {
  const auto timeout = admin::self_test_timeout(exchange->body());
  if (!timeout)
    return exchange->respond(http::error_response(400, "BAD_REQUEST", "timeout_seconds is a number from 1 to 60"));
  if (!running_.expired() || assembly_.events().changing())
    return exchange->respond(http::error_response(409, "BUSY", "another test or a change of the settings is active"));
  const auto run = std::make_shared<Run>(Run{exchange, *timeout, {}, 1, loop_.now()});
  running_ = run;
  for (const settings::Route& route : assembly_.events().settings().routes)
    for (const settings::Target& target : route.to)
      run->rows.push_back({.route = route.name, .target = target.name(), .category = test_category(route)});
  // A record that exists only within the batch: the disk has to write it, and nothing remains.
  port::WriteBatch entries;
  entries.put(stored::prefix("node_probe"), "1");
  entries.remove(stored::prefix("node_probe"));
  assembly_.storage().committer().request({}, std::move(entries), [this, run](const Result<>& outcome) {
    for (admin::SelfTestRow& row : run->rows) {
      if (outcome) row.stored = loop_.now() - run->began;
      row.cause = outcome ? local_fault(row.route) : outcome.error().to_string();
    }
    if (!assembly_.events().changing()) test_paths(run);
    end_path(run);
  });
}

void SelfTests::test_paths(const RunPtr& run) {
  for (admin::SelfTestRow& row : run->rows)
    if (row.cause.empty()) test_path(run, row);
  portal_checks_.clear();
  for (const settings::Upstream& upstream : assembly_.events().settings().upstreams) look_for_portal(run, upstream);
}

void SelfTests::look_for_portal(const RunPtr& run, const settings::Upstream& upstream) {
  const auto looks_well = [name = upstream.name](const admin::SelfTestRow& row) {
    return row.target == name && row.cause.empty();
  };
  if (std::ranges::none_of(run->rows, looks_well)) return;
  auto check = PortalCheck::start(loop_, network_, upstream, run->timeout, [run, looks_well](const std::string& sign) {
    for (admin::SelfTestRow& row : run->rows)
      if (looks_well(row)) row.cause = sign;
    end_path(run);
  });
  if (!check) return;
  ++run->missing;
  portal_checks_.push_back(std::move(check));
}

void SelfTests::test_path(const RunPtr& run, admin::SelfTestRow& row) {
  relay::SelfTestSource* const source = assembly_.events().self_test(row.route, row.target);
  if (!source) {  // the protocol of this upstream has no marked events: its connections have to work
    row.cause = cause_(row.target);
    return;
  }
  if (source->busy()) {
    row.cause = "the previous test has not ended";
    return;
  }
  ++run->missing;
  source->send(row.category, run->timeout, [this, run, &row](const relay::SelfTestSource::Outcome& outcome) {
    const Duration before = row.stored.value_or(Duration::zero());
    row.receiver = outcome.receiver;
    if (outcome.accepted) row.accepted = before + *outcome.accepted;
    if (outcome.arrived) row.arrived = before + *outcome.arrived;
    row.cause = fault_of(row, outcome, run->timeout);
    end_path(run);
  });
}

/// Returns why this node itself accepts no events for the route; empty if it does.
std::string SelfTests::local_fault(const std::string& route) const {
  const node::EventPlane& events = assembly_.events();
  if (events.changing()) return "the settings of the node are changing";
  if (!assembly_.storage().data_reserve().room()) return "the disk of this node is full";
  const std::vector<settings::Route>& routes = events.settings().routes;
  const auto found = std::ranges::find(routes, route, &settings::Route::name);
  if (found == routes.end()) return "the route was removed";
  const node::RouteQueue& queue = events.queues().routes()[static_cast<size_t>(found - routes.begin())];
  return queue.full() ? "the queue of the route is full, and intake is stopped" : "";
}

std::string SelfTests::fault_of(const admin::SelfTestRow& row, const relay::SelfTestSource::Outcome& outcome,
                                Duration timeout) const {
  if (!outcome.refused.empty()) return "refused by " + outcome.receiver + ": " + outcome.refused;
  if (outcome.arrived) return {};
  if (std::string cause = cause_(row.target); !cause.empty()) return cause;
  if (outcome.paused) return "all receivers pause this category";
  const std::string seconds = std::to_string(timeout / 1s) + " s";
  if (outcome.accepted)
    return outcome.receiver + " has the event, but it did not reach the end of the path within " + seconds +
           ": run the test on that node";
  return "no acknowledgement within " + seconds;
}

void SelfTests::end_path(const RunPtr& run) {
  if (--run->missing == 0) run->exchange->respond(200, admin::to_json(run->rows));
}

// --- all probes

Probes::Probes(port::Loop& loop, port::Network& network, const node::Assembly& assembly, LogLevel configured,
               SelfTests::Cause cause)
    : log_level_(loop, configured),
      traces_(loop,
              [&assembly]() -> port::PacketTracer* {
                node::BrokerPlane* const broker = assembly.broker();
                return broker ? &broker->broker().tracer() : nullptr;
              }),
      taps_(loop, [&assembly](const std::string& route) { return tap_points(assembly.events(), route); }),
      self_tests_(loop, network, assembly, std::move(cause)),
      watch_(assembly.events().watch([this](bool open) { taps_.paths_changed(open); })) {}

void Probes::add_routes(http::Router& router) {
  log_level_.add_routes(router);
  traces_.add_routes(router);
  taps_.add_routes(router);
  router.add({"POST", std::string(admin::kSelfTestPath), http::Role::administrator,
              [this](const http::ExchangePtr& e) { self_tests_.run(e); }, admin::self_test_help()});
}

}  // namespace ph
