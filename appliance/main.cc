// The program posthouse: adds the verbs of the command line. Each verb returns the exit code of the process.
//   0 success   1 failure   2 invalid configuration, arguments or data
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <cstdio>
#include <string>

#include "cli.h"
#include "cli_access.h"
#include "cli_alarms.h"
#include "cli_backup.h"
#include "cli_clients.h"
#include "cli_cluster.h"
#include "cli_config.h"
#include "cli_helper.h"
#include "cli_image.h"
#include "cli_journal.h"
#include "cli_manual.h"
#include "cli_messages.h"
#include "cli_migrate.h"
#include "cli_node.h"
#include "cli_pki.h"
#include "cli_probes.h"
#include "cli_rebalance.h"
#include "cli_route.h"
#include "cli_spool.h"
#include "cli_ssh.h"
#include "cli_status.h"
#include "cli_suggest.h"
#include "cli_support.h"
#include "cli_system.h"
#include "cli_top.h"
#include "cli_topics.h"
#include "cli_upstream.h"

int main(int argc, char** argv) {
  namespace cli = ph::cli;
  CLI::App app{"posthouse: MQTT broker, file spooling agent and relay between datacenters"};
  app.require_subcommand(1);
  app.set_version_flag("--version", PH_VERSION);
  int code = 0;

  std::string config = cli::default_config();
  auto* run = app.add_subcommand("run", "run the node in the foreground until SIGTERM");
  run->add_option("-c,--config", config, "configuration file")->capture_default_str();
  run->callback([&] { code = cli::run(config); });

  cli::add_config_verbs(app, code);
  cli::add_status_verbs(app, code);
  cli::add_top_verb(app, code);
  cli::add_pki_verbs(app, code);
  cli::add_backup_verbs(app, code);
  cli::add_support_verb(app, code);
  cli::add_spool_verbs(app, code);
  cli::add_route_verbs(app, code);
  cli::add_system_verbs(app, code);
  cli::add_access_verbs(app, code);
  cli::add_clients_verbs(app, code);
  cli::add_topic_verbs(app, code);
  cli::add_message_verbs(app, code);
  cli::add_migrate_verbs(app, code);
  cli::add_upstream_verbs(app, code);
  cli::add_alarm_verbs(app, code);
  cli::add_cluster_verbs(app, code);
  cli::add_rebalance_verbs(app, code);
  cli::add_probe_verbs(app, code);
  cli::add_journal_verb(app, code);
  cli::add_helper_verb(app, code);
  cli::add_image_verbs(app, code);
  cli::add_manual_verbs(app, code);
  cli::add_ssh_verb(app, code);

  bool json = false;
  auto* version = app.add_subcommand("version", "print the version");
  version->add_flag("--json", json, "print JSON");
  version->callback([&] {
    if (json)
      cli::print_json(R"({"version":")" PH_VERSION "\"}");
    else
      std::puts("posthouse " PH_VERSION);
  });

  cli::accept_node_options(app);
  cli::restrict_to_ssh(app);
  try {
    app.parse(argc, argv);
  } catch (const CLI::ParseError& e) {
    if (e.get_exit_code() == 0) return app.exit(e);  // --help, --version
    return cli::report_usage(app, {argv + 1, argv + argc}, e.what());
  }
  return code;
}
