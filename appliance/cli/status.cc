// `posthouse status`: the state of the running node, once or again and again, and as a check for monitoring programs.
#include <fmt/core.h>
#include <poll.h>

#include <CLI/CLI.hpp>
#include <boost/json.hpp>
#include <cstdio>
#include <memory>

#include "base/printable.h"
#include "cli/cli.h"
#include "cli/node.h"
#include "cli/verbs.h"
#include "codec/json/read.h"
#include "core/settings/units.h"
#include "service/admin/json_text.h"
#include "service/admin/status.h"
#include "service/admin/status_summary.h"
#include "service/dashboard/paths.h"

namespace ph::cli {
namespace {

constexpr Duration kWatchInterval = 2s;

struct StatusOptions : NodeOptions {
  bool watch = false, verbose = false, all = false, check = false;
  std::string lag = "60s";
};

std::optional<std::string> ask_status(const StatusOptions& o, int& code) {
  return ask_node(o, {.target = "/api/v5/status"}, code);
}

int print_status(const StatusOptions& o, std::string_view document) {
  const ToText with_zeros = [](std::string_view from) { return admin::to_text(from, true); };
  const ToText without = [](std::string_view from) { return admin::to_text(from); };
  const int code = print_document(o, document, o.all ? with_zeros : o.verbose ? without : admin::status_summary);
  if (o.json || !o.on_node.empty()) return code;
  const auto address = try_node(o, {.target = std::string(dashboard::kAddressPath)});
  if (!address || address->status != 200) return code;
  fmt::print("\ndashboard: {}\n", printable(address->body));
  // The setup code is a secret. It is not in the document, which goes to monitoring programs and support bundles.
  const auto response = try_node(o, {.target = std::string(dashboard::kSetupCodePath)});
  if (const std::string setup = response ? dashboard::setup_code_in(*response) : ""; !setup.empty())
    fmt::print("dashboard setup code: {} (open the dashboard, and create the first administrator)\n", printable(setup));
  return code;
}

/// Returns the active alarms and the routes whose lag is higher, one a line.
std::vector<std::string> problems(const boost::json::object& status, double lag_max) {
  std::vector<std::string> out;
  for_each_object(status, "alarms", [&](const boost::json::object& alarm) {
    out.push_back(fmt::format("{} {} {}: {}", text_field(alarm, "severity"), text_field(alarm, "code"),
                              text_field(alarm, "about"), text_field(alarm, "text")));
  });
  for_each_object(status, "routes", [&](const boost::json::object& route) {
    const double lag = real_field(route, "oldest_unacked_seconds");
    if (lag > lag_max)
      out.push_back(fmt::format("route {} to {}: the oldest event waits for {:.0f} s", text_field(route, "route"),
                                text_field(route, "target"), lag));
  });
  return out;
}

int check_status(const StatusOptions& o) {
  const auto lag_max = settings::parse_duration(o.lag);
  if (!lag_max) return report_error(kInvalid, {"cli.bad_input", "--lag: " + lag_max.error()});
  int code = kDone;
  const auto document = ask_status(o, code);
  if (!document) return kFailed;
  const boost::json::value status = parse_json(*document);
  if (!status.is_object())
    return report_error(kFailed, {admin::errors::malformed, "the answer of the node is no JSON object"});
  const std::vector<std::string> found = problems(status.get_object(), std::chrono::duration<double>(*lag_max).count());
  if (o.json) {
    print_json(admin::json_text({{"ok", found.empty()}, {"problems", boost::json::value_from(found)}}));
  } else {
    for (const std::string& problem : found) print_text(printable(problem) + "\n");
    if (found.empty()) fmt::print("ok: no alarm, and no lag above {}\n", o.lag);
  }
  return found.empty() ? kDone : kFailed;
}

/// Prints the status every two seconds until the output is closed or a signal ends the process.
int watch_status(const StatusOptions& o) {
  for (;;) {
    int code = kDone;
    const auto document = ask_status(o, code);
    if (code == kInvalid) return code;
    if (is_terminal()) std::fputs("\x1b[H\x1b[2J", stdout);
    if (document) print_status(o, *document);
    if (std::fflush(stdout) != 0) return kDone;
    ::poll(nullptr, 0, static_cast<int>(kWatchInterval / 1ms));
  }
}

int show_status(const StatusOptions& o) {
  if (o.check) return check_status(o);
  if (o.watch) return watch_status(o);
  int code = kDone;
  const auto document = ask_status(o, code);
  return document ? print_status(o, *document) : code;
}

}  // namespace

void add_status_verbs(CLI::App& app, int& code) {
  CLI::App* status =
      app.add_subcommand("status", "show whether the node is healthy, which events wait, and the next step");
  auto o = std::make_shared<StatusOptions>();
  add_node_options(*status, *o);
  add_node_choice(*status, *o);
  auto* watch = status->add_flag("--watch", o->watch, "print the status again every two seconds");
  status->add_flag("-v,--verbose", o->verbose, "print all routes, upstreams, queues, kept files and counters");
  status->add_flag("--all", o->all, "as --verbose, and also counters that are 0");
  auto* check = status->add_flag("--check", o->check, "only check the node, for monitoring programs")->excludes(watch);
  status->add_option("--lag", o->lag, "with --check: maximum age of an event that is not delivered")
      ->needs(check)
      ->capture_default_str();
  status->footer(
      "Exit with --check: 0 healthy; 1 an alarm is active, the lag is higher, or no node answers; 2 invalid arguments "
      "or "
      "configuration.");
  status->callback([o, &code] { code = show_status(*o); });
}

}  // namespace ph::cli
