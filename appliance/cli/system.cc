// Verbs for the machine below the node: `posthouse system`, `firstboot`, `reset` and `console`. They need the appliance
// image, except for `system show`.
#include <fmt/core.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <array>
#include <cstdio>
#include <filesystem>
#include <memory>

#include "base/counted.h"
#include "base/log.h"
#include "cli/cli.h"
#include "cli/config.h"
#include "cli/data_disk.h"
#include "cli/helper.h"
#include "cli/ssh.h"
#include "cli/system_keys.h"
#include "cli/verbs.h"
#include "host/helper/command.h"
#include "host/helper/durable_file.h"
#include "host/notify.h"
#include "host/revisions/config_change.h"
#include "host/revisions/rollback_target.h"
#include "host/system/clock.h"
#include "host/system/console.h"
#include "host/system/data_disk.h"
#include "host/system/first_boot.h"
#include "host/system/machine.h"
#include "host/system/places.h"
#include "host/system/reset.h"
#include "host/system/reset_state.h"
#include "host/system/uplink_watch.h"
#include "host/update/data_partition.h"
#include "host/update/machine.h"
#include "io/api_client.h"
#include "io/config_file.h"
#include "io/encryption.h"

namespace ph::cli {
namespace {

constexpr ErrorCode kNoAppliance{"system.no_appliance"};
constexpr size_t kKeysMax = 1 << 20;

struct SystemOptions {
  std::string config = std::string(host::kConfiguration);
  std::string socket, what, confirm;
  bool import = false, yes = false, discard_events = false, json = false, noted = false, again = false;
  bool no_confirm = false;
};
using SharedSystemOptions = std::shared_ptr<SystemOptions>;

host::HelperAnswer answer_of(const Error& error) {
  return {kFailed, error.to_string(), {}};
}

std::optional<Error> foreign_machine() {
  if (io::is_appliance()) return std::nullopt;
  return Error{kNoAppliance, "this machine does not run the appliance image"};
}

/// Adds an action that only the appliance performs.
template <class Run>
void add_appliance_action(host::HelperActions& actions, std::string name, Run run) {
  actions.add(std::move(name), 0, [run](host::HelperRequest& request, const host::Progress&) {
    if (const auto refused = foreign_machine()) return answer_of(*refused);
    return run(request);
  });
}

// --- actions

host::HelperAnswer set_power(const host::HelperRequest& request) {
  const std::string what = request.text("what");
  if (what != "reboot" && what != "poweroff") return {kInvalid, "reboot or poweroff", {}};
  if (auto done = host::run_checked({"systemctl", what}); !done) return answer_of(done.error());
  return {kDone, what == "reboot" ? "The machine restarts." : "The machine powers off.", {}};
}

/// Files of producers wait in the spool if the configuration has no agent. An agent reports them itself.
uint64_t unread_bytes_without_agent() {
  const auto configuration = io::load_config(std::string(host::kConfiguration));
  const bool has_agent = configuration && configuration->settings && configuration->settings->agent &&
                         !configuration->settings->agent->dir.empty();
  return has_agent ? 0 : host::source_file_bytes("");
}

/// Makes the next start replace the data partition, if that is encrypted or should be. Returns whether it will.
Result<bool> replace_data_partition() {
  const auto configuration = io::load_config(std::string(host::kConfiguration));
  const bool encrypts = configuration && configuration->settings && configuration->settings->system &&
                        configuration->settings->system->encrypt != settings::DiskEncryption::none;
  if (!encrypts && !io::is_encrypted(std::string(host::kMachineState))) return false;
  const auto machine = update::find_machine();
  // A container has the disk of its host, which may be encrypted.
  if (!machine && machine.error().code == update::machine_errors::no_appliance) return false;
  if (!machine) return std::unexpected(machine.error());
  PH_TRY(update::erase_at_next_start(machine->disk));
  return true;
}

/// Stores the request in one write, so that a power cut leaves a complete reset or none.
Result<> store_reset(host::Reset what) {
  if (what != host::Reset::all) {
    PH_TRY(host::check_data_disk());
    return host::request_reset("", what);
  }
  PH_TRY(host::retire_data_disk());  // has no effect without the request
  const auto replaced = replace_data_partition();
  Result<> stored =
      replaced ? (*replaced ? Result<>() : host::request_reset("", what)) : Result<>(std::unexpected(replaced.error()));
  if (!stored && host::has_data_disk()) (void)host::attach_data_disk();
  return stored;
}

host::HelperAnswer forget_recovery_key(const host::HelperRequest&) {
  if (auto done = host::remove_file(std::string(host::kRecoveryKey)); !done) return answer_of(done.error());
  return {kDone, "The machine has no copy of the recovery key any more.", {}};
}

host::HelperAnswer start_reset(const host::HelperRequest& request) {
  const auto what = host::parse_reset(request.text("what"));
  if (!what) return {kInvalid, "config, state or all", {}};
  if (*what != host::Reset::config && !request.flag("discard"))
    if (const uint64_t bytes = unread_bytes_without_agent(); bytes > 0)
      return {kFailed,
              fmt::format("nothing was changed: {} bytes of files in /var/spool/posthouse have no reader and would be "
                          "lost; --discard-events accepts that",
                          bytes),
              {}};
  if (auto stored = store_reset(*what); !stored) return answer_of(stored.error());
  if (auto done = host::run_checked({"systemctl", "reboot"}); !done) return answer_of(done.error());
  return {
      kDone,
      fmt::format("The machine restarts and deletes the {}.", *what == host::Reset::config ? "configuration" : "data"),
      {}};
}

host::HelperAnswer list_reset_keys(const host::HelperRequest&) {
  const auto text = host::preview_reset_keys();
  return text ? host::HelperAnswer{kDone, *text, {}} : answer_of(text.error());
}

host::HelperAnswer import_settings(const host::HelperRequest& request) {
  host::ChangeOptions options{.origin = "import"};
  if (std::string wrong = read_confirm(request.text("confirm"), options); !wrong.empty()) return {kInvalid, wrong, {}};
  const auto service = host::systemd_service({});
  host::ConfigChange local(kServiceConfiguration, host::running_version(PH_VERSION), *service);
  const std::string name_before = io::host_name();
  std::string applied;
  const auto apply = [&](const host::Bundle& bundle) -> Result<> {
    PH_TRY(host::set_imported_hostname());  // the default of node.name
    if (bundle.configuration && !options.confirm && host::removes_last_key(*bundle.configuration))
      return fail(host::kBadSettingsFile, "it would leave no valid SSH key; add one to authorized_keys");
    options.files = bundle.files;
    const host::HelperAnswer answer =
        bundle.configuration ? local.apply(*bundle.configuration, options) : local.apply_files(options);
    if (answer.exit != kDone) return fail(host::kBadSettingsFile, answer.text);
    applied = answer.text + "\n";
    return {};
  };
  host::ProvisioningReport report = host::first_boot({true, request.flag("again"), apply});
  if (!report.imported.empty()) {
    auto used = service->apply_system();
    if (used && io::host_name() != name_before) used = service->restart();
    if (!used) report.errors.push_back(used.error().to_string());
  }
  std::string text = report.to_string() + applied;
  for (const std::string& file : report.unchanged) text += "skipped " + file + ": unchanged\n";
  if (report.imported.empty() && !report.unchanged.empty()) text += "--again also imports unchanged files.\n";
  if (text.empty()) text = "No volume with settings was found.";
  return {report.errors.empty() ? kDone : kFailed, text, {}};
}

// --- verbs

int apply_machine(const SystemOptions& o) {
  if (const auto refused = foreign_machine()) return report_error(kFailed, *refused);
  if (auto done = host::apply_system(o.config); !done) return report_error(kFailed, done.error());
  return kDone;
}

int follow_cluster(const SystemOptions& o) {
  if (const auto refused = foreign_machine()) return report_error(kFailed, *refused);
  if (auto done = host::follow_members(o.config); !done) return report_error(kFailed, done.error());
  return kDone;
}

int follow_uplinks(const SystemOptions& o) {
  if (const auto refused = foreign_machine()) return report_error(kFailed, *refused);
  log_configure(LogLevel::info, host::journald_reads_stderr());
  if (auto done = host::watch_uplinks(o.config); !done) return report_error(kFailed, done.error());
  return kDone;
}

int show_machine(const SystemOptions& o) {
  const auto text = io::read_config_text(o.config);
  if (!text) return report_error(kInvalid, text.error());
  const host::MachinePlan plan = host::plan_machine(*text, {});
  if (!plan.fault.empty()) {
    std::fputs(plan.fault.c_str(), stderr);
    return kInvalid;
  }
  if (o.what == "firewall") {
    std::fputs(plan.firewall.c_str(), stdout);
    return kDone;
  }
  for (const host::SystemFile& file : plan.files) fmt::print("=== {}\n{}\n", file.path, file.text);
  return kDone;
}

int keep_clock() {
  if (const auto refused = foreign_machine()) return report_error(kFailed, *refused);
  if (auto saved = host::save_clock(std::string(host::kClock)); !saved) return report_error(kFailed, saved.error());
  return kDone;
}

int first_boot(const SystemOptions& o) {
  if (o.import) return perform("import-settings", {{"again", o.again}, {"confirm", o.confirm}}, -1, o.json);
  if (const auto refused = foreign_machine()) return report_error(kFailed, *refused);
  const auto apply = [](const host::Bundle& bundle) {
    const auto service = host::systemd_service({});
    return host::ConfigChange(kServiceConfiguration, host::running_version(PH_VERSION), *service).apply_at_boot(bundle);
  };
  const host::ProvisioningReport report = host::first_boot({.apply = apply});
  std::fputs(report.to_string().c_str(), stdout);
  return report.errors.empty() ? kDone : kFailed;
}

/// Runs in the initrd, with the root of the system that starts.
int open_data() {
  log_configure(LogLevel::info, false);
  std::error_code exists;
  std::filesystem::create_directories(std::filesystem::path(host::kEncryptionFault).parent_path(), exists);
  const auto machine = update::find_machine();
  if (!machine) return report_error(kFailed, machine.error());
  const auto encrypts = [] {
    const auto system = host::prepared_system();
    return system && system->encrypt == settings::DiskEncryption::tpm2;
  };
  const std::string key_file = std::string(host::kRecoveryKey).substr(std::string_view("/var").size());
  const auto fault = update::open_data_partition(machine->disk, {encrypts, key_file});
  if (!fault) return report_error(kFailed, fault.error());
  if (fault->empty()) return kDone;
  auto stored = host::replace_file(std::string(host::kEncryptionFault), *fault, {0644, 0, 0});
  return stored ? kDone : report_error(kFailed, stored.error());
}

int recovery_key(const SystemOptions& o) {
  if (o.noted) return perform("forget-recovery-key", {}, -1, false);
  const auto key = host::read_file(std::string(host::kRecoveryKey), kKeysMax);
  if (!key)
    return report_error(kFailed,
                        {"system.no_recovery_key", "the data are not encrypted, or the key was noted already"});
  fmt::print("{}\n", *key);
  return kDone;
}

/// Names what a reset deletes. Returns whether events would be lost, or may be.
bool describe_reset(host::Reset what, std::string_view status) {
  const auto unsent = host::unsent_events(status);
  if (what == host::Reset::config) {
    fmt::print("The configuration and its revisions are deleted. Events, certificates and SSH keys stay.\n");
    if (unsent && unsent->events > 0)
      fmt::print("{} will wait on the disk until you configure their routes again.\n",
                 counted(unsent->events, "event"));
    return false;
  }
  fmt::print("{} deleted, with MQTT sessions, retained messages and received files.\n",
             what == host::Reset::all ? "The configuration, all keys and all data are" : "All data are");
  if (what == host::Reset::state)
    fmt::print("The configuration, users, rules, bans and the enrolment stay{}.\n",
               unsent ? "" : ". If the store is unreadable, nothing is deleted");
  if (!unsent) {
    fmt::print("The node does not run, so the number of events that would be lost is unknown.\n");
    return true;
  }
  fmt::print("{} and {} of unread files are not delivered and would be lost.\n", counted(unsent->events, "event"),
             counted(unsent->unread_bytes, "byte"));
  for (const std::string& others : unsent->outside_routes) fmt::print("These would be lost too: {}\n", others);
  return unsent->any();
}

int reset_machine(const SystemOptions& o) {
  const auto what = host::parse_reset(o.what);
  if (!what) return report_error(kInvalid, {"system.bad_input", "reset config, state or all, not " + o.what});
  if (const auto refused = foreign_machine()) return report_error(kFailed, *refused);
  const auto answer = io::ask_api(o.socket, {.target = "/api/v5/status"});
  const std::string status = answer && answer->status == 200 ? answer->body : "";
  if (*what == host::Reset::state && host::waits_with_damaged_store(status))
    return report_error(kFailed, {"system.store_damaged",
                                  "nothing was changed: users, rules and bans cannot be read from the damaged store; " +
                                      std::string(host::kUnreadableStoreRemedy)});
  const Result<> mounted = host::check_data_disk();
  if (!mounted && *what != host::Reset::all) return report_error(kFailed, mounted.error());
  if (!mounted) fmt::print("The machine gives up its data disk, and does not erase it: {}.\n", mounted.error().detail);
  const bool loses = describe_reset(*what, mounted ? status : "");
  // A machine that needs a reset may be unable to tell. The error is printed, and the administrator decides.
  if (*what == host::Reset::all) perform("reset-keys", {}, -1, false);
  std::fflush(stdout);  // the restart can end the connection
  if (!o.yes && !confirmed("The machine restarts.", o.what))
    return report_error(kFailed, {"system.not_confirmed", "nothing was changed; use --yes without a terminal"});
  if (loses && !o.discard_events && !confirmed("Undelivered events are lost for ever.", "discard"))
    return report_error(kFailed, {"system.not_confirmed", "nothing was changed; --discard-events accepts the loss"});
  return perform("reset", {{"what", o.what}, {"discard", o.discard_events}}, -1, false);
}

void add_machine_verbs(CLI::App& app, const SharedSystemOptions& o, int& code) {
  CLI::App* system = app.add_subcommand("system", "the machine below the node: network, firewall, names and time");
  system->require_subcommand(1);
  CLI::App* apply = system->add_subcommand("apply", "make the machine follow its configuration; at boot by systemd");
  apply->add_option("-c,--config", o->config, "configuration file")->capture_default_str();
  apply->callback([o, &code] { code = apply_machine(*o); });
  CLI::App* show = system->add_subcommand("show", "print the files and the firewall that a configuration results in");
  show->add_option("PART", o->what, "files or firewall")->check(CLI::IsMember({"files", "firewall"}));
  show->add_option("-c,--config", o->config, "configuration file, - for standard input")->capture_default_str();
  show->callback([o, &code] { code = show_machine(*o); });
  add_key_verbs(*system, code);
  add_data_disk_verbs(*system, code);
  for (const char* name : {"reboot", "poweroff"})
    system->add_subcommand(name, std::string(name) == "reboot" ? "restart the machine" : "power the machine off")
        ->callback([name, &code] { code = perform("power", {{"what", name}}, -1, false); });
  CLI::App* recovery =
      system->add_subcommand("recovery-key", "print the key that opens the encrypted data without this machine's TPM");
  recovery->add_flag("--noted", o->noted, "delete the machine's copy; it is not shown again");
  recovery->callback([o, &code] { code = recovery_key(*o); });
  CLI::App* data = system->add_subcommand("open-data", "make or unlock the data partition; in the initrd");
  data->group("");
  data->callback([&code] { code = open_data(); });
  system->add_subcommand("follow-members", "keep the firewall open for the members of the cluster")
      ->group("")
      ->callback([o, &code] { code = follow_cluster(*o); });
  system->add_subcommand("watch-uplinks", "send the traffic over an uplink that reaches an upstream")
      ->group("")
      ->callback([o, &code] { code = follow_uplinks(*o); });
  CLI::App* clock = system->add_subcommand("save-clock", "store the time as the earliest one of the next start");
  clock->group("");
  clock->callback([&code] { code = keep_clock(); });
}

}  // namespace

void add_system_actions(host::HelperActions& actions) {
  add_appliance_action(actions, "add-admin-key", add_admin_key);
  add_appliance_action(actions, "list-admin-keys", list_admin_keys);
  add_appliance_action(actions, "remove-admin-key", remove_admin_key);
  add_appliance_action(actions, "power", set_power);
  add_appliance_action(actions, "reset", start_reset);
  add_appliance_action(actions, "reset-keys", list_reset_keys);
  add_appliance_action(actions, "import-settings", import_settings);
  add_appliance_action(actions, "forget-recovery-key", forget_recovery_key);
}

void add_system_verbs(CLI::App& app, int& code) {
  auto o = std::make_shared<SystemOptions>();
  o->socket = settings::kServiceSocket;
  add_machine_verbs(app, o, code);

  CLI::App* first = app.add_subcommand("firstboot", "prepare the appliance; started by systemd at each boot");
  CLI::Option* now =
      first->add_flag("--import", o->import, "import the new and changed settings of a stick or the FAT partition now");
  now->required(over_ssh());
  first->add_flag("--again", o->again, "also import unchanged files; with a stick, only its own")->needs(now);
  add_confirm_options(*first, o->confirm, o->no_confirm);
  for (const char* name : {"--confirm", "--no-confirm"}) first->get_option(name)->needs(now);
  first->footer(
      "Over SSH, the default is --confirm 5m. It covers the configuration and its files, but not SSH keys and network "
      "files.");
  first->callback([o, &code] {
    if (over_ssh() && !o->no_confirm && o->confirm.empty()) o->confirm = kConfirmDefault;
    code = first_boot(*o);
  });

  CLI::App* reset = app.add_subcommand("reset", "delete the configuration, the data or everything, and restart");
  reset->add_option("WHAT", o->what, "config, state or all")->required();
  reset->add_flag("--yes", o->yes, "do not ask");
  reset->add_flag("--discard-events", o->discard_events, "also delete events that are not delivered yet");
  reset->callback([o, &code] { code = reset_machine(*o); });

  CLI::App* console = app.add_subcommand("console", "status page and menu for a person at the machine");
  console->add_option("--socket", o->socket, "Unix socket of the node")->capture_default_str();
  console->add_option("-c,--config", o->config, "configuration file")->capture_default_str();
  console->callback([o, &code] { code = host::run_console({PH_VERSION, o->socket, o->config}); });
}

}  // namespace ph::cli
