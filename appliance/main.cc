// The program posthouse: adds the verbs of the command line. Each verb returns the exit code of the process.
//   0 success   1 failure   2 invalid configuration, arguments or data
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <array>
#include <cstdio>
#include <string>
#include <string_view>
#include <vector>

#include "cli/backup.h"
#include "cli/cli.h"
#include "cli/config.h"
#include "cli/help.h"
#include "cli/helper.h"
#include "cli/image.h"
#include "cli/node.h"
#include "cli/ssh.h"
#include "cli/suggest.h"
#include "cli/verbs.h"

namespace {

namespace cli = ph::cli;

struct Verbs {
  void (*add)(CLI::App& app, int& code);
  std::array<std::string_view, 5> complete{};  // the first words of commands that need no other row
};

// `system` and `log` get verbs from several rows, and the manual describes all, so no row has these words.
constexpr Verbs kVerbs[] = {
    {cli::add_config_verbs, {"config"}},
    {cli::add_status_verbs, {"status"}},
    {cli::add_top_verb, {"top"}},
    {cli::add_pki_verbs, {"pki"}},
    {cli::add_backup_verbs, {"backup", "restore"}},
    {cli::add_support_verb, {"support"}},
    {cli::add_events_verbs, {"events"}},
    {cli::add_spool_verbs, {"spool", "dead-letter", "audit"}},
    {cli::add_route_verbs, {"route"}},
    {cli::add_system_verbs, {"firstboot", "reset", "console"}},
    {[](CLI::App& app, int& code) { cli::add_time_verb(*app.get_subcommand("system"), code); }},
    {cli::add_access_verbs, {"users", "acl", "ban", "api-keys", "accounts"}},
    {cli::add_clients_verbs, {"clients"}},
    {cli::add_topic_verbs, {"subscriptions", "topics", "retained"}},
    {cli::add_message_verbs, {"publish", "subscribe"}},
    {cli::add_migrate_verbs, {"migrate"}},
    {cli::add_upstream_verbs, {"upstream"}},
    {cli::add_alarm_verbs, {"alarms"}},
    {cli::add_cluster_verbs, {"cluster"}},
    {cli::add_fleet_verbs, {"fleet"}},
    {cli::add_rebalance_verbs, {"rebalance"}},
    {cli::add_probe_verbs, {"tap", "trace", "selftest"}},
    {cli::add_flush_verb, {"flush"}},
    {cli::add_maintenance_verbs},
    {cli::add_journal_verb, {"journal"}},
    {cli::add_helper_verb, {"helper"}},
    {cli::add_image_verbs, {"image", "health"}},
    {cli::add_upgrade_verbs, {"upgrade"}},
    {cli::add_manual_verbs},
    {cli::add_ssh_verb, {"ssh"}},
};

/// Adds the verbs that the command needs. To add all of them takes a third of the time of a short command, and a node
/// would keep them in memory. An unknown word gets all, for its suggestion. So does a command over SSH, where a known
/// verb may be unavailable.
void add_verbs(CLI::App& app, int& code, const std::vector<std::string>& words) {
  if (!words.empty() && !words[0].empty() && !cli::over_ssh()) {
    if (words[0] == "run" || words[0] == "version" || (words[0] == "--version" && words.size() == 1)) return;
    for (const Verbs& row : kVerbs)
      if (std::ranges::count(row.complete, words[0]) > 0) return row.add(app, code);
  }
  for (const Verbs& row : kVerbs) row.add(app, code);
}

}  // namespace

int main(int argc, char** argv) {
  const std::vector<std::string> words(argv + 1, argv + argc);
  CLI::App app{"posthouse: MQTT broker, file spooling agent and relay between datacenters"};
  app.require_subcommand(1);
  app.set_version_flag("--version", PH_VERSION);
  int code = 0;

  std::string config = cli::default_config();
  auto* run = app.add_subcommand("run", "run the node in the foreground until SIGTERM");
  run->add_option("-c,--config", config, "configuration file")->capture_default_str();
  run->callback([&] { code = cli::run(config); });

  add_verbs(app, code, words);

  bool json = false;
  auto* version = app.add_subcommand("version", "print the version");
  version->add_flag("--json", json, "print JSON");
  version->callback([&] {
    if (json)
      cli::print_json(R"({"version":")" PH_VERSION "\"}");
    else
      std::puts("posthouse " PH_VERSION);
  });

  if (const auto valid = cli::check_ssh_key(words); !valid) return cli::report_error(cli::kFailed, valid.error());
  cli::accept_node_options(app);
  cli::restrict_to_ssh(app);
  cli::group_verbs_in_help(app);
  try {
    app.parse(argc, argv);
  } catch (const CLI::ParseError& e) {
    if (e.get_exit_code() == 0) return app.exit(e);  // --help, --version
    return cli::report_usage(app, words, e.what());
  }
  return code;
}
