#include "host/fleet/operator_devices.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <sys/file.h>
#include <unistd.h>

#include <cerrno>
#include <charconv>
#include <filesystem>
#include <map>

#include "base/ascii.h"
#include "base/counted.h"
#include "base/csv.h"
#include "base/mask.h"
#include "base/name.h"
#include "base/printable.h"
#include "base/utf8.h"
#include "core/fleet/value_table.h"
#include "core/security/device_login.h"
#include "core/security/rows.h"
#include "core/settings/units.h"
#include "host/fleet/file_packer.h"
#include "host/helper/durable_file.h"
#include "io/clock.h"
#include "io/text_file.h"
#include "io/tls/crypto.h"
#include "io/tls/device_certificates.h"
#include "io/tls/fleet_keys.h"
#include "io/write_all.h"
#include "service/broker/credentials.h"

namespace ph::host {
namespace {

using fleet::kBadDevices;

constexpr uint32_t kOfflineSeconds = 3600;

struct KeptDevice {
  uint32_t offline_seconds = kOfflineSeconds;
  std::string secret;

  ByteView hash() const { return ByteView(secret).substr(std::min(secret.size(), fleet::kDeviceTokenSize)); }
  bool operator==(const KeptDevice&) const = default;
};
using KeptDevices = std::map<std::string, KeptDevice>;

Result<WantedDevice> wanted_device(const csv::Cells& columns, const csv::Cells& cells) {
  const auto cell = [&](std::string_view column) {
    const auto index = static_cast<size_t>(std::ranges::find(columns, column) - columns.begin());
    return index < std::min(columns.size(), cells.size()) ? cells[index] : std::string();
  };
  WantedDevice out{
      .gateway = cell("gateway"), .name = cell("name"), .password = cell("password"), .hash = cell("password_hash")};
  const std::string credential = ascii_lower(cell("credential"));
  const bool given = !out.password.empty() || !out.hash.empty();
  if (!credential.empty() && credential != "password" && credential != "certificate")
    return fail(kBadDevices, "the credential must be password or certificate, not " + printable(cell("credential")));
  if (given && credential == "certificate") return fail(kBadDevices, "a device with a certificate has no password");
  if (given || !credential.empty()) out.has_password = given || credential == "password";
  if (!is_utf8(out.password)) return fail(kBadDevices, "the password is not UTF-8; save the table as CSV UTF-8");
  if (!out.hash.empty()) {
    if (!out.password.empty()) return fail(kBadDevices, "the device has both password and password_hash");
    PH_ASSIGN(const security::PasswordHash hash, security::parse_password_hash(out.hash));
    out.hash = hash.to_string();
  }
  if (const std::string after = cell("offline_after"); !after.empty()) {
    PH_ASSIGN(out.offline_seconds, read_offline_after(after));
  }
  return out;
}

/// Writes a file without a sync, which would take minutes for a large import.
Result<> write_device_file(const std::string& path, ByteView bytes) {
  const int descriptor = ::open(path.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW, 0600);
  const bool written = descriptor >= 0 && io::write_all(descriptor, bytes);
  const int os_error = errno;
  if (descriptor >= 0) ::close(descriptor);
  return written ? Result<>() : fail_errno(kBadDevices, path, os_error);
}

class DeviceSigner {
 public:
  DeviceSigner(const DeviceOptions& options, std::set<std::string>& warnings)
      : options_(options), warnings_(warnings) {}
  DeviceSigner(const DeviceSigner&) = delete;
  DeviceSigner& operator=(const DeviceSigner&) = delete;
  ~DeviceSigner() {
    if (folder_ >= 0) ::close(folder_);
  }

