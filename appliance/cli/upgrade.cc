// `posthouse upgrade`: the data level of a node or a cluster, and the check before a rollback.
#include <CLI/CLI.hpp>
#include <memory>

#include "base/printable.h"
#include "cli/cli.h"
#include "cli/helper.h"
#include "cli/node.h"
#include "cli/node_verb.h"
#include "cli/verbs.h"
#include "host/revisions/refusal.h"
#include "host/revisions/rollback_check.h"
#include "io/config_file.h"
#include "io/level_store.h"
#include "service/admin/list_text.h"
#include "service/upgrade/upgrade_api.h"

namespace ph::cli {
namespace {

constexpr Duration kUpgradeTimeout = 30s;  // above both rounds of finalizing

struct UpgradeOptions : NodeOptions {
  std::string version;
};

Result<std::string> levels_text(std::string_view document) {
  return admin::list_text(
      document,
      {{"node", "node"}, {"level", "data level"}, {"program_level", "highest level"}, {"obstacle", "obstacle"}}, "");
}

Result<std::string> finalized_text(std::string_view document) {
  PH_ASSIGN(const std::string table, admin::list_text(document, {{"node", "node"}, {"level", "data level"}}, ""));
  return table + "The upgrade is finalized. Older releases cannot open this data.\n";
}

int ask_for_levels(const NodeOptions& o, http::Request request, ToText to_text) {
  return print_answer(o, std::move(request), to_text, kUpgradeTimeout);
}

host::HelperAnswer check_rollback_of(const std::string& config, const std::string& version) {
  // A mistyped version or directory must not get the answer "possible".
  if (!host::is_release(version))
    return host::refusal(
        kInvalid, "VERSION: '" + printable(version) + "' is no release known to this program; write it like 0.2.0");
  const auto text = io::read_config_text(config);
  if (!text) return host::refusal(kInvalid, text.error().to_string());
  const settings::Outcome parsed = settings::parse(*text, io::host_name());
  if (!parsed.settings) return host::refusal(kInvalid, parsed.to_string(config));
  const std::string& data_dir = parsed.settings->node.data_dir;
  if (const auto store = io::PosixFiles().stat(io::store_directory(data_dir)); store && !*store)
    return host::refusal(kInvalid, config + ": node.data_dir: " + printable(data_dir) + " has no data of a node");
  return host::check_rollback(*text, version);
}

}  // namespace

void add_upgrade_actions(host::HelperActions& actions, const std::string& config) {
  actions.add("upgrade-check", 0, [config](host::HelperRequest& request, const host::Progress&) {
    return check_rollback_of(config, request.text("version"));
  });
}

void add_upgrade_verbs(CLI::App& app, int& code) {
  CLI::App* group = app.add_subcommand("upgrade", "data level: show it, finalize an upgrade, check a rollback");
  group->require_subcommand(1);
  const auto o = std::make_shared<UpgradeOptions>();

  CLI::App* status = group->add_subcommand("status", "the data level of each node, and its obstacle to finalizing");
  add_node_options(*status, *o);
  status->callback([o, &code] { code = ask_for_levels(*o, {.target = upgrade::kUpgradePath}, levels_text); });

  CLI::App* finalize = group->add_subcommand(
      "finalize", "raise the data level of the node or its cluster; ends the option of a rollback");
  add_node_options(*finalize, *o);
  finalize->footer(
      "Each member must run this release, be ready, and have passed its health gate. The command can be repeated.\n"
      "Exit: 0 finalized; 1 refused or incomplete; 2 invalid arguments or configuration.");
  finalize->callback([o, &code] { code = ask_for_levels(*o, {"POST", upgrade::kFinalizePath}, finalized_text); });

  CLI::App* check =
      group->add_subcommand("check-rollback", "check that an older release can use the data and settings of this node");
  check->add_option("VERSION", o->version, "the older release, such as 0.2.0")->required();
  check->add_option("-c,--config", o->config, "configuration file");
  check->add_flag("--json", o->json, "as JSON");
  check->footer(
      "The node may be running or stopped. A running node can store further data after the check.\n"
      "Exit: 0 possible; 1 not possible now; 2 invalid arguments or configuration.");
  check->callback([o, &code] {
    code = print(perform_for(o->config, add_upgrade_actions, "upgrade-check", {{"version", o->version}}, -1), o->json);
  });
}

}  // namespace ph::cli
