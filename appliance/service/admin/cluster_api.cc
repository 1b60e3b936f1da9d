#include "service/admin/cluster_api.h"

#include <algorithm>

#include "codec/json/read.h"
#include "service/admin/list_page.h"
#include "service/admin/merged_page.h"
#include "service/admin/node_documents.h"

namespace ph::admin {
namespace {

namespace json = boost::json;

enum class Merge : uint8_t {
  named,           // only the node in the path answers
  named_or_local,  // the same; if it is unreachable, this node answers
  page,            // merged_page.h
  rows,            // a list in memory: the rows of all nodes, each with the member `node`
  any,             // the response of one node that has the object
  sum,             // numbers are added, arrays are concatenated
  nodes,           // this node's list of nodes, in which each reachable node describes itself
};

struct ClusterRule {
  std::string_view method, path;
  Merge merge;
};

constexpr ClusterRule kClusterRules[] = {
    {"GET", "/api/v5/clients", Merge::page},
    {"GET", "/api/v5/clients/{clientid}", Merge::any},
    {"GET", "/api/v5/clients/{clientid}/subscriptions", Merge::sum},
    {"GET", "/api/v5/clients/{clientid}/inflight_messages", Merge::any},
    {"GET", "/api/v5/clients/{clientid}/mqueue_messages", Merge::any},
    {"DELETE", "/api/v5/clients/{clientid}", Merge::any},
    {"POST", "/api/v5/clients/{clientid}/disconnect", Merge::any},
    {"POST", "/api/v5/clients/{clientid}/subscribe", Merge::any},
    {"POST", "/api/v5/clients/{clientid}/subscribe/bulk", Merge::any},
    {"POST", "/api/v5/clients/{clientid}/unsubscribe", Merge::any},
    {"POST", "/api/v5/clients/{clientid}/unsubscribe/bulk", Merge::any},
    {"POST", "/api/v5/clients/kickout/bulk", Merge::any},
    {"POST", "/api/v5/clients/remove", Merge::sum},
    {"GET", "/api/v5/subscriptions", Merge::page},
    {"GET", "/api/v5/topics", Merge::page},
    {"GET", "/api/v5/topics/{topic}", Merge::any},
    {"GET", "/api/v5/alarms", Merge::rows},
    {"DELETE", "/api/v5/alarms", Merge::any},
    {"POST", "/api/v5/alarms/{code}/resolve", Merge::sum},
    {"GET", "/api/v5/stats", Merge::sum},
    {"GET", "/api/v5/metrics", Merge::sum},
    {"GET", "/api/v5/monitor_current", Merge::sum},
    {"GET", "/api/v5/monitor_current/nodes/{node}", Merge::named},
    {"GET", "/api/v5/nodes", Merge::nodes},
    {"GET", "/api/v5/nodes/{node}", Merge::named_or_local},
    {"GET", "/api/v5/nodes/{node}/stats", Merge::named},
    {"GET", "/api/v5/nodes/{node}/metrics", Merge::named},
    {"GET", "/api/v5/load_rebalance/global_status", Merge::sum},
    {"POST", "/api/v5/load_rebalance/{node}/start", Merge::named},
    {"POST", "/api/v5/load_rebalance/{node}/stop", Merge::named},
    {"POST", "/api/v5/load_rebalance/{node}/evacuation/start", Merge::named},
    {"POST", "/api/v5/load_rebalance/{node}/evacuation/stop", Merge::named},
};

std::optional<Merge> merge_of(const http::Route& route) {
  for (const ClusterRule& rule : kClusterRules)
    if (rule.method == route.method && rule.path == route.path) return rule.merge;
  return std::nullopt;
}

void add_document(json::value& sum, json::value& part) {
  if (sum.is_array())
    for (json::value& row : take_rows(part)) sum.get_array().push_back(std::move(row));
  if (!sum.is_object() || !part.is_object()) return;
  for (auto& member : sum.get_object()) {
    const std::string_view key = member.key();
    if (member.value().is_array()) add_document(member.value(), part.get_object()[key]);
    if (!member.value().is_number()) continue;
    const uint64_t a = number_field(sum.get_object(), key), b = number_field(part.get_object(), key);
    member.value() = key.starts_with("retained") ? std::max(a, b) : a + b;  // each node has all retained messages
  }
}

json::value merge_sum(NodeDocuments& all) {
  json::value out = std::move(all.found.front().value);
  if (out.is_object()) out.get_object().erase("node");
  for (size_t i = 1; i < all.found.size(); ++i) add_document(out, all.found[i].value);
  return out;
}

/// Prefers a connected client, because a client can have a session on each side of a partition.
json::value merge_any(NodeDocuments& all) {
  for (NodeDocuments::Document& each : all.found)
    if (member_or_null(each.value, "connected") == json::value(true)) return std::move(each.value);
  return std::move(all.found.front().value);
}

json::array merge_nodes(NodeDocuments& all) {
  json::array out = take_rows(all.found.front().value);
  for (size_t i = 1; i < all.found.size(); ++i) {
    const json::array rows = take_rows(all.found[i].value);
    for (json::value& row : out)
      if (!rows.empty() && text_field(row.get_object(), "node") == all.found[i].node) row = rows.front();
  }
  return out;
}

json::array merge_rows(NodeDocuments& all) {
  json::array out;
  for (NodeDocuments::Document& each : all.found)
    for (json::value& row : take_rows(each.value)) {
      row.get_object()["node"] = each.node;
      out.push_back(std::move(row));
    }
  return out;
}

void respond_by_rule(http::Exchange& exchange, Merge merge, NodeDocuments all) {
  if (all.refusal) return respond_partial(exchange, std::move(*all.refusal), all.unreachable);
  if (merge == Merge::any) return respond_merged(exchange, merge_any(all), all.unreachable);
  if (merge == Merge::sum) return respond_merged(exchange, merge_sum(all), all.unreachable);
  if (merge == Merge::nodes) return respond_merged(exchange, merge_nodes(all), all.unreachable);
  auto page = page_of_rows(exchange.query(), merge_rows(all));
  if (!page) return exchange.respond(400, error_json("BAD_REQUEST", page.error()));
  respond_merged(exchange, std::move(*page), all.unreachable);
}

void respond_side_by_side(http::Exchange& exchange, const std::vector<NodeResponse>& responses) {
  json::array data;
  std::vector<std::string> unreachable;
  for (const NodeResponse& each : responses) {
    if (!each.reached) {
      unreachable.push_back(each.node);
      continue;
    }
    boost::system::error_code failed;
    json::value body = json::parse(each.response.body, failed);
    if (failed) body = each.response.body;
    data.push_back(json::object{{"node", each.node}, {"status", each.response.status}, {"body", std::move(body)}});
  }
  respond_merged(exchange, json::object{{"data", std::move(data)}, {"meta", json::object()}}, unreachable);
}

/// A node that has left can no longer answer through its cluster, so this node's list of members decides.
void respond_to_leave(const ApiForwarder& forwarder, const http::ExchangePtr& exchange, NodeResponse unreachable) {
  forwarder.ask({forwarder.self()}, {"GET", "/api/v5/cluster/members"}, exchange->caller(),
                [exchange, failure = std::move(unreachable)](const std::vector<NodeResponse>& own) {
                  const NodeDocuments view(own);
                  const json::array* const members =
                      view.found.empty() ? nullptr : member_or_null(view.found.front().value, "members").if_array();
                  const auto stays = [&](const json::value& m) {
                    return member_or_null(m, "name") == json::value(failure.node) &&
                           member_or_null(m, "state") != "removing";
                  };
                  const bool left = members && !members->empty() && std::ranges::none_of(*members, stays);
                  exchange->respond(left ? http::Response{204} : failure.response);
                });
}

}  // namespace

ClusterApi::ClusterApi(http::Router& router, const ApiForwarder& forwarder) : forwarder_(forwarder) {
  router.set_dispatcher([this](const http::Route& route, const http::ExchangePtr& e) { dispatch(route, e); });
}

void ClusterApi::dispatch(const http::Route& route, const http::ExchangePtr& exchange) {
  const std::optional<Merge> merge = merge_of(route);
  if (merge == Merge::named || merge == Merge::named_or_local)
    return run_on(exchange->parameter("node"), route, exchange, merge == Merge::named_or_local);
  const std::string* const node = exchange->query().find("node");
  if (node && *node != "*") return run_on(*node, route, exchange);
  const std::vector<std::string> nodes = forwarder_.nodes();
  if (node && route.method != "GET") return exchange->respond(400, error_json("BAD_REQUEST", "node=* is only for GET"));
  if (node)
    return forwarder_.ask(nodes, request_without(*exchange, {"node"}), exchange->caller(),
                          [exchange](const std::vector<NodeResponse>& all) { respond_side_by_side(*exchange, all); });
  if (!merge || nodes.size() == 1) return route.handler(exchange);
  if (merge == Merge::page) return respond_merged_page(forwarder_, ends_[&route], exchange);
  forwarder_.ask(nodes, merge == Merge::rows ? request_without(*exchange, {"limit", "page"}) : exchange->request(),
                 exchange->caller(), [exchange, merge](const std::vector<NodeResponse>& all) {
                   respond_by_rule(*exchange, *merge, NodeDocuments(all));
                 });
}

void ClusterApi::run_on(const std::string& node, const http::Route& route, const http::ExchangePtr& exchange,
                        bool fall_back) const {
  if (node == forwarder_.self()) return route.handler(exchange);
  if (std::ranges::count(forwarder_.nodes(), node) == 0)
    return exchange->respond(404, error_json("NODE_NOT_FOUND", "no node has the name " + node));
  forwarder_.ask(
      {node}, request_without(*exchange, {"node"}), exchange->caller(),
      [this, &route, exchange, fall_back](std::vector<NodeResponse> one) {
        if (fall_back && !one.front().reached) return route.handler(exchange);
        if (route.path == "/api/v5/cluster/leave" && !one.front().reached)
          return respond_to_leave(forwarder_, exchange, std::move(one.front()));
        exchange->respond(std::move(one.front().response));
      },
      route.method == "GET" ? ApiForwarder::kTimeout : kChangeTimeout);
}

}  // namespace ph::admin
