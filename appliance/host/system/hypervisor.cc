#include "host/system/hypervisor.h"

#include <fmt/core.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <filesystem>
#include <map>
#include <optional>

#include "core/settings/system.h"
#include "host/helper/durable_file.h"
#include "host/system/instance.h"
#include "host/system/instance_data.h"
#include "io/text_file.h"
#include "port/files.h"

namespace ph::host {
namespace {

constexpr size_t kHypervisorFileMax = 256 * 1024;
constexpr size_t kHypervisorCopyMax = 2 * kHypervisorFileMax;  // text in UTF-16 can grow as UTF-8
constexpr std::string_view kNetworkConfig = "network-config";
constexpr std::string_view kNetworkData = "openstack/latest/network_data.json";
constexpr std::string_view kMetaData = "meta-data";
constexpr std::string_view kOpenStackMetaData = "openstack/latest/meta_data.json";
constexpr const char* kBaselinePending = "pending\n";
constexpr const char* kBaselineTaken = "taken\n";

std::string copy_path(const std::string& root, std::string_view name) {
  return root + std::string(kHypervisorState) + "/" + std::string(name);
}

std::string read_copy(const std::string& root, std::string_view name) {
  return read_file(copy_path(root, name), kHypervisorCopyMax).value_or(std::string());
}

/// Writes only if the text has changed, because this runs at each start.
Result<> write_copy(const std::string& root, std::string_view name, const std::string& text) {
  if (read_copy(root, name) == text) return {};
  if (text.empty()) return remove_file(copy_path(root, name));
  const std::filesystem::path directory = root + std::string(kHypervisorState);
  if (std::error_code failed; std::filesystem::create_directories(directory, failed))
    PH_TRY(sync_directory(directory.parent_path().string()));
  return replace_file(copy_path(root, name), text, {0644, ::geteuid(), ::getegid()});
}

Result<std::string> read_from(const SettingsSource& source, std::string_view name) {
  return io::read_text(source.file(name), kHypervisorFileMax);
}

bool is_missing(const Result<std::string>& text) {
  return !text && text.error().code == port::file_errors::not_found;
}

NetworkFormat format_of(std::string_view name) {
  if (name == kNetworkConfig) return NetworkFormat::cloud_init;
  return name == kNetworkData ? NetworkFormat::openstack : NetworkFormat::interfaces;
}

struct NetworkFile {
  const SettingsSource* source;
  std::string name;  // empty: the hypervisor describes no network
  Result<std::string> text;
};

std::optional<NetworkFile> find_network_file(const std::vector<SettingsSource>& sources) {
  std::optional<NetworkFile> out;
  for (const SettingsSource& source : sources) {
    if (!source.hypervisor) continue;
    for (const std::string_view name : {kNetworkConfig, kNetworkData})
      if (auto text = read_from(source, name); !is_missing(text))
        return NetworkFile{&source, std::string(name), std::move(text)};
    const auto meta_data = read_from(source, kOpenStackMetaData);
    if (!is_missing(meta_data)) {
      if (!meta_data) return NetworkFile{&source, std::string(kOpenStackMetaData), meta_data};
      const InstanceData data = read_openstack_meta_data(*meta_data);
      if (!data.network_file.empty())
        return NetworkFile{&source, data.network_file, read_from(source, data.network_file)};
      if (!data.damage.empty())
        return NetworkFile{&source, std::string(kOpenStackMetaData),
                           fail(kInvalidDocument, std::string(kOpenStackMetaData) + data.damage)};
    }
    if (!out && (meta_data || read_from(source, kMetaData))) out = NetworkFile{&source, "", std::string()};
  }
  return out;
}

/// Returns true if the network of the next volume is one that version 0.1.0 has ignored.
bool lacks_baseline(const std::string& root) {
  if (const std::string baseline = read_copy(root, "baseline"); !baseline.empty()) return baseline == kBaselinePending;
  // Version 0.2.0 leaves one of these files, unless its volume has no network.
  return std::ranges::all_of(std::array{"network", "examined", "no-volume"},
                             [&](const char* name) { return read_copy(root, name).empty(); });
}

/// Returns the content of the copies `network` and `examined`.
std::string copy_of(const NetworkFile& file) {
  return file.name.empty() ? "" : file.name + "\n" + (file.text ? *file.text : file.text.error().to_string());
}

/// Records the file as examined, without using it. The order of the writes makes a power cut harmless.
Result<> take_baseline(const std::string& root, const std::optional<NetworkFile>& file) {
  PH_TRY(write_copy(root, "baseline", kBaselinePending));
  if (!file || !file->text) return {};
  PH_TRY(write_copy(root, "examined", copy_of(*file)));
  return write_copy(root, "baseline", kBaselineTaken);
}

struct InstanceFile {
  std::string_view name;
  InstanceData data;
};

/// Returns the user data and the meta data of a source, with the keys of its administrators in `keys`.
std::vector<InstanceFile> instance_files(const SettingsSource& source, ProvisioningReport& report) {
  std::vector<InstanceFile> out;
  bool allows_keys = true;
  const auto add = [&](std::string_view name, InstanceData (*read)(std::string_view)) {
    const auto text = read_from(source, name);
    if (!text && !is_missing(text)) report.errors.push_back(source.name + ": " + text.error().to_string());
    if (!text) return;
    out.push_back({name, read(*text)});
    if (!allows_keys) out.back().data.keys.clear();
    allows_keys = allows_keys && out.back().data.allows_meta_keys;
  };
  add("user-data", read_user_data);
  add(kOpenStackUserData, read_user_data);
  if (source.hypervisor) {
    add(kMetaData, read_meta_data);
    add(kOpenStackMetaData, read_openstack_meta_data);
    add("vendor-data", read_vendor_data);
  }
  // Users without stated rights are the administrators only if the source has no others.
  const bool has_others = read_from(source, "authorized_keys") ||
                          std::ranges::any_of(out, [](const InstanceFile& file) { return !file.data.keys.empty(); });
  for (auto& [name, data] : out) {
    if (has_others)
      data.faults.insert(data.faults.end(), data.user_faults.begin(), data.user_faults.end());
    else
      data.keys = data.user_keys;
  }
  return out;
}

}  // namespace

std::vector<InstanceKeys> instance_keys(const SettingsSource& source) {
  std::vector<InstanceKeys> out;
  ProvisioningReport ignored;  // import_instance() reports the faults
  for (auto& [name, data] : instance_files(source, ignored)) out.push_back({std::string(name), std::move(data.keys)});
  return out;
}

void import_instance(const std::string& root, const std::vector<const SettingsSource*>& sources,
                     ProvisioningReport& report) {
  bool named = false;
  for (const SettingsSource* source : sources) {
    for (const auto& [name, data] : instance_files(*source, report)) {
      for (const std::string& fault : data.faults)
        report.errors.push_back(fmt::format("{}: {}{}", source->name, name, fault));
      if (!source->hypervisor || source->instance == InstanceChange::edited) continue;
      named = named || data.preserve_hostname;
      if (named || data.hostname.empty()) continue;
      named = true;
      if (const auto stored = write_copy(root, "hostname", data.hostname + "\n"))
        report.imported.push_back("host name " + data.hostname + " from " + source->name);
      else
        report.errors.push_back(stored.error().to_string());
    }
  }
}

std::string instance_id(const SettingsSource& source) {
  if (!source.hypervisor) return {};
  if (const auto text = read_from(source, kMetaData)) return read_meta_data(*text).id;
  return read_openstack_meta_data(read_from(source, kOpenStackMetaData).value_or("{}")).id;
}

void import_guest_network(const std::string& root, const std::vector<SettingsSource>& sources, bool again,
                          ProvisioningReport& report) {
  const std::optional<NetworkFile> file = find_network_file(sources);
  const bool updated = !again && lacks_baseline(root);
  if (const auto stored = updated ? take_baseline(root, file) : write_copy(root, "baseline", kBaselineTaken); !stored)
    report.errors.push_back(stored.error().to_string());
  if (!file || updated) return;
  const std::string& source = file->source->name;
  const std::string copy = copy_of(*file);
  const std::string examined = read_copy(root, "examined");
  const bool had_network = !read_copy(root, "network").empty();
  if (copy == examined && !had_network && !again) return;
  const auto network = file->text ? read_guest_network(format_of(file->name), *file->text)
                                  : Result<GuestNetwork>(std::unexpected(file->text.error()));
  if (network) {
    if (const auto stored = write_copy(root, "network", copy); !stored) {
      report.errors.push_back(stored.error().to_string());
      return;
    }
  }
  if (copy == examined && (!again || copy.empty())) return;
  if (!network) {
    report.errors.push_back(source + ": " + file->name + " is invalid, " +
                            (had_network ? "the previous one is used\n" : "DHCP is used\n") +
                            (file->text ? file->name + ":" + network.error().detail : network.error().to_string()));
  } else {
    for (const std::string& text : network->unsupported)
      report.errors.push_back(fmt::format("{}: {}:{}", source, file->name, text));
    report.imported.push_back((copy.empty() ? "the removal of the network" : file->name) + " from " + source);
  }
  if (const auto stored = write_copy(root, "examined", copy); !stored)
    report.errors.push_back(stored.error().to_string());
}

std::string default_hostname(const std::string& root) {
  std::string name = read_copy(root, "hostname");
  if (name.ends_with('\n')) name.pop_back();
  return settings::is_hostname(name) ? name : "posthouse";
}

GuestNetwork stored_guest_network(const std::string& root) {
  const std::string copy = read_copy(root, "network");
  const size_t end = copy.find('\n');
  if (end == copy.npos) return {};
  return read_guest_network(format_of(copy.substr(0, end)), copy.substr(end + 1)).value_or(GuestNetwork{});
}

std::vector<std::string> ethernet_cards(const std::string& root) {
  std::multimap<std::string, std::string> by_bus;
  std::error_code missing;
  for (const auto& entry : std::filesystem::directory_iterator(root + "/sys/class/net", missing)) {
    if (std::filesystem::exists(entry.path() / "device", missing) &&
        read_file((entry.path() / "type").string(), 4096) == "1\n")  // ARPHRD_ETHER
      by_bus.emplace(std::filesystem::canonical(entry.path(), missing).string(), entry.path().filename().string());
  }
  std::vector<std::string> out;
  for (auto& [bus, name] : by_bus) out.push_back(std::move(name));
  return out;
}

bool expects_hypervisor_volume(const std::string& root) {
  return read_copy(root, "no-volume") != hardware_line(root);
}

Result<> record_hypervisor_volume(const std::string& root, bool present) {
  return write_copy(root, "no-volume", present ? "" : hardware_line(root));
}

}  // namespace ph::host
