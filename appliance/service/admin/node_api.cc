#include "service/admin/node_api.h"

#include <fmt/format.h>

#include <algorithm>
#include <boost/json.hpp>

#include "service/admin/audit.h"
#include "service/admin/columns.h"
#include "service/admin/error_json.h"
#include "service/admin/list_page.h"
#include "service/admin/status_json.h"

namespace ph::admin {
namespace {

namespace json = boost::json;
using http::ExchangePtr;
using http::Property;
using session::Counters;

/// A number of the broker under EMQX's name.
struct NamedCounter {
  std::string_view name;
  Counter Counters::* member;
  std::string_view help;
};

/// /stats has each of these with ".count" and ".max".
constexpr NamedCounter kStats[] = {
    {"connections", &Counters::connections, "Open connections."},
    {"live_connections", &Counters::clients, "Connected clients."},
    {"sessions", &Counters::sessions, "Sessions, online and offline."},
    {"subscriptions", &Counters::subscriptions, "Subscriptions."},
    {"retained", &Counters::retained, "Retained messages."},
    {"delayed", &Counters::delayed, "Messages for later."},
};

constexpr NamedCounter kMetrics[] = {
    {"bytes.received", &Counters::bytes_in, "Bytes of received packets."},
    {"bytes.sent", &Counters::bytes_out, "Bytes of sent packets."},
    {"packets.received", &Counters::packets_in, "Received packets."},
    {"packets.sent", &Counters::packets_out, "Sent packets."},
    {"messages.received", &Counters::messages_in, "Received PUBLISH packets."},
    {"messages.sent", &Counters::messages_out, "Sent PUBLISH packets."},
    {"delivery.dropped.queue_full", &Counters::dropped_queue_full, "Messages that did not fit into a queue."},
    {"delivery.dropped.expired", &Counters::dropped_expired, "Expired messages."},
    {"delivery.dropped.too_large", &Counters::dropped_too_large, "Messages above the maximum of their receiver."},
    {"client.connect", &Counters::connections_in, "Accepted connections."},
    {"client.auth.failure", &Counters::logins_failed, "Failed logins."},
    {"session.takenover", &Counters::takeovers, "Connections that replaced another one of their client id."},
    {"packets.publish.auth_error", &Counters::publish_denied, "Denied PUBLISH packets."},
    {"packets.subscribe.auth_error", &Counters::subscribe_denied, "Denied filters."},
};
constexpr std::string_view kDropped = "messages.dropped";

constexpr NamedCounter kMonitored[] = {
    {"connections", &Counters::sessions, "Sessions, online and offline."},
    {"live_connections", &Counters::clients, "Connected clients."},
    {"subscriptions", &Counters::subscriptions, "Subscriptions."},
    {"retained_msg_count", &Counters::retained, "Retained messages."},
};
constexpr const char* kRates[] = {"received_msg_rate", "sent_msg_rate", "dropped_msg_rate"};
constexpr uint64_t kRateSeconds = 10;

uint64_t messages_dropped(const Counters& counters) {
  uint64_t out = 0;
  for (const auto& metric : Counters::kMetrics)
    if (metric.family == session::kMessagesDropped) out += counters.*metric.member;
  return out;
}

std::vector<Property> stats_members() {
  std::vector<Property> out;
  for (const NamedCounter& stat : kStats) {
    out.push_back({std::string(stat.name) + ".count", "integer", std::string(stat.help)});
    out.push_back({std::string(stat.name) + ".max", "integer", "Maximum since the start."});
  }
  return out;
}

std::vector<Property> metrics_members() {
  std::vector<Property> out{{std::string(kDropped), "integer", "Messages that a client did not get."}};
  for (const NamedCounter& metric : kMetrics)
    out.push_back({std::string(metric.name), "integer", std::string(metric.help)});
  return out;
}

constexpr Column<ListenerRow> kListenerColumns[] = {
    {"id", "string", "Type and name.", [](const ListenerRow& r) { return json::value(r.type + ":" + r.name); }},
    {"type", "string", "\"tcp\", \"ssl\", \"ws\" or \"wss\".",
     [](const ListenerRow& r) { return json::value(r.type); }},
    {"name", "string", "Name.", [](const ListenerRow& r) { return json::value(r.name); }},
    {"bind", "string", "Address.", [](const ListenerRow& r) { return json::value(r.bind); }},
    {"enable", "boolean", "Always true: the configuration has no disabled listeners.",
     [](const ListenerRow&) { return json::value(true); }},
    {"status", "object", "running, current_connections and max_connections.",
     [](const ListenerRow& r) {
       return json::value{
           {"running", true}, {"current_connections", r.connections}, {"max_connections", r.connections_max}};
     }},
};

/// "512.00M", as EMQX writes sizes.
std::string size_text(uint64_t bytes) {
  constexpr std::string_view kUnits = "KMGT";
  auto value = static_cast<double>(bytes) / 1024;
  size_t unit = 0;
  for (; value >= 1024 && unit + 1 < kUnits.size(); ++unit) value /= 1024;
  return fmt::format("{:.2f}{}", value, kUnits[unit]);
}

/// Returns the members of /nodes that this node has for another one.
std::string peer_json(const ClusterView& view, const PeerView& from) {
  json::object out{
      {"node", from.name}, {"node_status", from.up() ? "running" : "stopped"}, {"role", view.role_of(from.name)}};
  if (from.up())
    out.insert({{"version", from.version},
                {"edition", "posthouse"},
                {"connections", from.rows.sessions},
                {"live_connections", from.rows.connections}});
  else
    out["cause"] = from.cause;
  return json_text(out);
}

/// A part of the status document, whose members depend on the configuration.
std::vector<Property> open_members(std::vector<Property> known = {}) {
  known.push_back({"*", "", "Numbers and states."});
  return known;
}

}  // namespace

void NodeApi::sample() {
  const Counters now = parts_.broker();
  for (const NamedCounter& stat : kStats)
    highest_.*stat.member = std::max((highest_.*stat.member).get(), (now.*stat.member).get());
  const uint64_t second = parts_.uptime_seconds();
  if (!traffic_.empty() && traffic_.back().second == second) return;
  traffic_.push_back({second, {now.messages_in.get(), now.messages_out.get(), messages_dropped(now)}});
  if (traffic_.size() > kRateSeconds + 1) traffic_.pop_front();
}

void NodeApi::add_routes(http::Router& router) {
  add_node_routes(router);
  add_numbers(router, "stats", stats_members(), [this](const ExchangePtr&) { return stats_json(); });
  add_numbers(router, "metrics", metrics_members(), [this](const ExchangePtr&) { return metrics_json(); });
  add_monitor_routes(router);
  add_listener_routes(router);
  add_status_routes(router);
}

// --- the node

void NodeApi::add_of_node(http::Router& router, const std::string& path, http::RouteHelp help, Maker make) {
  router.get(
      "/api/v5/nodes/{node}" + path,
      [this, make = std::move(make)](const ExchangePtr& e) {
        if (e->parameter("node") != parts_.node)
          return e->respond(404, error_json("NOT_FOUND", "only the node with this name has these numbers"));
        e->respond(200, make(e));
      },
      std::move(help));
}

void NodeApi::add_node_routes(http::Router& router) {
  const std::vector<Property> members = {
      {"node", "string", "Name of the node."},
      {"node_status", "string", "\"running\", or \"stopped\" if this node does not reach it."},
      {"cause", "string", "Reason why another node is not reached."},
      {"role", "string", "core or replicant."},
      {"version", "string", ""},
      {"edition", "string", ""},
      {"uptime", "integer", "Milliseconds."},
      {"connections", "integer", "Sessions, online and offline."},
      {"live_connections", "integer", "Connected clients."},
      {"memory_total", "string", "Memory of the machine."},
      {"memory_used", "string", "Memory of the process."},
      {"load1", "number", "Load of the machine."},
      {"load5", "number", ""},
      {"load15", "number", ""},
      {"max_fds", "integer", "Maximum number of open files and sockets."}};
  router.get("/api/v5/nodes",
             [this](const ExchangePtr& e) {
               std::string rows = node_json();
               for (const ClusterView view = cluster(); const PeerView& p : view.peers)
                 rows += "," + peer_json(view, p);
               e->respond(200, "[" + rows + "]");
             },
             {.summary = "Lists this node, then the others.", .response = members, .shape = http::Shape::array});
  router.get("/api/v5/nodes/{node}",
             [this](const ExchangePtr& e) {
               if (e->parameter("node") == parts_.node) return e->respond(200, node_json());
               for (const ClusterView view = cluster(); const PeerView& p : view.peers)
                 if (e->parameter("node") == p.name) return e->respond(200, peer_json(view, p));
               e->respond(404, error_json("NOT_FOUND", "no node has this name"));
             },
             {.summary = "Returns one node.", .response = members});
  router.get("/api/v5/cluster",
             [this](const ExchangePtr& e) {
               const ClusterView view = cluster();
               json::array running, stopped;
               running.emplace_back(parts_.node);
               for (const PeerView& p : view.peers) (p.up() ? running : stopped).emplace_back(p.name);
               json::object out{{"name", view.name}, {"nodes", running}, {"self", parts_.node}};
               if (!view.peers.empty()) out["stopped_nodes"] = stopped;
               e->respond(200, json_text(out));
             },
             {.summary = "Returns the names of the cluster and its nodes.",
              .response = {{"name", "string", "Name of the cluster; without a cluster, of the site."},
                           {"nodes", "array", "Names of the nodes that are up."},
                           {"stopped_nodes", "array", "Names of the other nodes of a cluster."},
                           {"self", "string", "Name of this node."}}});
}

std::string NodeApi::node_json() const {
  const MachineFacts machine = parts_.machine();
  const Counters broker = parts_.broker();
  return json_text(json::object{{"node", parts_.node},
                                {"node_status", "running"},
                                {"role", cluster().role_of(parts_.node)},
                                {"version", parts_.version},
                                {"edition", "posthouse"},
                                {"uptime", parts_.uptime_seconds() * 1000},
                                {"connections", broker.sessions.get()},
                                {"live_connections", broker.clients.get()},
                                {"memory_total", size_text(machine.memory_total)},
                                {"memory_used", size_text(machine.memory_used)},
                                {"load1", machine.load[0]},
                                {"load5", machine.load[1]},
                                {"load15", machine.load[2]},
                                {"max_fds", machine.descriptors_max}});
}

// --- numbers

void NodeApi::add_numbers(http::Router& router, const std::string& name, std::vector<Property> members, Maker make) {
  members.push_back({"node", "string", "Name of the node."});
  add_of_node(router, "/" + name, {.summary = "Returns the " + name + " of one node.", .response = members}, make);
  router.get("/api/v5/" + name,
             [make](const ExchangePtr& e) {
               const std::string* const aggregate = e->query().find("aggregate");
               const bool alone = aggregate && *aggregate == "true";
               e->respond(200, alone ? make(e) : "[" + make(e) + "]");
             },
             {.summary = "Returns the " + name + " of each node in an array.",
              .query = {{"aggregate", "boolean", "true: returns one object with the sums."}},
              .response = members,
              .shape = http::Shape::array});
}

std::string NodeApi::stats_json() {
  sample();
  const Counters now = parts_.broker();
  json::object out{{"node", parts_.node}};
  for (const NamedCounter& stat : kStats) {
    out[std::string(stat.name) + ".count"] = (now.*stat.member).get();
    out[std::string(stat.name) + ".max"] = (highest_.*stat.member).get();
  }
  return json_text(out);
}

std::string NodeApi::metrics_json() const {
  const Counters now = parts_.broker();
  json::object out{{"node", parts_.node}};
  out[kDropped] = messages_dropped(now);
  for (const NamedCounter& metric : kMetrics) out[metric.name] = (now.*metric.member).get();
  return json_text(out);
}

void NodeApi::add_monitor_routes(http::Router& router) {
  std::vector<Property> members;
  for (const NamedCounter& each : kMonitored)
    members.push_back({std::string(each.name), "integer", std::string(each.help)});
  for (const char* rate : kRates) members.push_back({rate, "integer", "Messages per second, the mean of 10 s."});
  const auto respond = [this](const ExchangePtr& e) {
    sample();
    const Counters now = parts_.broker();
    json::object out;
    for (const NamedCounter& each : kMonitored) out[each.name] = (now.*each.member).get();
    const Traffic &first = traffic_.front(), &last = traffic_.back();
    for (size_t i = 0; i < std::size(kRates); ++i)
      out[kRates[i]] = (last.messages[i] - std::min(first.messages[i], last.messages[i])) /
                       std::max<uint64_t>(last.second - first.second, 1);
    e->respond(200, json_text(out));
  };
  router.get("/api/v5/monitor_current", respond,
             {.summary = "Returns clients and message rates of the cluster.", .response = members});
  router.get("/api/v5/monitor_current/nodes/{node}",
             [this, respond](const ExchangePtr& e) {
               if (e->parameter("node") == parts_.node) return respond(e);
               e->respond(404, error_json("NOT_FOUND", "no node has this name"));
             },
             {.summary = "Returns clients and message rates of one node.", .response = members});
}

// --- listeners

void NodeApi::add_listener_routes(http::Router& router) {
  router.get(
      "/api/v5/listeners",
      [this](const ExchangePtr& e) {
        json::array out;
        for (const ListenerRow& row : parts_.listeners()) out.push_back(row_json(kListenerColumns, row));
        e->respond(200, json_text(out));
      },
      {.summary = "Lists the MQTT listeners.", .response = fields_of(kListenerColumns), .shape = http::Shape::array});
  router.get("/api/v5/listeners/{id}",
             [this](const ExchangePtr& e) {
               for (const ListenerRow& row : parts_.listeners())
                 if (e->parameter("id") == row.type + ":" + row.name)
                   return e->respond(200, json_text(row_json(kListenerColumns, row)));
               e->respond(404, error_json("BAD_LISTENER_ID", "no listener has this id"));
             },
             {.summary = "Returns one listener.", .response = fields_of(kListenerColumns)});
}

// --- the status document and its parts

void NodeApi::add_status_routes(http::Router& router) {
  router.get(std::string(kStatusPath), [this](const ExchangePtr& e) { e->respond(200, to_json(parts_.status())); },
             {.summary = "Returns the state of the node: routes, queues, upstreams, alarms.",
              .response = open_members({{"node", "string", "Name of the node."}})});
  std::vector<Property> route{
      {"route", "string", "Name of the route."},
      {"target", "string", "Name of the target."},
      {"retried", "integer", "Events of dead letters that were sent again; `in` counts them twice."},
      {"replayed", "integer", "Events of chunks that were sent again; part of `in`."},
      {"oldest_unacked_seconds", "number", "Age of the oldest event that is not delivered."},
      {"drain_seconds", "number?", "Time until nothing waits; null: unknown, or never."}};
  for (const auto& metric : port::TargetCounters::kMetrics)
    route.push_back({std::string(metric.key), "integer", std::string(metric.family.help)});
  const auto add_list = [&](const std::string& name, std::string summary, std::vector<Property> members) {
    router.get("/api/v5/" + name,
               [this, name](const ExchangePtr& e) {
                 respond_rows(e, std::move(status_object(parts_.status())[name].as_array()));
               },
               {.summary = std::move(summary),
                .query = rows_query(),
                .response = std::move(members),
                .shape = http::Shape::page});
  };
  add_list("routes", "Lists the counters of each route and target.", open_members(std::move(route)));
  add_list("upstreams", "Lists the upstreams with their receivers.", open_members({{"name", "string", ""}}));
  add_list("spool", "Lists the disk queues.", open_members({{"route", "string", "Name of the route."}}));
  router.get(
      "/api/v5/receiver",
      [this](const ExchangePtr& e) {
        const json::object status = status_object(parts_.status());
        const json::value* const receiver = status.if_contains("receiver");
        e->respond(200, receiver ? json_text(*receiver) : "{}");
      },
      {.summary = "Returns the counters of the receiver; nothing, if the node has none.", .response = open_members()});
  router.get("/api/v5/audit",
             [this](const ExchangePtr& e) {
               const auto result = audit(to_json(parts_.status()));
               if (!result) return e->respond(500, error_json("INTERNAL_ERROR", result.error().to_string()));
               e->respond(200, to_json(*result));
             },
             {.summary = "Checks that each event is counted once.",
              .response = {{"sound", "boolean", "Whether all sums are equal."},
                           {"data", "array", "Sums of each route and target."},
                           {"losses", "array", "Data that the cluster has given up with removed nodes."},
                           {"consumers", "array", "Named consumers, as /consumers lists them."},
                           {"inputs", "array", "Lines of each input since the start."},
                           {"complete", "boolean", "Whether the sums are equal and no finding is unresolved."},
                           {"findings", "array", "Data that is lost, or outside the sums."},
                           {"gap_events", "integer", "Events that senders have reported as dropped or lost."}}});
}

}  // namespace ph::admin
