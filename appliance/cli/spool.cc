// The verbs about stored events: spool (list, check, repair) and audit.
#include <fmt/core.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <memory>

#include "cli/cli.h"
#include "cli/helper.h"
#include "cli/node.h"
#include "cli/path_audit.h"
#include "cli/ssh.h"
#include "cli/verbs.h"
#include "codec/json/read.h"
#include "host/helper/command.h"
#include "host/revisions/revert_timer.h"
#include "host/system/node_units.h"
#include "io/posix_files.h"
#include "io/random_seed.h"
#include "io/stopped_store.h"
#include "service/admin/audit.h"
#include "service/admin/audit_findings.h"
#include "service/admin/spool_text.h"
#include "store/spool/spool_check.h"
#include "store/spool/spool_rescue.h"

namespace ph::cli {
namespace {

constexpr ErrorCode kNoRoute{"cli.no_route"};
constexpr Duration kSpoolVerbMax = std::chrono::hours(6);

struct SpoolOptions : NodeOptions {
  std::string route;
  bool give_up_unreadable = false, stop_node = false;
};

/// Returns the directories of the logs that the verb applies to: the route's own log, and its retry logs.
Result<std::vector<std::string>> folders(port::Files& files, const std::string& directory, const std::string& route) {
  std::vector<std::string> out;
  auto entries = files.list(directory);
  if (!entries && entries.error().code == port::file_errors::not_found) return out;
  if (!entries) return std::unexpected(entries.error());
  for (const auto& e : *entries)
    if (e.kind == port::FileKind::directory && (route.empty() || e.name == route || e.name.starts_with(route + "~")))
      out.push_back(e.name);
  std::sort(out.begin(), out.end());
  return out;
}

int spool(const std::string& verb, const SpoolOptions& o) {
  auto settings = load_settings(o.config);
  if (!settings) return kInvalid;
  const auto named = [&](const std::string& name) {
    return std::any_of(settings->routes.begin(), settings->routes.end(),
                       [&](const auto& r) { return name == r.name || name.starts_with(r.name + "~"); });
  };
  io::PosixFiles files;
  const std::string directory = settings->node.data_dir + "/spool";
  files.keep_private(directory);
  auto store = io::open_stopped_store(settings->node.data_dir);
  if (!store) return report_error(kFailed, store.error());
  auto found = folders(files, directory, o.route);
  if (!found) return report_error(kFailed, found.error());
  if (!o.route.empty() && found->empty() && !named(o.route))
    return report_error(kInvalid, {kNoRoute, "'" + o.route + "' is no configured route, and no queue has this name"});
  std::vector<admin::SpoolFinding> findings;
  int code = kDone;
  for (const std::string& name : *found) {
    const spool::SpoolPlace place{files, store->get(), name, directory + "/" + name};
    admin::SpoolFinding finding{.name = name, .configured = named(name), .checked = verb != "list"};
    if (verb == "repair") {
      auto repaired = spool::repair_spool(place, o.give_up_unreadable);
      if (!repaired) return report_error(kFailed, repaired.error());
      Random random(io::random_seed());
      auto rescued = spool::rescue_damaged(place, random);
      if (!rescued) return report_error(kFailed, rescued.error());
      finding.rescued = rescued->records;
      finding.report = std::move(repaired->before);
      finding.repaired = repaired->places;
      finding.quarantined_bytes = repaired->quarantined_bytes;
    } else {
      auto report = verb == "check" ? spool::check_spool(place) : spool::list_spool(place);
      if (!report) return report_error(kFailed, report.error());
      if (report->damaged_places() > 0) code = kFailed;
      finding.report = std::move(*report);
    }
    findings.push_back(std::move(finding));
  }
  if (o.json)
    print_json(admin::spool_json(findings));
  else
    print_text(admin::spool_text(findings));
  return code;
}

/// Runs the verb in a child process, because opening the store gives up root.
host::HelperAnswer spool_of_service(const host::HelperRequest& request, const host::Progress& progress) {
  const std::string verb = request.text("verb");
  if (verb != "list" && verb != "check" && verb != "repair") return {kInvalid, "list, check or repair", {}};
  std::vector<std::string> command = {host::own_program(), "spool", verb, "--config", kServiceConfiguration};
  if (const std::string route = request.text("route"); !route.empty()) command.push_back("--route=" + route);
  if (request.flag("json")) command.emplace_back("--json");
  if (request.flag("give_up_unreadable")) command.emplace_back("--give-up-unreadable");
  progress("stopping the node");
  if (const auto stopped = host::stop_node(); !stopped) return {kFailed, stopped.error().to_string(), {}};
  const auto done = host::run_command(command, {.timeout = kSpoolVerbMax});
  host::HelperAnswer answer = done ? host::HelperAnswer{done->exit, done->errors, {{"output", done->output}}}
                                   : host::HelperAnswer{kFailed, done.error().to_string() + "\n", {}};
  if (const auto started = host::start_node(); !started) {
    answer.exit = kFailed;
    answer.text += "the node has not started again: " + started.error().to_string();
  }
  return answer;
}

int spool_through_helper(const std::string& verb, const SpoolOptions& o) {
  if (!o.stop_node)
    return report_error(
        kInvalid,
        {"cli.bad_input", "this command needs a stopped node; --stop-node stops it, and starts it again afterwards"});
  if (!chosen_config(o.config).empty())
    return report_error(kInvalid, {"cli.bad_input", "--stop-node is only for the node of posthouse.service"});
  const host::HelperAnswer answer = host::perform(
      helper_actions(), "spool",
      {{"verb", verb}, {"route", o.route}, {"json", o.json}, {"give_up_unreadable", o.give_up_unreadable}});
  fmt::print("{}", text_field(answer.document, "output"));
  if (!answer.text.empty()) fmt::print(stderr, "{}\n", answer.text);
  return answer.exit;
}

int audit(const NodeOptions& o) {
  int code = kDone;
  const auto status = ask_node(o, {.target = "/api/v5/status"}, code);
  if (!status) return code;
  const auto audited = admin::audit(*status);
  if (!audited) return report_error(kFailed, audited.error());
  if (o.json)
    print_json(admin::to_json(*audited));
  else
    print_text(admin::to_text(*audited));
  if (!audited->sound() || admin::has_unresolved_loss(audited->findings)) return kFailed;
  return audited->complete() ? kDone : kAnswerUnknown;
}

}  // namespace

void add_spool_action(host::HelperActions& actions) {
  actions.add("spool", 0, spool_of_service);
}

void add_spool_verbs(CLI::App& app, int& code) {
  auto o = std::make_shared<SpoolOptions>();
  CLI::App* spool = app.add_subcommand("spool", "inspect and repair the disk queues of a stopped node");
  spool->require_subcommand(1);
  spool->footer(
      "These commands need a stopped node. Exit: 0 done, and no damage; 1 failed, or damage is known (list) or was "
      "found "
      "(check); 2 invalid arguments or configuration.");
  const std::pair<const char*, const char*> verbs[] = {
      {"list", "list segments with sequences and bytes, and the damage that is known"},
      {"check", "verify every record; exit 1 if any is damaged"},
      {"repair", "move damaged bytes to .quarantine files, and deliver complete records of .damaged files"}};
  for (const auto& [name, what] : verbs) {
    CLI::App* sub = spool->add_subcommand(name, what);
    add_node_options(*sub, *o);
    sub->add_option("--route", o->route, "only the queues of this route");
    sub->add_flag("--stop-node", o->stop_node,
                  "stop posthouse.service, and start it again afterwards; required over SSH");
    if (std::string_view(name) == "repair")
      sub->add_flag("--give-up-unreadable", o->give_up_unreadable,
                    "also replace what the disk fails to read; without this flag a disk error ends the repair");
    sub->callback([o, &code, called = std::string(name)] {
      code = o->stop_node || over_ssh() ? spool_through_helper(called, *o) : ph::cli::spool(called, *o);
    });
  }
  add_dead_letter_verbs(app, code);

  CLI::App* audited = app.add_subcommand("audit", "check the sums of this node, and list the data that it has lost");
  audited->footer(
      "Exit: 0 every event is accounted for; 1 the sums differ, a loss is not resolved, or no node answers; 2 invalid "
      "arguments or configuration; 3 data is outside the sums.\nWith --path: 0 complete or on the way; 1 events are "
      "missing, or --origin and --category match nothing; 3 stale or unknown.");
  auto a = std::make_shared<NodeOptions>();
  add_node_options(*audited, *a);
  audited->callback([a, &code, of_path = add_path_audit(*audited)] {
    const std::optional<int> result = of_path(*a);
    code = result ? *result : audit(*a);
  });
}

}  // namespace ph::cli
