#include "host/system/first_boot.h"

#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <filesystem>

#include "core/settings/tree.h"
#include "host/helper/command.h"
#include "host/helper/durable_file.h"
#include "host/system/clock.h"
#include "host/system/data_disk.h"
#include "host/system/hypervisor.h"
#include "host/system/instance.h"
#include "host/system/machine.h"
#include "host/system/node_units.h"
#include "host/system/places.h"
#include "host/system/reset.h"
#include "host/system/reset_keys.h"
#include "host/system/volumes.h"
#include "io/config_file.h"

namespace ph::host {
namespace {

constexpr std::string_view kClockRaised = "/run/posthouse-system/clock-raised";
constexpr size_t kHostKeyMax = 16 * 1024;
constexpr size_t kFaultMax = 4096;

/// The credentials that systemd passes to this service, and all volumes with settings. Volumes stay mounted as long as
/// `mounted` exists.
std::vector<SettingsSource> find_sources(bool always, std::vector<MountedVolume>& mounted,
                                         std::vector<std::string>& errors) {
  std::vector<SettingsSource> out;
  if (const char* credentials = std::getenv("CREDENTIALS_DIRECTORY"))
    out.push_back({"credentials", credentials, "posthouse.", {}, true});
  // A stick needs some seconds after power-on, a CD on a slow machine half a minute. Later starts do not wait, because
  // the daemon starts after this service; a stick that appears too late can be imported at the console. If the wait
  // fails, the volumes that exist are used.
  const bool waits = always || ::access(std::string(kProvisioned).c_str(), F_OK) != 0;
  if (waits) wait_for_devices();
  auto volumes = find_settings_volumes();
  // The exception is the volume of a hypervisor, which may have a new address for this start.
  if (!waits && volumes && std::ranges::none_of(*volumes, &Volume::hypervisor) && expects_hypervisor_volume("")) {
    wait_for_devices();
    volumes = find_settings_volumes();
  }
  if (!volumes) {
    errors.push_back(volumes.error().to_string());
    return out;
  }
  mounted.reserve(volumes->size());  // sources refer to their volumes
  for (const Volume& volume : *volumes) {
    auto mount = MountedVolume::mount(volume);
    if (!mount) {
      errors.push_back(mount.error().to_string());
      continue;
    }
    mounted.push_back(std::move(*mount));
    const MountedVolume* own = &mounted.back();
    out.push_back({volume.name, own->directory(), "", [own] { return own->make_writable(); }, volume.hypervisor});
    out.back().serial = volume.serial;
    std::error_code missing;
    out.back().stick = !volume.hypervisor && std::filesystem::canonical(kOwnSettings, missing) != volume.device;
  }
  return out;
}

/// For the clone of a virtual machine, and for a medium that installs one machine after another.
Result<> renew_identity_of_copy(std::vector<SettingsSource>& sources) {
  const bool reused = moved_on_other_hardware();
  if (compare_instance("", sources) != InstanceChange::copied && !reused) return {};
  const Result<> left = leave_template("");
  PH_TRY(create_host_keys(std::string(kHostKeys)));  // also after a failure, or sshd would have none
  (void)run_command({"systemctl", "--no-block", "try-restart", "systemd-journald.service"});  // for the new machine id
  // Senders with one node id take each other's connection, and a receiver refuses the id under a second certificate
  // name. A member of a cluster keeps its id: it may only have moved to another hypervisor, and would lose its place.
  const std::string text = io::read_config_text(std::string(kConfiguration)).value_or("");
  if (reused || !settings::read_tree(text).find("cluster")) PH_TRY(become_new_node());
  return left;
}

}  // namespace

Result<> create_host_keys(const std::string& directory) {
  std::error_code failed;
  std::filesystem::create_directories(directory, failed);
  std::filesystem::permissions(directory, std::filesystem::perms::owner_all, failed);
  for (const std::string type : {"ed25519", "ecdsa"}) {
    const std::string file = directory + "/ssh_host_" + type + "_key", fresh = directory + "/new";
    if (::access(file.c_str(), F_OK) == 0 && ::access((file + ".pub").c_str(), F_OK) == 0) continue;
    for (const std::string& old : {fresh, fresh + ".pub"}) std::filesystem::remove(old, failed);
    PH_TRY(run_checked({"ssh-keygen", "-q", "-t", type, "-N", "", "-C", "posthouse", "-f", fresh}));
    PH_ASSIGN(const std::string secret, read_file(fresh, kHostKeyMax));
    PH_ASSIGN(const std::string open, read_file(fresh + ".pub", kHostKeyMax));
    PH_TRY(replace_file(file, secret, {0600, ::geteuid(), ::getegid()}));
    PH_TRY(replace_file(file + ".pub", open, {0644, ::geteuid(), ::getegid()}));
    for (const std::string& old : {fresh, fresh + ".pub"}) std::filesystem::remove(old, failed);
  }
  return {};
}

std::optional<settings::System> prepared_system() {
  std::vector<std::string> ignored;  // the import reports them
  std::vector<MountedVolume> mounted;
  return system_in(find_sources(true, mounted, ignored));
}

Result<std::string> preview_reset_keys() {
  std::vector<std::string> errors;
  std::vector<MountedVolume> mounted;
  std::vector<SettingsSource> sources = find_sources(true, mounted, errors);
  // systemd passes credentials only to the service of the first boot. Those of a virtual machine or of a container
  // stay here.
  for (const char* directory : {"/run/credentials/@system", "/run/host/credentials"})
    if (::access(directory, F_OK) == 0)
      sources.insert(sources.begin(), {"credentials", directory, "posthouse.", {}, true});
  PH_ASSIGN(std::string text, describe_keys_after_reset("", std::move(sources)));
  for (const std::string& error : errors) text += "A volume that may have further keys was not read: " + error + "\n";
  return text;
}

ProvisioningReport first_boot(const ImportOptions& options) {
  std::vector<std::string> errors;
  const auto note = [&errors](const auto& result) {
    if (!result) errors.push_back(result.error().to_string());
  };
  std::error_code failed;
  std::filesystem::create_directories("/run/posthouse-system", failed);
  if (const std::string raised(kClockRaised); ::access(raised.c_str(), F_OK) != 0) {
    note(raise_clock(std::string(kClock)));
    note(replace_file(raised, "", {0644, 0, 0}));
  }
  if (const auto fault = read_file(std::string(kEncryptionFault), kFaultMax))
    errors.push_back("the data partition is not encrypted: " + *fault);
  // A reset or an import would miss the data. This service runs again when their disk is mounted.
  if (!check_data_disk()) return {};
  const auto reset = perform_reset("", errors);
  note(reset);
  // Directories that a reset deleted get their owners and rights again. Other files of tmpfiles.d name directories that
  // this service may not change. In this order, the appliance's line for /etc/posthouse applies.
  if (reset && *reset)
    note(run_checked({"systemd-tmpfiles", "--create", "posthouse-appliance.conf", "posthouse.conf"}));
  note(complete_adoption(options.apply));
  note(create_host_keys(std::string(kHostKeys)));
  ProvisioningReport report;
  {
    std::vector<MountedVolume> mounted;
    std::vector<SettingsSource> sources = find_sources(options.requested, mounted, errors);
    if (!options.requested) note(renew_identity_of_copy(sources));
    report = provision("", sources, options);
    if (!options.requested) note(record_instance("", sources));
    note(record_hypervisor_volume("", std::ranges::any_of(mounted, &MountedVolume::from_hypervisor)));
  }
  note(set_imported_hostname());
  report.errors.insert(report.errors.begin(), errors.begin(), errors.end());
  if (!report.errors.empty() || !report.imported.empty())
    note(replace_file(std::string(kProvisioningReport), report.to_string(), {0644, 0, 0}));
  return report;
}

}  // namespace ph::host
