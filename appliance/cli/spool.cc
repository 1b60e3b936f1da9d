#include "cli/spool.h"

#include <fmt/core.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <memory>

#include "cli/cli.h"
#include "cli/dead_letter.h"
#include "cli/node.h"
#include "cli/path_audit.h"
#include "io/level_store.h"
#include "io/posix_files.h"
#include "io/random_seed.h"
#include "io/stopped_store.h"
#include "service/admin/audit.h"
#include "service/admin/spool_text.h"
#include "store/spool/spool_check.h"
#include "store/spool/spool_rescue.h"

namespace ph::cli {
namespace {

constexpr ErrorCode kNoRoute{"cli.no_route"};

struct SpoolOptions : NodeOptions {
  std::string route;
  bool give_up_unreadable = false;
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

int audit(const NodeOptions& o) {
  int code = kDone;
  const auto status = ask_node(o, {.target = "/api/v5/status"}, code);
  if (!status) return code;
  const auto audited = admin::audit(*status);
  if (!audited) return report_error(kFailed, audited.error());
  if (o.json)
    print_json(admin::to_json(*audited), {{.name = "data", .former = "rows"}});
  else
    print_text(admin::to_text(*audited));
  return audited->sound() ? kDone : kFailed;
}

}  // namespace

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
    if (std::string_view(name) == "repair")
      sub->add_flag("--give-up-unreadable", o->give_up_unreadable,
                    "also replace what the disk fails to read; without this flag a disk error ends the repair");
    sub->callback([o, &code, called = std::string(name)] { code = ph::cli::spool(called, *o); });
  }
  add_dead_letter_verbs(*spool, code)->group("");  // its name in earlier versions
  add_dead_letter_verbs(app, code);

  CLI::App* audited = app.add_subcommand("audit", "check the sums of this node, and list the data that it has lost");
  audited->footer(
      "Exit: 0 the sums agree, even if losses are listed; 1 they differ, or no node answers; 2 invalid arguments or "
      "configuration.\nWith --path, 1 means that events are missing, or that --origin and --category match nothing.");
  auto a = std::make_shared<NodeOptions>();
  add_node_options(*audited, *a);
  audited->callback([a, &code, of_path = add_path_audit(*audited)] {
    const std::optional<int> result = of_path(*a);
    code = result ? *result : audit(*a);
  });
}

}  // namespace ph::cli