  /// Reads the groups and the key. Two commands in one directory take turns.
  Result<> open() {
    const std::string file = path("fleet.toml");
    PH_ASSIGN(const std::string text, io::read_text(file));
    settings::Diagnostics diagnostics;
    groups_ = settings::read_fleet_groups(text, diagnostics);
    if (diagnostics.errors() > 0) return fail(kBadDevices, file + " has errors, which `posthouse fleet sign` lists");
    PH_ASSIGN(key_, io::read_private_key(options_.key.empty() ? path("plan.key") : options_.key));
    PH_ASSIGN(const std::string public_key, io::public_key_of(key_));
    signer_ = io::key_fingerprint(public_key);
    for (const settings::FleetGroup& group : groups_) {
      PH_ASSIGN(const std::string table, io::read_text(path(group.gateways)));
      const auto rows = fleet::read_value_table(table);
      if (!rows) return fail(kBadDevices, path(group.gateways) + ": " + rows.error().detail);
      packers_.push_back(std::make_unique<FilePacker>(options_.directory, group, settings::Value{}, key_));
      for (const fleet::ValueRow& row : *rows) packer_of_[row.name] = packers_.back().get();
    }
    folder_ = ::open(options_.directory.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (folder_ < 0 || ::flock(folder_, LOCK_EX) != 0) return fail_errno(kBadDevices, options_.directory, errno);
    serial_ = static_cast<uint64_t>(to_unix_ms(io::wall_now()));
    return {};
  }

  Result<> add(const std::string& gateway, const std::vector<const WantedDevice*>& devices) {
    if (!packer_of_.contains(gateway))
      return fail(kBadDevices, "no group of " + path("fleet.toml") + " has the gateway " + printable(gateway));
    PH_ASSIGN(KeptDevices kept, read_list(gateway));
    KeptDevices chosen;
    bool changed = false;
    for (const WantedDevice* wanted : devices) {
      if (!is_name(wanted->name))
        return fail(kBadDevices,
                    "the name \"" + printable(wanted->name.substr(0, 80)) + "\" is not " + std::string(kNameRule));
      if (chosen.contains(wanted->name)) return fail(kBadDevices, gateway + "/" + wanted->name + " is there twice");
      KeptDevice& device = kept[wanted->name];
      const KeptDevice before = device;
      PH_TRY(provide(*wanted, device));
      device.offline_seconds = wanted->offline_seconds.value_or(device.offline_seconds);
      changed = changed || device != before;
      chosen[wanted->name] = device;
    }
    if (kept.size() > fleet::kGatewayDevicesMax)
      return fail(kBadDevices, fmt::format("{} would have more than {} devices", gateway, fleet::kGatewayDevicesMax));
    if (changed) lists_[gateway] = std::move(kept);
    return sign(gateway, chosen);
  }

  Result<> sign_again(const std::string& mask) {
    for (const auto& [gateway, packer] : packer_of_) {
      if (!mask_matches(mask, gateway)) continue;
      PH_ASSIGN(const KeptDevices kept, read_list(gateway));
      PH_TRY(sign(gateway, kept));
    }
    return {};
  }

  /// Writes the files, so an earlier error has changed none.
  Result<fleet::DeviceBundle> finish() {
    if (bundle_.batches.empty()) return fail(kBadDevices, "there are no such devices");
    if (peer::pack(bundle_).size() > fleet::kBundleMax)
      return fail(kBadDevices, "the devices exceed 32 MiB; take fewer gateways at once");
    if (!lists_.empty()) PH_TRY(write_files());
    for (const auto& packer : packers_)
      if (const auto& names = packer->without_key(); !names.empty())
        warnings_.insert("warning: gateway-keys.csv lacks " +
                         counted(std::set(names.begin(), names.end()).size(), "gateway") + ", such as " +
                         names.front() + ", whose passwords will wait");
    bundle_.replace = options_.replace;
    return std::move(bundle_);
  }

 private:
  std::string path(const std::string& name) const { return std::filesystem::path(options_.directory) / name; }
  std::string file_of(const std::string& gateway, const std::string& name) const {
    return path("devices/" + gateway + "/" + name);
  }

  Result<KeptDevices> read_list(const std::string& gateway) const {
    const std::string file = file_of(gateway, "list");
    PH_ASSIGN(const auto text, read_if_present(file, io::kUserFileMax));
    KeptDevices out;
    const auto take = [&out](ByteView name, ByteView rest) -> Result<> {
      KeptDevice& device = out[std::string(name)];
      const size_t colon = std::min(rest.find(':'), rest.size());
      device.secret = rest.substr(std::min(colon + 1, rest.size()));
      const bool has_time = std::from_chars(rest.data(), rest.data() + colon, device.offline_seconds).ec == std::errc();
      if (is_name(name) && has_time && device.secret.size() >= fleet::kDeviceTokenSize) return {};
      return fail(kBadDevices, "the line is damaged");
    };
    if (const auto read = security::for_each_row(text.value_or(""), kBadDevices, "name", "secret", take); !read)
      return fail(kBadDevices, file + ": " + read.error().detail);
    return out;
  }

  bool has_credential(const KeptDevice& device, const WantedDevice& wanted) const {
    if (device.secret.empty()) return false;
    if (!wanted.hash.empty()) return device.hash() == wanted.hash;
    if (wanted.password.empty()) return !options_.replace;
    const auto hash = security::parse_password_hash(device.hash());
    return hash && broker::password_digest(crypto_, *hash, wanted.password) == hash->digest;
  }

  /// A password that the operator supplies keeps its secret also with `replace`, so a revoked one stays revoked.
  Result<> provide(const WantedDevice& wanted, KeptDevice& device) {
    const bool had_password = !device.hash().empty(), has_password = wanted.has_password.value_or(had_password);
    if (has_password == had_password && has_credential(device, wanted)) return {};
    if (!device.secret.empty() && !options_.replace)
      return fail(kBadDevices, wanted.gateway + "/" + wanted.name + " has another credential; --replace replaces it");
    const std::string file = file_of(wanted.gateway, wanted.name);
    if (!device.secret.empty())
      for (const char* ending : {".crt", ".key", ".password"}) files_[file + ending] = {};
    device.secret = to_hex(crypto_.random(fleet::kDeviceTokenSize / 2));
    if (has_password) {
      device.secret += wanted.hash.empty() ? hash_of(wanted.password, file) : wanted.hash;
      return {};
    }
    if (!authority_) {
      auto opened = io::DeviceAuthority::open(options_.authority.empty() ? path("authority") : options_.authority);
      if (!opened) return fail(kBadDevices, opened.error().detail + "; --authority names the directory of `pki init`");
      authority_ = std::move(*opened);
    }
    PH_ASSIGN(auto issued, authority_->issue(security::device_common_name(wanted.name, device.secret), io::wall_now()));
    files_[file + ".crt"] = std::move(issued.certificate);
    files_[file + ".key"] = std::move(issued.key);
    return {};
  }

  std::string hash_of(std::string password, const std::string& file) {
    security::PasswordHash hash{.salt = crypto_.random(security::kSaltBytes)};
    if (password.empty()) {
      password = to_hex(crypto_.random(16));
      hash.iterations = broker::kGeneratedIterations;
      files_[file + ".password"] = password + "\n";
    }
    hash.digest = broker::password_digest(crypto_, hash, password);
    return hash.to_string();
  }

  Result<> sign(const std::string& gateway, const KeptDevices& devices) {
    for (auto next = devices.begin(); next != devices.end();) {
      fleet::DeviceBatch batch{gateway, serial_, signer_, {}};
      fleet::DeviceSecrets secrets;
      bool has_passwords = false;
      for (; next != devices.end() && batch.entries.size() < fleet::DeviceBatch::kEntriesMax; ++next) {
        const KeptDevice& device = next->second;
        const bool certificate = device.hash().empty();
        batch.entries.push_back({next->first,
                                 crypto_.digest(port::Hash::sha256, device.secret).substr(0, fleet::kDeviceIdBytes),
                                 certificate ? device.secret : "", device.offline_seconds});
        secrets.all.push_back(certificate ? "" : device.secret);
        has_passwords = has_passwords || !certificate;
      }
      fleet::Plan sealed{.name = gateway};
      if (has_passwords) PH_TRY(packer_of_.at(gateway)->seal(peer::pack(secrets), sealed));
      fleet::SignedDevices out{peer::pack(batch), {}, std::move(sealed.for_gateway), std::move(sealed.for_managers)};
      PH_ASSIGN(out.signature, io::sign_bytes(key_, out.claim()));
      bundle_.batches.push_back(std::move(out));
    }
    return {};
  }

  /// The credentials are on disk before a list names them.
  Result<> write_files() {
    std::error_code failed;
    for (const auto& [gateway, kept] : lists_) {
      std::filesystem::create_directories(file_of(gateway, {}), failed);
      if (failed) return fail_errno(kBadDevices, file_of(gateway, {}), failed.value());
      std::string text;
      for (const auto& [name, device] : kept)
        text += fmt::format("{}:{}:{}\n", name, device.offline_seconds, device.secret);
      PH_TRY(write_device_file(file_of(gateway, "list.new"), text));
    }
    PH_TRY(write_device_file(path("devices/.gitignore"), "*\n"));
    for (const auto& [file, bytes] : files_) {
      if (!bytes.empty())
        PH_TRY(write_device_file(file, bytes));
      else if (::unlink(file.c_str()) != 0 && errno != ENOENT)
        return fail_errno(kBadDevices, file, errno);
    }
    if (::syncfs(folder_) != 0) return fail_errno(kBadDevices, options_.directory, errno);
    for (const auto& [gateway, kept] : lists_)
      if (::rename(file_of(gateway, "list.new").c_str(), file_of(gateway, "list").c_str()) != 0)
        return fail_errno(kBadDevices, file_of(gateway, "list"), errno);
    return ::syncfs(folder_) == 0 ? Result<>() : fail_errno(kBadDevices, options_.directory, errno);
  }

  const DeviceOptions& options_;
  std::set<std::string>& warnings_;
  const io::MbedCrypto crypto_{};
  int folder_ = -1;
  uint64_t serial_ = 0;
  std::string key_, signer_;
  std::vector<settings::FleetGroup> groups_;
  std::vector<std::unique_ptr<FilePacker>> packers_;
  std::map<std::string, FilePacker*> packer_of_;  // by gateway
  std::unique_ptr<io::DeviceAuthority> authority_;
  std::map<std::string, std::string> files_;  // to write, by path; empty: to remove
  std::map<std::string, KeptDevices> lists_;  // to write, by gateway
  fleet::DeviceBundle bundle_;
};

}  // namespace

Result<uint32_t> read_offline_after(const std::string& text) {
  if (text == "never") return 0;
  const auto time = settings::parse_duration(text);
  if (!time || *time < 1s || *time > std::chrono::days(365))
    return fail(kBadDevices, "the time for which a device may be offline is from 1s to 365d, or never");
  return static_cast<uint32_t>(*time / 1s);
}

Result<std::vector<WantedDevice>> read_wanted_devices(ByteView text) {
  constexpr std::string_view kColumns[] = {"",         "gateway",       "name",         "credential",
                                           "password", "password_hash", "offline_after"};
  const auto head = csv::find_head(text, "gateway", 2);
  if (!head || std::ranges::count(head->names, "name") == 0)
    return fail(kBadDevices, R"(no line is a head with the columns "gateway" and "name")");
  // A misspelt column of passwords would give each device a certificate.
  for (const std::string& column : head->names)
    if (std::ranges::count(kColumns, column) == 0)
      return fail(kBadDevices, "the column " + printable(column) +
                                   " is none of gateway, name, credential, password, password_hash and offline_after");
  std::vector<WantedDevice> out;
  PH_TRY(csv::for_each_row(*head, kBadDevices, [&](const csv::Cells& cells) -> Result<> {
    PH_ASSIGN(WantedDevice device, wanted_device(head->names, cells));
    out.push_back(std::move(device));
    return {};
  }));
  return out;
}

Result<fleet::DeviceBundle> add_devices(const DeviceOptions& options, const std::vector<WantedDevice>& devices,
                                        std::set<std::string>& warnings) {
  std::map<std::string, std::vector<const WantedDevice*>> by_gateway;
  for (const WantedDevice& device : devices) by_gateway[device.gateway].push_back(&device);
  DeviceSigner signer(options, warnings);
  PH_TRY(signer.open());
  for (const auto& [gateway, own] : by_gateway) PH_TRY(signer.add(gateway, own));
  return signer.finish();
}

Result<fleet::DeviceBundle> sign_devices(const DeviceOptions& options, const std::string& mask,
                                         std::set<std::string>& warnings) {
  DeviceSigner signer(options, warnings);
  PH_TRY(signer.open());
  PH_TRY(signer.sign_again(mask));
  return signer.finish();
}

}  // namespace ph::host
