#include "host/system/machine.h"

#include <fmt/core.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <set>
#include <thread>

#include "base/log.h"
#include "base/saved_text.h"
#include "core/settings/parse.h"
#include "host/helper/command.h"
#include "host/helper/durable_file.h"
#include "host/inventory/admin_keys.h"
#include "host/system/data_disk.h"
#include "host/system/firewall.h"
#include "host/system/guest_network_files.h"
#include "host/system/hypervisor.h"
#include "host/system/places.h"
#include "host/system/volumes.h"
#include "io/config_file.h"
#include "io/posix_files.h"
#include "service/members/record_file.h"

namespace ph::host {
namespace {

constexpr std::string_view kSystemBundle = "/etc/ssl/certs/ca-certificates.crt";
constexpr std::string_view kApplied = "/run/posthouse-system/applied";
constexpr std::string_view kDefaultHostname = "posthouse";
constexpr size_t kLocalFileMax = 4 << 20;
constexpr size_t kImportedNetworksMax = 64;

std::string text_or_empty(const std::string& path) {
  auto text = read_file(path, kLocalFileMax);
  return text ? std::move(*text) : std::string();
}

/// Files of an earlier plan below `root`: those of networkd, whose directory other programs use, too, and others that
/// exist only if the configuration needs them.
std::vector<std::string> planned_files(const std::string& root) {
  std::vector<std::string> out;
  std::error_code missing;
  for (const auto& entry : std::filesystem::directory_iterator(root + std::string(kNetworkDirectory), missing))
    if (const std::string name = entry.path().filename().string(); name.find("-posthouse-") != name.npos)
      out.push_back(std::string(kNetworkDirectory) + "/" + name);
  std::ranges::sort(out);
  for (const std::string_view path : {kResolvedFile, kTimesyncdFile, kEnvironmentFile, kCaBundle, kConsumerKeys})
    if (std::filesystem::exists(root + std::string(path), missing)) out.emplace_back(path);
  return out;
}

/// Collects failures, so that one of them does not prevent the other steps.
class Steps {
 public:
  void run(const std::vector<std::string>& command) {
    if (auto done = run_checked(command); !done) fail(done.error().to_string());
  }
  void fail(std::string_view text) { faults_ += (faults_.empty() ? "" : "; ") + std::string(text); }
  const std::string& faults() const { return faults_; }

