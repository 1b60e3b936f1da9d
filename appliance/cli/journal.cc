// The verb `journal`: the machine's journal as events.
#include <fmt/core.h>

#include <CLI/CLI.hpp>
#include <cstdlib>
#include <memory>

#include "base/log.h"
#include "cli/cli.h"
#include "cli/verbs.h"
#include "host/journal/follow.h"
#include "host/notify.h"
#include "io/config_file.h"

namespace ph::cli {
namespace {

int journal(const std::string& config, const std::string& directory) {
  const auto settings = load_settings(config);
  if (!settings) return kInvalid;
  log_configure(settings->log.level, host::journald_reads_stderr());
  const bool wanted = settings->agent && settings->agent->journal.value_or(
                                             io::is_appliance() && settings->agent->mode != settings::AgentMode::tail);
  if (!wanted) {
    fmt::print("The journal is not read: {} has no [agent] with `journal = true`.\n", config);
    return kDone;
  }
  host::JournalIntake intake(settings->agent->dir, settings->node.data_dir + "/journal/position.json");
  if (auto opened = intake.open(); !opened) return report_error(kFailed, opened.error());
  return report_error(kFailed, host::follow_journal(intake, directory));
}

}  // namespace

void add_journal_verb(CLI::App& app, int& code) {
  CLI::App* verb = app.add_subcommand("journal", "follow the machine's journal and make events of it");
  const auto config = std::make_shared<std::string>(kServiceConfiguration);
  const auto directory = std::make_shared<std::string>();
  verb->add_option("-c,--config", *config, "configuration of the node")->capture_default_str();
  verb->add_option("-D,--directory", *directory, "read the journal in this directory instead of the machine's");
  verb->footer("The service posthouse-journal runs this. It needs `journal = true` in [agent].");
  verb->callback([config, directory, &code] { code = journal(*config, *directory); });
}

}  // namespace ph::cli
