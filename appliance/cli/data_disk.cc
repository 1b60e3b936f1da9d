#include "cli/data_disk.h"

#include <unistd.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <memory>

#include "cli/cli.h"
#include "cli/helper.h"
#include "cli/install.h"
#include "host/revisions/revert_timer.h"
#include "host/system/data_disk.h"
#include "host/system/node_units.h"
#include "host/update/actions.h"
#include "host/update/data_partition.h"
#include "host/update/new_data_disk.h"
#include "host/update/recovery_key.h"

namespace ph::cli {
namespace {

constexpr ErrorCode kDataNotMoved{"system.data_not_moved"};
constexpr size_t kRecoveryKeyInputMax = 1024;

/// Returns when the move is decided. The lock of the revisions must be held.
Result<> copy_to_data_disk(const update::Machine& machine, const std::string& disk, update::CopyOptions options,
                           const host::Progress& progress) {
  if (host::has_data_disk()) return fail(kDataNotMoved, "the data are on a data disk already; enlarge that disk");
  PH_ASSIGN(const host::DataDiskContent content, host::DataDiskContent::assemble());
  options.data = {content.directory(), {content.directory() + "/config/posthouse.toml"}};
  PH_ASSIGN(const std::string uuid, update::write_data_disk(machine, disk, options, progress));
  return host::record_data_disk(uuid);
}

host::HelperAnswer move_to_data_disk(const host::HelperRequest& request, const host::Progress& progress) {
  const auto machine = update::find_machine();
  if (!machine) return update::answer_of(machine.error());
  const auto write = [&](const std::string& disk, update::CopyOptions options) {
    return copy_to_data_disk(*machine, disk, std::move(options), progress);
  };
  const auto conclude = [](const std::string& disk, const Result<>& written) -> host::HelperAnswer {
    // Only the record counts, also if its write has reported an error.
    const Result<> moved = host::has_data_disk() ? host::attach_data_disk() : written;
    if (!moved) return update::answer_of(moved.error());
    return {kDone, "The data are on " + disk + ". The old copy is being erased.", {{"schema", 1}, {"disk", disk}}};
  };
  return copy_to_disk(request, progress, {.write = write, .conclude = conclude, .resumes = true});
}

Result<> unlock_data_disk(host::HelperRequest& request) {
  if (host::check_data_disk()) return fail(update::data_errors::locked, "this machine waits for no data disk");
  PH_ASSIGN(std::string typed, request.body.read_all());
  std::erase(typed, '\n');
  const std::string key = update::normal_recovery_key(typed);
  if (key.empty()) return fail(update::data_errors::locked, "a recovery key has 8 groups of 8 letters");
  PH_ASSIGN(const std::string partition, host::data_disk_partition());
  PH_TRY(update::seal_with_recovery_key(partition, key));
  return host::attach_data_disk();
}

}  // namespace

void add_data_disk_actions(host::HelperActions& actions) {
  actions.add("data-disk", 0, move_to_data_disk);
  actions.add("unlock-data-disk", kRecoveryKeyInputMax, [](host::HelperRequest& request, const host::Progress&) {
    const auto unlocked = unlock_data_disk(request);
    return unlocked ? host::HelperAnswer{kDone, "The TPM of this machine now unlocks the data disk.", {}}
                    : update::answer_of(unlocked.error());
  });
}

void refuse_changes_without_data_disk(host::HelperActions& actions) {
  static constexpr std::string_view kWithoutData[] = {"add-admin-key",    "forget-recovery-key",
                                                      "image-disks",      "image-list",
                                                      "list-admin-keys",  "power",
                                                      "remove-admin-key", "reset",
                                                      "reset-keys",       "set-time",
                                                      "show-log",         "support",
                                                      "unlock-data-disk"};
  if (const auto mounted = host::check_data_disk(); !mounted)
    actions.refuse(mounted.error().detail + "; `posthouse status` has the remedy",
                   [](std::string_view name) { return std::ranges::count(kWithoutData, name) > 0; });
}

void add_data_disk_verbs(CLI::App& system, int& code) {
  struct Options {
    std::string disk;
    bool yes = false, json = false;
  };
  const auto o = std::make_shared<Options>();
  CLI::App* move = system.add_subcommand("data-disk", "move the node's data and configuration to a disk of their own");
  move->add_option("DISK", o->disk, "name of the disk, such as sdb; `posthouse image disks` lists them")->required();
  move->add_flag("--yes", o->yes, "overwrite a disk that contains data");
  move->add_flag("--json", o->json, "as JSON");
  move->footer("The node stops during the copy. After an interruption, run the command again.");
  move->callback([o, &code] { code = perform("data-disk", {{"disk", o->disk}, {"overwrite", o->yes}}, -1, o->json); });
  system.add_subcommand("unlock-data-disk", "open an encrypted data disk with its recovery key, from standard input")
      ->callback([&code] { code = perform("unlock-data-disk", {}, STDIN_FILENO, false); });
}

}  // namespace ph::cli
