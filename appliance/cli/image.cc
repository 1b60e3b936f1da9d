#include "cli/image.h"

#include <fmt/core.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <cerrno>
#include <cstdio>
#include <memory>

#include "base/log.h"
#include "cli/cli.h"
#include "cli/helper.h"
#include "cli/node.h"
#include "core/settings/units.h"
#include "host/fleet/agent_state.h"
#include "host/helper/command.h"
#include "host/notify.h"
#include "host/revisions/config_change.h"
#include "host/update/actions.h"
#include "host/update/client.h"
#include "host/update/health.h"
#include "host/update/interfaces.h"
#include "host/update/small_file.h"

namespace ph::cli {
namespace {

struct ImageOptions {
  std::string place, older, rate, disk;
  bool json = false, allow_downgrade = false, reboot = false, yes = false, dry_run = false, force = false;
  unsigned within_seconds = 180, steady_seconds = 10;
};

int image_update(const ImageOptions& o) {
  uint64_t rate = 0;
  if (!o.rate.empty()) {
    const auto parsed = settings::parse_rate(o.rate);
    if (!parsed) return report_error(kInvalid, {"cli.bad_rate", "--rate: " + parsed.error()});
    rate = parsed->value;
  }
  const update::SendOptions options{rate, o.allow_downgrade, o.reboot};
  return print(update::send_update(helper_actions(), o.place, options), o.json);
}

int image_diff(const ImageOptions& o) {
  if (::isatty(STDOUT_FILENO))
    return report_error(kInvalid, {"cli.bad_input", "pass the output to a file, or to `posthouse image update -`"});
  const auto written = update::write_small_file(o.older, o.place, [](ByteView bytes) -> Result<> {
    if (std::fwrite(bytes.data(), 1, bytes.size(), stdout) == bytes.size() && std::fflush(stdout) == 0) return {};
    return fail_errno(update::disk_errors::failed, "standard output", errno);
  });
  return written ? kDone : report_error(kFailed, written.error());
}

int health(const ImageOptions& o) {
  log_configure(LogLevel::info, host::journald_reads_stderr());
  auto open = update::open_machine();
  if (!open) return report_error(kFailed, open.error());
  const update::GateTimes times{.steady = std::chrono::seconds(o.steady_seconds),
                                .limit = std::chrono::seconds(o.within_seconds)};
  const auto agent_runs = []() -> Result<> {
    PH_TRY(host::run_checked({"systemctl", "is-active", "--quiet", "posthouse-fleet.service"}, {.timeout = 20s}));
    return {};
  };
  std::vector<update::Check> checks = update::local_checks(open->machine);
  checks.push_back(
      {"fleet agent", [&] { return host::check_fleet_agent(default_config(), open->machine.root_hash, agent_runs); }});
  auto result = update::run_health_gate(open->machine, checks, times);
  if (!result) return report_error(kFailed, result.error());
  fmt::print("{}\n", result->text);
  if (result->verdict == update::Verdict::good) return kDone;
  fmt::print("{}", preview_boot(result->other).text);
  std::fflush(stdout);  // the restart may end this process
  auto restarted = host::run_checked({"systemctl", "reboot"});
  return restarted ? kDone : report_error(kFailed, restarted.error());
}

int record_network() {
  log_configure(LogLevel::info, host::journald_reads_stderr());
  const auto machine = update::find_machine();
  if (!machine) return report_error(kFailed, machine.error());
  update::record_interfaces(*machine);
  return kDone;
}

void add_update_verb(CLI::App& image, int& code, const std::shared_ptr<ImageOptions>& o) {
  CLI::App* update =
      image.add_subcommand("update", "install a signed update; the running version stays until the restart");
  update->add_option("FILE", o->place, "update file, https:// address, or - for standard input")->required();
  update->add_option("--rate", o->rate, "maximum transfer rate, such as 1MiB/s");
  update->add_flag("--allow-downgrade", o->allow_downgrade, "also install an older version");
  update->add_flag("--reboot", o->reboot, "restart the machine with the new version");
  update->add_flag("--json", o->json, "as JSON");
  update->footer(
      "From an address, only the blocks that the running version lacks are downloaded. "
      "After an interruption, the same command continues the update. The new version must pass the health gate; "
      "otherwise the machine rolls back to the version that runs now.");
  update->callback([o, &code] { code = image_update(*o); });
}

void add_diff_verb(CLI::App& image, int& code, const std::shared_ptr<ImageOptions>& o) {
  CLI::App* diff = image.add_subcommand("diff", "print a small update for `image update`; runs on any machine");
  diff->add_option("OLD", o->older, "update file of the version that the appliance runs")->required();
  diff->add_option("NEW", o->place, "update file of the new version")->required();
  diff->callback([o, &code] { code = image_diff(*o); });
}

}  // namespace

host::HelperAnswer preview_boot(const std::string& version) {
  const auto service = host::systemd_service({});
  return host::ConfigChange(kServiceConfiguration, host::running_version(PH_VERSION), *service).preview_boot(version);
}

void add_image_verbs(CLI::App& app, int& code) {
  CLI::App* image =
      app.add_subcommand("image", "versions of the appliance: list, update, roll back, install to a disk");
  image->require_subcommand(1);
  auto o = std::make_shared<ImageOptions>();
  const auto action = [&](const char* name, const char* help, const char* root_action) {
    CLI::App* verb = image->add_subcommand(name, help);
    verb->add_flag("--json", o->json, "as JSON");
    verb->callback([o, &code, root_action] {
      code = perform(root_action,
                     {{"reboot", o->reboot},
                      {"disk", o->disk},
                      {"overwrite", o->yes},
                      {"dry_run", o->dry_run},
                      {"force", o->force}},
                     -1, o->json);
    });
    return verb;
  };
  action("list", "versions in both slots, their state, and the one that starts next", "image-list");
  add_update_verb(*image, code, o);
  add_diff_verb(*image, code, o);
  action("mark-good", "keep the running version without the health gate", "image-good");
  CLI::App* rollback = action("rollback", "start the version in the other slot at the next boot", "image-rollback");
  CLI::Option* reboot = rollback->add_flag("--reboot", o->reboot, "restart the machine now");
  rollback->add_flag("--dry-run", o->dry_run, "only list the effects")->excludes(reboot);
  rollback->add_flag("--force", o->force,
                     "also if that version cannot read the data, or any revision of the configuration");
  rollback->footer(
      "Lists the enabled features that the other version cannot read, the settings that change, and the restrictions "
      "of "
      "access that end. Refuses if that version would lose or reject stored data, and names the remedy.");
  action("disks", "disks that `image install` can use", "image-disks");
  CLI::App* install =
      action("install", "move this machine to another disk, with its settings and waiting events", "image-install");
  install->add_option("DISK", o->disk, "name of the disk, such as sda")->required();
  install->add_flag("--yes", o->yes, "overwrite a disk that contains data");
  install->footer("The node stops, and continues when the machine starts from that disk.");

  CLI::App* gate = app.add_subcommand("health", "health gate of a new version; started by systemd at each boot");
  gate->add_option("--within", o->within_seconds, "maximum duration in seconds")->capture_default_str();
  gate->add_option("--steady", o->steady_seconds, "seconds that all checks must succeed in a row")
      ->capture_default_str();
  const CLI::Option* record =
      gate->add_flag("--record")->description("only store the working interfaces, for the next version's gate");
  gate->callback([o, record, &code] { code = record->count() > 0 ? record_network() : health(*o); });
}

}  // namespace ph::cli
