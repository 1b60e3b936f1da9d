// `posthouse log show` and `posthouse system restart-node`: journalctl and systemctl for administrators without a
// shell.
#include <fmt/core.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <filesystem>
#include <memory>

#include "base/printable.h"
#include "cli/cli.h"
#include "cli/helper.h"
#include "cli/verbs.h"
#include "codec/json/read.h"
#include "core/settings/units.h"
#include "host/helper/command.h"
#include "host/helper/durable_file.h"
#include "host/system/node_units.h"
#include "io/api_client.h"
#include "io/config_file.h"
#include "io/level_store.h"

namespace ph::cli {
namespace {

constexpr uint64_t kLogLinesMax = 5000;
constexpr ErrorCode kNotRestarted{"system.not_restarted"};

host::HelperAnswer show_journal(const host::HelperRequest& request, const host::Progress&) {
  const uint64_t lines = std::min(number_field(request.arguments, "lines"), kLogLinesMax);
  std::vector<std::string> command = {
      "journalctl", "--quiet", "--no-pager", "--utc", "--output=short-iso", fmt::format("--lines={}", lines)};
  // On other machines, the logs of other programs are not for the administrators of the node.
  if (request.flag("all") && !io::is_appliance()) return {kInvalid, "--all is for the appliance; use journalctl", {}};
  if (!request.flag("all")) command.emplace_back(request.flag("kernel") ? "_TRANSPORT=kernel" : "--unit=posthouse*");
  if (const std::string since = request.text("since"); !since.empty()) {
    const auto age = settings::parse_duration(since);
    if (!age) return {kInvalid, "--since: " + age.error(), {}};
    command.push_back(fmt::format("--since=-{}s", *age / 1s));
  }
  const auto output = host::run_checked(command);
  if (!output) return {kFailed, output.error().to_string(), {}};
  std::string text;
  for (size_t at = 0, end = 0; (end = output->find('\n', at)) != std::string::npos; at = end + 1)
    text += printable(std::string_view(*output).substr(at, end - at)) + "\n";
  if (output->size() >= host::kCommandOutputMax) text += "Later lines are left out; use fewer --lines.\n";
  return {kDone, std::move(text), {}};
}

/// Renames the store of the stopped node. One earlier copy is kept.
Result<> set_store_aside() {
  const auto settings = load_settings(kServiceConfiguration);
  if (!settings) return fail(kNotRestarted, "the configuration is not valid");
  const std::string store = io::store_directory(settings->node.data_dir);
  for (const std::string& path : {store + ".journal", store}) {
    std::error_code failed;
    if (!std::filesystem::exists(path, failed)) continue;
    std::filesystem::remove_all(path + ".damaged", failed);
    std::filesystem::rename(path, path + ".damaged", failed);
    if (failed) return fail_errno(kNotRestarted, path, failed.value());
  }
  return host::sync_directory(settings->node.data_dir);
}

Result<> restart_service(const host::HelperRequest& request) {
  if (request.flag("resume") && std::filesystem::exists(host::kMoved)) return host::cancel_move();
  if (const std::string notice = host::moved_notice(); !notice.empty()) return fail(kNotRestarted, notice);
  if (!request.flag("new_store")) return host::start_node();
  if (!io::is_appliance())
    return fail(kNotRestarted, "--new-store is for the appliance; move the directories yourself");
  PH_TRY(host::stop_node());
  Result<> moved = set_store_aside();
  PH_TRY(host::start_node());
  return moved;
}

/// systemd counts a node that waits for its disk as started. Such a node has no id yet.
bool node_waits_to_start() {
  const auto settings = load_settings(kServiceConfiguration);
  if (!settings) return false;
  const auto status = io::ask_api(settings->api.socket, {.target = "/api/v5/status"});
  if (!status) return false;
  const boost::json::value document = parse_json(status->body);
  return document.is_object() && text_field(document.get_object(), "node_id").empty();
}

}  // namespace

void add_maintenance_actions(host::HelperActions& actions) {
  actions.add("show-log", 0, show_journal);
  actions.add("restart-node", 0, [](const host::HelperRequest& request, const host::Progress&) -> host::HelperAnswer {
    if (const auto done = restart_service(request); !done) return {kFailed, done.error().to_string(), {}};
    if (node_waits_to_start()) return {kFailed, "the node cannot use its data; `posthouse status` has the remedy", {}};
    return {kDone, "The node is ready.", {}};
  });
}

void add_maintenance_verbs(CLI::App& app, int& code) {
  struct Options {
    uint64_t lines = 200;
    std::string since;
    bool kernel = false, all = false, resume = false, new_store = false, yes = false;
  };
  const auto o = std::make_shared<Options>();
  CLI::App* show =
      app.get_subcommand("log")->add_subcommand("show", "print the end of the log, also of a stopped node");
  show->add_option("-n,--lines", o->lines, "number of lines")
      ->check(CLI::Range(uint64_t{1}, kLogLinesMax))
      ->capture_default_str();
  show->add_option("--since", o->since, "maximum age, such as 2h");
  CLI::Option* kernel = show->add_flag("--kernel", o->kernel, "the kernel's log, which has the errors of disks");
  show->add_flag("--all", o->all, "the log of the whole appliance, with network and SSH")->excludes(kernel);
  show->callback([o, &code] {
    code = perform("show-log", {{"lines", o->lines}, {"since", o->since}, {"kernel", o->kernel}, {"all", o->all}}, -1,
                   false);
  });

  CLI::App* restart =
      app.get_subcommand("system")->add_subcommand("restart-node", "restart the node, but not the machine");
  CLI::Option* resume = restart->add_flag("--resume", o->resume,
                                          "use this medium again after `image install`; never start the copy then");
  restart->add_flag("--new-store", o->new_store, "set a damaged store aside, with its users, rules and sessions")
      ->excludes(resume);
  restart->add_flag("--yes", o->yes, "do not ask");
  restart->callback([o, &code] {
    const std::string effect = "The node loses its stored users, rules and sessions, and events can arrive twice.";
    code = o->new_store && !o->yes && !confirmed(effect, "discard")
               ? report_error(kFailed, {"system.not_confirmed", effect + " --yes accepts that"})
               : perform("restart-node", {{"resume", o->resume}, {"new_store", o->new_store}}, -1, false);
  });
}

}  // namespace ph::cli