 private:
  std::string faults_;
};

bool is_active(const std::string& unit) {
  const auto state = run_command({"systemctl", "is-active", "--quiet", unit});
  return state && state->exit == 0;
}

/// The devices that networkd created from .netdev files that no longer hold.
std::vector<std::string> outdated_devices(const std::string& root, const std::vector<SystemFile>& files) {
  std::vector<std::string> out;
  for (const std::string& path : planned_files(root)) {
    if (!path.ends_with(".netdev")) continue;
    const std::string text = text_or_empty(root + path);
    const auto same = [&](const SystemFile& f) { return f.path == path && f.text == text; };
    const size_t at = text.find("\nName=");
    if (at == text.npos || std::ranges::any_of(files, same)) continue;
    out.push_back(text.substr(at + 6, text.find('\n', at + 6) - at - 6));
  }
  return out;
}

/// Services are restarted without waiting: some are ordered after this one, so systemd starts them when it has ended.
///
/// networkd reconfigures the devices whose .network file changed. It never changes a VLAN or bond that exists, so these
/// are deleted, and a new networkd creates them.
void activate_network(const std::vector<std::string>& outdated, Steps& steps) {
  if (::access("/run/systemd/netif/state", F_OK) != 0) return;  // at boot networkd starts later, with the new files
  // The kernel deletes a VLAN together with its parent.
  for (const std::string& device : outdated)
    if (::access(("/sys/class/net/" + device).c_str(), F_OK) == 0) steps.run({"networkctl", "delete", device});
  steps.run({"networkctl", "reload"});
  if (!outdated.empty()) steps.run({"systemctl", "--no-block", "restart", "systemd-networkd.service"});
}

void activate(const FileChanges& changes, const std::vector<std::string>& outdated, Steps& steps) {
  const auto changed = [&](std::string_view directory) {
    const auto inside = [&](const std::string& path) { return path.starts_with(directory); };
    return std::ranges::any_of(changes.written, inside) || std::ranges::any_of(changes.removed, inside);
  };
  if (changed(kNetworkDirectory)) activate_network(outdated, steps);
  for (const auto& [file, unit] :
       {std::pair(kResolvedFile, "systemd-resolved.service"), std::pair(kTimesyncdFile, "systemd-timesyncd.service")})
    if (changed(file) && is_active(unit)) steps.run({"systemctl", "--no-block", "try-restart", unit});
}

/// Returns the authorized keys of the user `consumer`. sshd and then a shell read the command, so a path with quotes
/// admits no key.
std::string consumer_keys(const settings::System& system, const std::string& data_dir) {
  std::string out;
  const std::string socket = settings::consumer_socket(data_dir);
  if (socket.find_first_of("'\"\\\r\n") != socket.npos) return out;
  for (const settings::ConsumerKeys& row : system.consumers)
    for (const std::string& key : row.keys)
      out += fmt::format("restrict,command=\"/usr/bin/posthouse ssh --consumer {} --socket '{}'\" {}\n", row.name,
                         socket, key);
  return out;
}

/// The node can write this file. If it is invalid, the ports of the cluster are closed.
members::Record stored_membership(const std::string& data_dir) {
  io::PosixFiles files;
  return members::read_record(files, data_dir).value_or(members::Record{});
}

struct MachineSettings {
  settings::Settings settings;  // always with [system]
  std::string fault;            // as of MachinePlan
};

MachineSettings parse_machine(std::string_view configuration, const std::string& hostname) {
  MachineSettings out;
  settings::Outcome outcome = settings::parse(configuration, hostname);
  if (outcome.settings) {
    out.settings = std::move(*outcome.settings);
  } else {
    std::erase_if(outcome.diagnostics, [](const auto& d) { return d.severity != settings::Severity::error; });
    out.fault = outcome.to_string("posthouse.toml");
    out.settings.system = settings::parse_system(configuration);
    out.settings.node.name = hostname;
  }
  if (!out.settings.system) out.settings.system.emplace();
  return out;
}

MachinePlan plan_parsed(const MachineSettings& parsed, const LocalState& local) {
  const settings::Settings& settings = parsed.settings;
  const settings::System system = with_present_names(*settings.system, local.card_facts);
  MachinePlan plan;
  plan.fault = parsed.fault;
  plan.hostname = hostname_of(settings);
  plan.firewall =
      firewall_ruleset(settings, local.membership ? local.membership(settings.node.data_dir) : members::Record{});
  plan.files = network_files(system);
  for (const SystemFile& imported : local.network)
    plan.files.push_back(
        {std::string(kNetworkDirectory) + "/" + std::string(kImportedNetworkPrefix) + imported.path, imported.text});
  for (SystemFile& file : guest_network_files(local.guest_network, system, local.cards))
    plan.files.push_back(std::move(file));
  for (SystemFile& file : service_files(system)) plan.files.push_back(std::move(file));
  plan.files.push_back(
      {std::string(kAuthorizedKeys),
       without_barred_keys(merged_keys(system.admin_keys, local.authorized_keys), local.removed_keys)});
  if (!system.consumers.empty())
    plan.files.push_back({std::string(kConsumerKeys), consumer_keys(system, settings.node.data_dir)});
  if (!system.ca_certificates.empty()) {
    std::string bundle = local.ca_bundle;
    for (const std::string& certificate : system.ca_certificates) bundle += "\n" + certificate;
    plan.files.push_back({std::string(kCaBundle), bundle + "\n"});
  }
  return plan;
}

}  // namespace

std::string merged_keys(const std::vector<std::string>& configured, std::string_view local) {
  std::string out;
  std::set<std::string, std::less<>> seen;
  auto add = [&](std::string_view line) {
    while (!line.empty() && (line.back() == '\r' || line.back() == ' ')) line.remove_suffix(1);
    if (line.empty() || line[0] == '#' || !seen.insert(std::string(line)).second) return;
    out.append(line).append("\n");
  };
  for (const std::string& key : configured) add(key);
  while (!local.empty()) add(take_line(local));
  return out;
}

MachinePlan plan_machine(std::string_view configuration, const LocalState& local) {
  return plan_parsed(parse_machine(configuration, local.hostname), local);
}

LocalState read_local_state(const std::string& root) {
  LocalState out;
  out.membership = [root](const std::string& data_dir) { return stored_membership(root + data_dir); };
  out.authorized_keys = text_or_empty(root + std::string(kLocalKeys));
  out.removed_keys = text_or_empty(root + std::string(kRemovedKeys));
  out.ca_bundle = text_or_empty(root + std::string(kSystemBundle));
  out.hostname = default_hostname(root);
  out.guest_network = stored_guest_network(root);
  out.cards = ethernet_cards(root);
  out.card_facts = read_card_facts(root);
  std::error_code missing;
  for (const auto& entry : std::filesystem::directory_iterator(root + std::string(kImportedNetworks), missing))
    if (entry.path().extension() == ".network" && out.network.size() < kImportedNetworksMax)
      out.network.push_back({entry.path().filename().string(), text_or_empty(entry.path().string())});
  std::ranges::sort(out.network, {}, &SystemFile::path);
  return out;
}

Result<FileChanges> write_files(const std::string& root, const std::vector<SystemFile>& files) {
  FileChanges out;
  for (const SystemFile& file : files) {
    const std::string path = root + file.path;
    if (const auto old = read_file(path, kLocalFileMax); old && *old == file.text) continue;
    std::error_code failed;
    std::filesystem::create_directories(std::filesystem::path(path).parent_path(), failed);
    PH_TRY(replace_file(path, file.text, {0644, ::geteuid(), ::getegid()}));
    out.written.push_back(file.path);
  }
  for (const std::string& path : planned_files(root)) {
    if (std::ranges::find(files, path, &SystemFile::path) != files.end()) continue;
    if (::unlink((root + path).c_str()) != 0) return fail_errno(system_errors::incomplete, path, errno);
    out.removed.push_back(path);
  }
  return out;
}

Result<> apply_system(const std::string& configuration_file) {
  const bool applied = ::access(std::string(kApplied).c_str(), F_OK) == 0;
  Steps steps;
  auto text = io::read_config_text(configuration_file);
  if (!text) steps.fail(text.error().to_string());
  const MachineSettings parsed = parse_machine(text.value_or(""), default_hostname(""));
  const settings::System& system = *parsed.settings.system;
  // udev loads the drivers and renames the cards.
  if (needs_card_order(stored_guest_network("")) || !cards_are_unchanged(system, read_card_facts("")))
    wait_for_devices();
  const LocalState local = read_local_state("");
  const MachinePlan plan = plan_parsed(parsed, local);
  if (!plan.fault.empty() && applied) return fail(system_errors::invalid, "nothing was changed\n" + plan.fault);
  if (!plan.fault.empty()) steps.fail(plan.fault);
  if (auto loaded = load_firewall(plan.firewall); !loaded) {
    const FirewallFailure& failure = loaded.error();
    if (!failure.closed) return fail(system_errors::no_firewall, "no network is configured: " + failure.error.detail);
    steps.fail("firewall: " + failure.error.detail);
  }
  if (::sethostname(plan.hostname.data(), plan.hostname.size()) != 0) steps.fail("the host name cannot be set");
  const std::vector<std::string> outdated = outdated_devices("", plan.files);
  auto changes = write_files("", plan.files);
  if (changes)
    activate(*changes, outdated, steps);
  else
    steps.fail(changes.error().to_string());
  for (const auto& [name, now] : renamed_cards(system, local.card_facts))
    if (!now.empty()) log_info("card_renamed", {{"configured", name}, {"present", now}});
  // A full disk must not fail the change that would free it.
  if (const auto kept = remember_cards("", system, local.card_facts, !applied && plan.fault.empty()); !kept)
    log_warn("cards_not_saved", {{"error", kept.error().to_string()}});
  if (const auto kept = text && plan.fault.empty() ? share_settings_between_disks(*text) : Result<>(); !kept)
    log_warn("spare_settings_not_saved", {{"error", kept.error().to_string()}});
  if (!steps.faults().empty()) {
    PH_TRY(replace_file(std::string(kApplyFault), steps.faults(), {0644, 0, 0}));
    return fail(system_errors::incomplete, steps.faults());
  }
  PH_TRY(remove_file(std::string(kApplyFault)));
  PH_TRY(replace_file(std::string(kApplied), "", {0644, 0, 0}));
  return {};
}

Result<> set_imported_hostname() {
  const LocalState local{.hostname = default_hostname("")};
  if (local.hostname == kDefaultHostname) return {};
  const std::string name = plan_machine(io::read_config_text(std::string(kConfiguration)).value_or(""), local).hostname;
  if (name != io::host_name() && ::sethostname(name.data(), name.size()) != 0)
    return fail_errno(system_errors::incomplete, "host name", errno);
  return {};
}

Result<> follow_members(const std::string& configuration_file) {
  constexpr uint64_t kRoundsPerReload = 60;  // a concurrent apply_system() may have loaded older members
  std::string parsed, loaded;
  std::optional<settings::Settings> settings;
  for (uint64_t round = 0;; ++round, std::this_thread::sleep_for(1s)) {
    PH_ASSIGN(std::string text, io::read_config_text(configuration_file));
    if (text != parsed) settings = settings::parse(text, default_hostname("")).settings;
    parsed = std::move(text);
    if (!settings) continue;
    if (!settings->cluster.enabled()) return {};
    std::string ruleset = firewall_ruleset(*settings, stored_membership(settings->node.data_dir));
    if (ruleset == loaded && round % kRoundsPerReload != 0) continue;
    if (auto ok = load_firewall(ruleset); !ok) return std::unexpected(std::move(ok.error().error));
    loaded = std::move(ruleset);
  }
}

}  // namespace ph::host
