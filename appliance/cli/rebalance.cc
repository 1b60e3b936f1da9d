// `posthouse rebalance`: evacuation of a node, and rebalance of a cluster.
#include <fmt/core.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <boost/json.hpp>
#include <memory>

#include "cli/cli.h"
#include "cli/node.h"
#include "cli/node_verb.h"
#include "cli/verbs.h"
#include "codec/http/url.h"
#include "codec/json/read.h"
#include "service/admin/cluster_api.h"
#include "service/admin/json_text.h"
#include "service/admin/rebalance_api.h"

namespace ph::cli {
namespace {

struct RebalanceOptions : NodeOptions {
  bool evacuation = false;
  boost::json::object body;  // the node checks it
};

std::optional<boost::json::object> ask_object(const NodeOptions& o, std::string target, int& code) {
  const auto answer = ask_node(o, {.target = std::move(target)}, code);
  if (!answer) return std::nullopt;
  return parse_object_or_empty(*answer);
}

int change_balance(const RebalanceOptions& o, const std::string& node, bool evacuation, bool start) {
  const std::string path = fmt::format("{}/{}/{}{}", admin::kRebalancePath, http::percent_encode(node),
                                       evacuation ? "evacuation/" : "", start ? "start" : "stop");
  int code = kDone;
  const auto answer = ask_node(o, {"POST", path, admin::json_text(o.body)}, code, admin::ClusterApi::kChangeTimeout);
  if (!answer) return code;
  return print_done(
      o, *answer,
      fmt::format("{} the {}", start ? "started" : "stopped", evacuation ? "evacuation of " + node : "rebalance"));
}

int start_balance(const RebalanceOptions& o) {
  int code = kDone;
  const auto names = ask_object(o, "/api/v5/cluster", code);
  return names ? change_balance(o, text_field(*names, "self"), o.evacuation, true) : code;
}

int stop_balance(const RebalanceOptions& o) {
  int code = kDone;
  const auto status = ask_object(o, std::string(admin::kRebalancePath) + "/status", code);
  if (!status) return code;
  const std::string coordinator = text_field(*status, "coordinator_node");
  if (coordinator.empty())
    return report_failure(o, {"cli.not_started", "the node takes part in no evacuation or rebalance; see --node"});
  return change_balance(o, coordinator, text_field(*status, "process") == "evacuation", false);
}

int show_balance(const RebalanceOptions& o) {
  int code = kDone;
  const bool all = o.on_node.empty();
  const auto status =
      ask_node(o, {.target = std::string(admin::kRebalancePath) + (all ? "/global_status" : "/status")}, code);
  if (!status) return code;
  return all ? print_document(o, *status, admin::rebalance_text) : print_fields(o, *status);
}

/// Adds the option for a member of the request's body.
template <class Value>
CLI::Option* add_body_option(CLI::App& verb, RebalanceOptions& o, const std::string& member, const char* help) {
  std::string flag = "--" + member;
  std::ranges::replace(flag, '_', '-');
  return verb.add_option_function<Value>(
      flag, [&o, member](const Value& value) { o.body[member] = boost::json::value_from(value); }, help);
}

void add_start_options(CLI::App& verb, RebalanceOptions& o) {
  using Names = std::vector<std::string>;
  verb.add_flag("--evacuation", o.evacuation, "move everything away from the node, and keep it closed until `stop`");
  add_body_option<std::string>(verb, o, "wait_health_check", "time for load balancers to notice the 503; default: 60s");
  add_body_option<uint64_t>(verb, o, "conn_evict_rate", "connections that a node closes each second; default: 500");
  add_body_option<std::string>(verb, o, "wait_takeover", "time for clients to reconnect; default: 60s");
  add_body_option<uint64_t>(verb, o, "sess_evict_rate", "offline sessions that a node moves each second; default: 500");
  add_body_option<std::string>(verb, o, "redirect_to", "servers for MQTT 5 clients: \"HOST:PORT HOST:PORT\"");
  add_body_option<Names>(verb, o, "migrate_to", "evacuation: nodes that get the sessions; default: all")
      ->delimiter(' ');
  add_body_option<Names>(verb, o, "nodes", "rebalance: nodes that take part; default: all")->delimiter(' ');
  add_body_option<uint64_t>(verb, o, "abs_conn_threshold", "tolerated difference of connections; default: 1000");
  add_body_option<double>(verb, o, "rel_conn_threshold", "tolerated ratio of connections; default: 1.1");
  add_body_option<uint64_t>(verb, o, "abs_sess_threshold", "tolerated difference of offline sessions; default: 1000");
  add_body_option<double>(verb, o, "rel_sess_threshold", "tolerated ratio of offline sessions; default: 1.1");
}

}  // namespace

void add_rebalance_verbs(CLI::App& app, int& code) {
  CLI::App* group = app.add_subcommand("rebalance", "move clients and sessions between the nodes of a cluster");
  group->require_subcommand(1);
  const auto o = std::make_shared<RebalanceOptions>();
  const auto add = [&](const char* name, const char* help, int (*act)(const RebalanceOptions&)) {
    CLI::App* verb = add_node_verb(*group, o, code, name, help, act);
    add_node_choice(*verb, *o);
    return verb;
  };
  add_start_options(*add("start", "start a rebalance, or the evacuation of a node", start_balance), *o);
  add("stop", "end the evacuation or rebalance in which the node takes part", stop_balance);
  add("status", "show the evacuations and rebalances of the cluster", show_balance);
}

}  // namespace ph::cli
