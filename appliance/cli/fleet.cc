// The verbs of the command line about the gateways of a receiver: list, show, forget. They ask the running node.
#include <CLI/CLI.hpp>
#include <memory>

#include "cli/node_verb.h"
#include "cli/verbs.h"
#include "codec/http/url.h"
#include "service/fleet/api.h"
#include "service/fleet/text.h"

namespace ph::cli {
namespace {

struct FleetOptions : NodeOptions {
  std::string name, state, trouble, site, via, version;
  size_t limit = 100'000;
};

std::string gateway_path(const std::string& name) {
  return std::string(fleet::kGatewaysPath) + "/" + http::percent_encode(name);
}

int list_gateways(const FleetOptions& o) {
  const Parameters filters = {{"search", o.name}, {"state", o.state}, {"trouble", o.trouble},
                              {"site", o.site},   {"via", o.via},     {"version", o.version}};
  const bool filtered = std::ranges::any_of(filters, [](const auto& filter) { return !filter.second.empty(); });
  return print_list(o, list_target(fleet::kGatewaysPath, filters, o.limit), o.limit,
                    filtered ? fleet::selection_text : fleet::fleet_text);
}

int show_gateway(const FleetOptions& o) {
  return print_answer(o, {.target = gateway_path(o.name)}, fleet::gateway_text);
}

int forget_gateways(const FleetOptions& o) {
  return print_answer(o, {.method = "DELETE", .target = gateway_path(o.name)}, fleet::forgotten_text);
}

}  // namespace

void add_fleet_verbs(CLI::App& app, int& code) {
  CLI::App* fleet = app.add_subcommand("fleet", "list, enrol, configure and update gateways");
  fleet->require_subcommand(1);
  const auto o = std::make_shared<FleetOptions>();
  CLI::App* list = add_node_verb(*fleet, o, code, "list", "show the gateways, those with trouble first", list_gateways);
  list->add_option("SEARCH", o->name, "a part of name or site, or a pattern for names such as 'shop-*'");
  list->add_option("--state", o->state, "only gateways in this state")
      ->check(CLI::IsMember({"online", "away", "silent"}));
  list->add_option("--trouble", o->trouble,
                   "only gateways with an alarm, a lag, a certificate that ends, a lasting difference or a revoked key")
      ->check(CLI::IsMember({"alarm", "behind", "certificate", "differs", "revoked"}));
  list->add_option("--site", o->site, "only gateways of this site");
  list->add_option("--via", o->via, "only gateways behind this relay; - for none");
  list->add_option("--version", o->version, "only gateways with this version; - for an unknown one");
  list->add_option("--limit", o->limit, "read only the first gateways by name")->check(CLI::Range(1, 100'000'000));
  add_name_argument(add_node_verb(*fleet, o, code, "show",
                                  "show the last report of a gateway, its plan and its differences", show_gateway),
                    "NAME", o->name, "name of the gateway");
  add_name_argument(
      add_node_verb(*fleet, o, code, "forget",
                    "remove gateways from the list and end their alarms, until their next contact", forget_gateways),
      "NAME", o->name, "name of the gateway, or a pattern such as 'shop-1*'");
  add_enrolment_verbs(*fleet, code);
  add_device_verbs(*fleet, code);
  add_rollout_verbs(*fleet, code);
  add_action_verbs(*fleet, code);
}

}  // namespace ph::cli
