#include "cli/helper.h"

#include <unistd.h>

#include <CLI/CLI.hpp>
#include <cstdio>

#include "base/log.h"
#include "cli/backup.h"
#include "cli/cli.h"
#include "cli/config.h"
#include "cli/data_disk.h"
#include "cli/image.h"
#include "cli/install.h"
#include "cli/node.h"
#include "cli/verbs.h"
#include "host/notify.h"
#include "host/revisions/node_service.h"
#include "host/update/actions.h"

namespace ph::cli {

host::HelperActions helper_actions() {
  host::HelperActions actions;
  add_config_actions(actions);
  add_backup_actions(actions, {});
  add_support_actions(actions, {});
  add_pki_actions(actions, kServiceConfiguration);
  update::add_image_actions(actions, preview_boot);
  add_upgrade_actions(actions, kServiceConfiguration);
  add_system_actions(actions);
  add_time_action(actions);
  add_maintenance_actions(actions);
  add_spool_action(actions);
  add_install_action(actions);
  add_data_disk_actions(actions);
  refuse_changes_after_install(actions);
  refuse_changes_without_data_disk(actions);
  return actions;
}

int perform(const std::string& action, boost::json::object arguments, int body_fd, bool json) {
  return print(host::perform(helper_actions(), action, std::move(arguments), body_fd), json);
}

host::HelperAnswer perform_for(const std::string& given, void (*add)(host::HelperActions&, const std::string&),
                               const std::string& action, boost::json::object arguments, int body_fd) {
  std::string config = chosen_config(given);
  // The root helper needs systemd.
  if (config.empty() && ::geteuid() != 0 && host::runs_without_systemd(kServiceConfiguration))
    config = kServiceConfiguration;
  if (config.empty()) return host::perform(helper_actions(), action, std::move(arguments), body_fd);
  host::HelperActions actions;
  add(actions, config);
  const auto body = [body_fd](uint64_t bytes_max) {
    return body_fd < 0 ? host::BodyReader() : host::BodyReader::of_file(body_fd, bytes_max);
  };
  return actions.run({action, std::move(arguments), {}}, body, host::print_progress);
}

int print(const host::HelperAnswer& answer, bool json) {
  std::string text = answer.text;
  if (!text.empty() && text.back() != '\n') text += '\n';
  if (json && !answer.document.empty()) print_json(boost::json::serialize(answer.document));
  if (answer.exit != kDone)
    std::fputs(text.c_str(), stderr);
  else if (!json)
    std::fputs(text.c_str(), stdout);
  return answer.exit;
}

void add_helper_verb(CLI::App& app, int& code) {
  CLI::App* helper = app.add_subcommand("helper", "perform one action as root for a client; started by systemd");
  helper->group("");  // not in the list of commands
  helper->callback([&code] {
    log_configure(LogLevel::info, host::journald_reads_stderr());
    host::serve_helper(helper_actions(), STDIN_FILENO);
    code = kDone;
  });
}

}  // namespace ph::cli
