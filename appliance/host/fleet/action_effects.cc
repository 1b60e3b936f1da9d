#include "host/fleet/action_effects.h"

#include <fmt/core.h>

#include <ranges>

#include "codec/json/read.h"
#include "host/helper/command.h"
#include "host/revisions/found_config.h"
#include "host/revisions/node_service.h"
#include "host/revisions/revert_timer.h"
#include "io/api_client.h"
#include "io/config_file.h"
#include "io/config_files.h"
#include "service/admin/status.h"

namespace ph::host {
namespace {

constexpr ErrorCode kActionFailed{"fleet.action_failed"};
constexpr int kFetchedLogLines = 200;

Result<std::string> node_document(const PlannedConfig& config, const std::string& target) {
  PH_ASSIGN(http::Response response, io::ask_api(config.settings.api.socket, {.target = target}, 30s));
  if (response.status != 200) return fail(kActionFailed, std::move(response.body));
  return std::move(response.body);
}

Result<std::string> own_command(const PlannedConfig& config, std::vector<std::string> words) {
  words.insert(words.begin(), own_program());
  words.insert(words.end(), {"--config", config.file, "--socket", config.settings.api.socket});
  const auto outcome = run_command(words, {.timeout = 2min});
  if (!outcome) return fail(kActionFailed, outcome.error().to_string());
  if (outcome->exit != 0) return fail(kActionFailed, outcome->output + outcome->errors);
  return outcome->output;
}

/// Prefers the journal, which also has the agent, and the lines before a crash.
Result<std::string> recent_log(const PlannedConfig& config) {
  if (!runs_without_systemd(config.file)) {
    auto journal = run_checked({"journalctl", "--quiet", "--no-pager", "--no-hostname", "--utc", "--output=short-iso",
                                fmt::format("--lines={}", kFetchedLogLines), "--unit=posthouse.service",
                                "--unit=posthouse-fleet.service"});
    if (journal && !journal->empty()) return journal;
  }
  PH_ASSIGN(const std::string document, node_document(config, fmt::format("/api/v5/logs?limit={}", kFetchedLogLines)));
  std::string out;
  for_each_object(parse_object_or_empty(document), "data", [&](const boost::json::object& line) {
    out += fmt::format("{} {} {} {}\n", text_field(line, "at"), text_field(line, "level"), text_field(line, "event"),
                       text_field(line, "fields"));
  });
  return out;
}

/// A traced packet can have its payload, and the message about a mistyped key of the configuration can quote a secret.
std::string redacted_log(const std::string& log) {
  std::string out;
  for (const auto part : std::views::split(log, '\n')) {
    std::string line(part.begin(), part.end());
    if (line.empty() || line.contains(" mqtt_packet_traced ")) continue;
    for (const std::string_view mark : {": error: ", ": warning: "})
      if (const size_t at = line.find(mark); at != line.npos) line.replace(at + mark.size(), line.npos, "(redacted)");
    out += line + "\n";
  }
  return out;
}

/// The node is the only way to the gateway, so a restart that must fail would need a visit.
Result<std::string> restart_own_node(const PlannedConfig& config) {
  if (config.pending())
    return fail(kActionFailed, "not restarted: a change of the configuration waits for its confirmation");
  PH_ASSIGN(settings::Outcome checked, io::load_config(config.file));
  if (!checked.settings) return fail(kActionFailed, "not restarted: " + config.file + " has errors");
  io::check_files(checked);
  const bool in_use = checked.errors() > 0 && is_found_config(checked.settings->node.data_dir, config.text);
  for (const settings::Diagnostic& found : checked.diagnostics)
    if (found.severity == settings::Severity::error && !(found.unsafe && in_use))
      return fail(kActionFailed, "not restarted: " + found.message);
  PH_TRY(service_of(config.file, config.file)->restart());
  return "The node has restarted.\n";
}

}  // namespace

Result<std::string> perform_action(fleet::ActionKind kind, const PlannedConfig& config) {
  using fleet::ActionKind;
  switch (kind) {
    case ActionKind::alarms:
      return own_command(config, {"alarms", "list"});
    case ActionKind::log: {
      PH_ASSIGN(const std::string log, recent_log(config));
      return redacted_log(log);
    }
    case ActionKind::status: {  // the command `status` would also print the setup code of the dashboard
      PH_ASSIGN(const std::string document, node_document(config, "/api/v5/status"));
      return admin::to_text(document);
    }
    case ActionKind::config:
      return own_command(config, {"config", "show"});
    case ActionKind::selftest:
      return own_command(config, {"selftest"});
    case ActionKind::retry:
      return own_command(config, {"dead-letter", "retry", "--all"});
    case ActionKind::restart:
      return restart_own_node(config);
  }
  return fail(kActionFailed, "the action needs a newer version");
}

}  // namespace ph::host
