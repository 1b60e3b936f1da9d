#include "cli/install.h"

#include <algorithm>
#include <cstdio>
#include <filesystem>

#include "cli/cli.h"
#include "host/inventory/inventory.h"
#include "host/revisions/revert_timer.h"
#include "host/revisions/revision_log.h"
#include "host/revisions/stored_credentials.h"
#include "host/system/data_disk.h"
#include "host/system/node_units.h"
#include "host/update/actions.h"
#include "host/update/bootable_disk.h"
#include "io/config_file.h"

namespace ph::cli {
namespace {

std::vector<std::string> paths_of_settings() {
  const std::string text = io::read_config_text(kServiceConfiguration).value_or("");
  std::vector<std::string> out = {kServiceConfiguration};
  for (const host::ConfigFile& file : host::config_files(text, std::string(host::kConfigDirectory)))
    out.push_back(file.path);
  for (const host::MachineFile& file : host::machine_files({"", host::configured_data_dir(), true}))
    out.push_back(file.path);
  return out;
}

host::HelperAnswer finish_install(const update::Machine& machine, const std::string& disk) {
  std::string text = "version " + machine.version + " is on " + disk +
                     ", with the identity, the settings and the waiting events of this machine\n"
                     "The node is stopped until the next start: remove the running medium and restart";
  if (const auto marked = host::finish_move(); !marked)
    text += "\nDo not start this medium again: " + marked.error().to_string();
  const auto entry = update::add_boot_entry(disk, machine.architecture);
  if (!entry) text += "\n" + entry.error().detail;
  return {
      kDone, std::move(text), {{"schema", 1}, {"disk", disk}, {"settings", true}, {"boot_entry", entry.has_value()}}};
}

host::HelperAnswer install_on_disk(const host::HelperRequest& request, const host::Progress& progress) {
  if (host::has_data_disk())
    return update::answer_of({"update.has_data_disk",
                              "the data are on a data disk; write the image to the new system disk, which adopts it"});
  const auto open = update::open_machine();
  if (!open) return update::answer_of(open.error());
  const auto write = [&](const std::string& disk, update::CopyOptions options) {
    options.data = {"/var", paths_of_settings()};
    return update::copy_system(open->machine, disk, options, progress);
  };
  const auto conclude = [&](const std::string& disk, const Result<>& written) {
    return written ? finish_install(open->machine, disk) : update::answer_of(written.error());
  };
  return copy_to_disk(request, progress, {write, conclude});
}

/// Stops the services that change data or settings. The copy gets the configuration in use, which its first start must
/// not take back, so a pending revision is confirmed.
Result<> stop_for_copy(host::RevisionLog& revisions, const host::Progress& progress) {
  if (const auto pending = revisions.pending()) {
    PH_TRY(host::keep_revision(revisions, pending->revision));
    progress("revision " + std::to_string(pending->revision) + " is confirmed");
  }
  return host::begin_move();
}

}  // namespace

host::HelperAnswer copy_to_disk(const host::HelperRequest& request, const host::Progress& progress,
                                const DiskCopy& copy) {
  const auto disk = update::find_disk(request.text("disk"));
  if (!disk) return update::answer_of(disk.error());
  // The lock excludes changes of the configuration, and a second copy.
  auto revisions = host::RevisionLog::open(host::revisions_of(kServiceConfiguration), 2s);
  if (!revisions) return update::answer_of(revisions.error());
  bool stopped = false;
  const auto stop = [&] {
    stopped = true;
    return stop_for_copy(*revisions, progress);
  };
  const Result<> written = copy.write(*disk, {request.flag("overwrite"), {}, stop});
  if (!written && !stopped) return update::answer_of(written.error());
  host::HelperAnswer answer = copy.conclude(*disk, written);
  if (written && !copy.resumes) return answer;
  if (const auto resumed = host::cancel_move(); !resumed) {
    answer.exit = kFailed;
    answer.text += "\nthe node has not started again: " + resumed.error().to_string();
  }
  return answer;
}

void add_install_action(host::HelperActions& actions) {
  actions.add("image-install", 0, install_on_disk);
}

void refuse_changes_after_install(host::HelperActions& actions) {
  static constexpr std::string_view kAllowed[] = {
      "backup.",        "config-boot", "config-ca",     "config-confirm", "config-diff", "config-files",
      "config-history", "image-disks", "image-install", "image-list",     "image-plan",  "list-admin-keys",
      "pki.show",       "power",       "reset",         "restart-node",   "show-log",    "support"};
  if (const std::string notice = host::moved_notice(); !notice.empty())
    actions.refuse(notice, [](std::string_view name) {
      return std::ranges::any_of(kAllowed, [name](std::string_view allowed) { return name.starts_with(allowed); });
    });
}

bool just_installed() {
  std::error_code denied;
  return std::filesystem::exists(host::kMoving, denied) && std::filesystem::exists(host::kMoved, denied);
}

}  // namespace ph::cli
