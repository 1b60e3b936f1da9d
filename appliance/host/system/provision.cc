#include "host/system/provision.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <filesystem>
#include <optional>

#include "base/mask.h"
#include "core/settings/at.h"
#include "core/settings/document.h"
#include "core/settings/parse.h"
#include "core/settings/sections.h"
#include "core/settings/system.h"
#include "core/settings/tree.h"
#include "host/helper/descriptor.h"
#include "host/helper/durable_file.h"
#include "host/system/hypervisor.h"
#include "host/system/places.h"
#include "io/config_file.h"
#include "io/config_files.h"
#include "io/random_seed.h"
#include "io/text_file.h"
#include "io/tls/crypto.h"
#include "io/tls/tls.h"
#include "port/files.h"

namespace ph::host {
namespace {

constexpr size_t kSmallFileMax = 256 * 1024;
constexpr size_t kNetworkFilesMax = 64;
constexpr size_t kRememberedMax = 64;  // digests of imported sources
constexpr std::array<std::string_view, 3> kCertificateFiles = {"ca.crt", "node.crt", "node.key"};

std::string hex(std::string_view bytes) {
  std::string out;
  for (unsigned char c : bytes) {
    out += "0123456789abcdef"[c >> 4];
    out += "0123456789abcdef"[c & 15];
  }
  return out;
}

/// Windows editors begin a text with a byte order mark and end its lines with CR LF.
std::string plain_text(std::string text) {
  if (text.starts_with("\xEF\xBB\xBF")) text.erase(0, 3);
  std::erase(text, '\r');
  return text;
}

/// Returns the place of a file in a source.
std::string path(const SettingsSource& source, std::string_view name) {
  const bool has_prefix = name.starts_with(source.prefix);
  return source.directory + "/" + (has_prefix ? "" : source.prefix) + std::string(name);
}

class Provision {
 public:
  Provision(std::string root, const std::vector<SettingsSource>& sources) : root_(std::move(root)), all_(sources) {}

  ProvisioningReport run(bool always) {
    std::string imported_before;
    const auto mark = read_file(root_ + std::string(kProvisioned), kSmallFileMax);
    if (mark) imported_before = *mark;
    std::string seen;
    for (const SettingsSource& source : all_) {
      const std::string digest = digest_of(source) + "\n";
      const bool forced = std::filesystem::exists(path(source, "force")) &&
                          imported_before.find(digest) == std::string::npos &&
                          !imported_before.contains(digest_of(source, true));
      if (always || !mark || forced || source.instance != InstanceChange::none) due_.push_back(&source);
      if (!mark || forced) seen += digest;
    }
    if (!due_.empty()) {
      const std::string instance_keys = import_instance(root_, due_, report_);
      certificates();
      keys(instance_keys);
      networks();
      configuration();
    }
    import_guest_network(root_, all_, always || !mark, report_);
    default_configuration();
    remember(imported_before, seen, !mark);
    return std::move(report_);
  }

 private:
  struct Found {
    const SettingsSource* source;
    std::string text;
  };

  void error(std::string text) { report_.errors.push_back(std::move(text)); }
  void imported(std::string_view name, const SettingsSource& source) {
    report_.imported.push_back(std::string(name) + " from " + source.name);
  }

  /// The content of a source without its private key, which is erased after the first import.
  /// `raw`: as version 0.1.0 recorded it, with byte order marks. An update must not import such a source again.
  static std::string digest_of(const SettingsSource& source, bool raw = false) {
    const auto read = [raw](const std::string& file) {
      return raw ? read_file(file, settings::kDocumentMax) : io::read_config_text(file);
    };
    std::vector<std::string> names;
    std::error_code missing;
    for (const auto& entry : std::filesystem::directory_iterator(source.directory, missing))
      if (names.size() < 1000 && entry.is_regular_file(missing) && entry.path().filename() != "node.key")
        names.push_back(entry.path().filename().string());
    std::ranges::sort(names);
    std::string all;
    for (const std::string& name : names)
      all += name + "\n" +
             hex(io::MbedCrypto().digest(port::Hash::sha256,
                                         read(source.directory + "/" + name).value_or(std::string()))) +
             "\n";
    return hex(io::MbedCrypto().digest(port::Hash::sha256, all));
  }

  /// The file from the first source that has it. An empty file counts as missing.
  std::optional<Found> find(std::string_view name, size_t bytes_max) {
    for (const SettingsSource* source : due_) {
      auto text = io::read_text(path(*source, name), bytes_max);
      if (text && !text->empty()) return Found{source, std::move(*text)};
      if (!text && text.error().code != port::file_errors::not_found)
        error(source->name + ": " + text.error().to_string());
    }
    return std::nullopt;
  }
  bool store(std::string_view file, std::string_view text, mode_t mode) {
    const std::string to = root_ + std::string(file);
    std::error_code failed;
    const std::filesystem::path directory = std::filesystem::path(to).parent_path();
    if (!std::filesystem::exists(directory)) {
      std::filesystem::create_directories(directory, failed);
      // Like the directory above it, which decides the group that reads the files.
      const FileRights above = rights_of(directory.parent_path().string());
      if (::chown(directory.c_str(), above.user, above.group) != 0) error(directory.string() + ": owner not set");
      std::filesystem::permissions(directory, std::filesystem::perms(above.mode & 0777), failed);
    }
    FileRights rights = rights_of(to);
    rights.mode = mode;
    if (auto written = replace_file(to, text, rights); !written) {
      error(written.error().to_string());
      return false;
    }
    return true;
  }

  /// The files of a shared invitation have a mask as node.name. Replaces it by the present name if that matches, or
  /// else by a random one.
  std::string with_own_name(std::string text) const {
    const auto name_in = [](const std::string& configuration) {
      const settings::Value root = settings::read_tree(configuration);
      const settings::Value* const name = settings::At{&root}.inner("node").value("name");
      return name ? *name : settings::Value{};
    };
    const settings::Value mask = name_in(text);
    if (!mask.text.contains('*')) return text;
    std::string name = name_in(io::read_config_text(root_ + std::string(kConfiguration)).value_or("")).text;
    if (name.empty() || !mask_matches(mask.text, name)) {
      name = mask.text;
      name.replace(name.rfind('*'), 1, hex(io::random_bytes(5)));
      std::erase(name, '*');
    }
    size_t at = 0;
    for (uint32_t line = 1; line < mask.place.line; ++line) at = text.find('\n', at) + 1;
    at = text.find(mask.text, at);
    return at == text.npos ? text : text.replace(at, mask.text.size(), name);
  }

  void configuration() {
    const auto found = find("posthouse.toml", settings::kDocumentMax);
    if (!found) return;
    const std::string text = with_own_name(plain_text(found->text));
    settings::Diagnostics ignored;
    if (settings::read_document(text, ignored).entries.empty() && ignored.errors() == 0) return;  // comments only
    const std::optional<settings::System> system = settings::parse_system(text);
    settings::Outcome outcome = settings::parse(text, default_hostname(root_));
    io::check_files(outcome);
    std::erase_if(outcome.diagnostics, [](const auto& d) { return d.severity != settings::Severity::error; });
    if (outcome.diagnostics.empty()) {
      if (store(kConfiguration, text, 0640)) imported("posthouse.toml", *found->source);
      return;
    }
    error(found->source->name + ": posthouse.toml is invalid, the default configuration is used\n" +
          outcome.to_string("posthouse.toml"));
    const auto fallback = io::read_config_text(root_ + std::string(kDefaultConfiguration));
    if (!fallback) return;
    const std::string machine = system ? settings::sections_of(text, "system") : std::string();
    const std::string joined = settings::without_sections(*fallback, "system") + "\n" + machine;
    const bool usable = !machine.empty() && settings::parse(joined, default_hostname(root_)).settings;
    store(kConfiguration, usable ? joined : *fallback, 0640);
  }
  void default_configuration() {
    if (std::filesystem::exists(root_ + std::string(kConfiguration))) return;
    const auto fallback = io::read_config_text(root_ + std::string(kDefaultConfiguration));
    if (fallback)
      store(kConfiguration, *fallback, 0640);
    else
      error("no configuration: " + fallback.error().to_string());
  }

  void keys(const std::string& of_instance) {
    std::string accepted;
    const char* const name = "authorized_keys";
    if (const auto found = find(name, kSmallFileMax)) {
      const std::string text = plain_text(found->text);
      const size_t before = accepted.size();
      for (size_t at = 0, line_number = 1; at < text.size(); ++line_number) {
        const size_t end = std::min(text.find('\n', at), text.size());
        const std::string line = text.substr(at, end - at);
        at = end + 1;
        if (line.find_first_not_of(" \t") == std::string::npos || line[0] == '#') continue;
        if (const std::string fault = settings::ssh_key_fault(line); !fault.empty())
          error(found->source->name + ": " + name + ":" + std::to_string(line_number) + ": " + fault);
        else
          accepted += line + "\n";
      }
      if (accepted.size() > before) imported(name, *found->source);
    }
    accepted += of_instance;
    // A source without a valid key changes nothing: an empty file must not lock out the administrators.
    if (!accepted.empty()) store(kLocalKeys, accepted, 0644);
  }

  void networks() {
    std::vector<std::string> taken;
    for (const SettingsSource* source : due_) {
      std::error_code missing;
      for (const auto& entry : std::filesystem::directory_iterator(source->directory, missing)) {
        std::string name = entry.path().filename().string();
        if (!name.ends_with(".network") || name.starts_with('.')) continue;
        if (name.starts_with(source->prefix)) name.erase(0, source->prefix.size());
        if (std::ranges::find(taken, name) != taken.end()) continue;
        const auto text = read_file(entry.path().string(), kSmallFileMax);
        if (!text || text->find("[Match]") == text->npos || taken.size() == kNetworkFilesMax) {
          error(source->name + ": " + name + ": " +
                (!text                              ? text.error().to_string()
                 : taken.size() == kNetworkFilesMax ? "too many files"
                                                    : "no section [Match]"));
          continue;
        }
        if (taken.empty()) remove_networks();
        taken.push_back(name);
        if (store(std::string(kImportedNetworks) + "/" + name, plain_text(*text), 0644)) imported(name, *source);
      }
    }
  }
  void remove_networks() {
    std::error_code failed;
    std::filesystem::remove_all(root_ + std::string(kImportedNetworks), failed);
  }

  /// The three files are checked together with those that the machine has, because a certificate without its key, or a
  /// key of another certificate, keeps the daemon from its start.
  void certificates() {
    std::array<std::optional<Found>, kCertificateFiles.size()> found;
    for (size_t i = 0; i < found.size(); ++i) found[i] = find(kCertificateFiles[i], kSmallFileMax);
    if (std::ranges::none_of(found, [](const auto& f) { return f.has_value(); })) return;
    const std::string staging = "/run/posthouse-system/import";
    std::error_code failed;
    std::filesystem::create_directories(root_ + staging, failed);
    std::filesystem::permissions(root_ + staging, std::filesystem::perms::owner_all, failed);
    std::array<std::string, kCertificateFiles.size()> files;
    for (size_t i = 0; i < found.size(); ++i) {
      const std::string name = "/" + std::string(kCertificateFiles[i]);
      if (found[i] && store(staging + name, found[i]->text, 0600))
        files[i] = root_ + staging + name;
      else if (const std::string own = root_ + std::string(kTlsDirectory) + name; std::filesystem::exists(own))
        files[i] = own;
    }
    const bool pair = !files[1].empty() && !files[2].empty();
    const auto read = port::TlsContext::read(
        {.ca_file = files[0], .certificate_file = pair ? files[1] : "", .key_file = pair ? files[2] : ""});
    if (!read)
      error("certificates are not imported: " + read.error().to_string());
    else if (found[1] && !pair)
      error("certificates are not imported: node.crt has no node.key");
    else
      for (size_t i = 0; i < found.size(); ++i)
        if (found[i]) certificate(kCertificateFiles[i], *found[i]);
    std::filesystem::remove_all(root_ + staging, failed);
  }
  void certificate(std::string_view name, const Found& found) {
    const bool secret = name == "node.key";
    if (!store(std::string(kTlsDirectory) + "/" + std::string(name), found.text, secret ? 0640 : 0644)) return;
    imported(name, *found.source);
    if (!secret || !found.source->make_writable) return;
    auto erased = found.source->make_writable();
    if (erased) erased = erase_file(path(*found.source, name));
    if (!erased)
      error(found.source->name + ": node.key is still there, erase it yourself: " + erased.error().to_string());
  }

  void remember(const std::string& before, const std::string& seen, bool first) {
    if (!first && seen.empty()) return;
    std::string text = before + seen;
    while (std::ranges::count(text, '\n') > static_cast<std::ptrdiff_t>(kRememberedMax))
      text.erase(0, text.find('\n') + 1);
    store(kProvisioned, text, 0644);
  }

  std::string root_;
  const std::vector<SettingsSource>& all_;
  std::vector<const SettingsSource*> due_;
  ProvisioningReport report_;
};

}  // namespace

std::string SettingsSource::file(std::string_view file_name) const {
  return path(*this, file_name);
}

std::string ProvisioningReport::to_string() const {
  std::string out;
  for (const std::string& line : errors) out += "error: " + line + (line.ends_with('\n') ? "" : "\n");
  for (const std::string& line : imported) out += "imported " + line + "\n";
  return out;
}

ProvisioningReport provision(const std::string& root, const std::vector<SettingsSource>& sources, bool always) {
  return Provision(root, sources).run(always);
}

std::optional<settings::System> system_in(const std::vector<SettingsSource>& sources) {
  for (const SettingsSource& source : sources)
    if (const auto text = io::read_config_text(path(source, "posthouse.toml")); text && !text->empty())
      return settings::parse_system(plain_text(*text));
  return std::nullopt;
}

Result<> erase_file(const std::string& path) {
  {
    const Descriptor file(::open(path.c_str(), O_WRONLY | O_NOFOLLOW | O_CLOEXEC));
    struct stat found{};
    if (!file.open() || ::fstat(file.get(), &found) != 0) return fail_errno(port::file_errors::failed, path, errno);
    const std::string zeros(static_cast<size_t>(found.st_size), '\0');
    for (size_t at = 0; at < zeros.size();) {
      const ssize_t n = ::pwrite(file.get(), zeros.data() + at, zeros.size() - at, static_cast<off_t>(at));
      if (n < 0 && errno != EINTR) return fail_errno(port::file_errors::failed, path, errno);
      if (n > 0) at += static_cast<size_t>(n);
    }
    // The zeros reach the disk before the name disappears, or the file system could drop them.
    if (::fsync(file.get()) != 0) return fail_errno(port::file_errors::failed, path, errno);
  }
  if (::unlink(path.c_str()) != 0) return fail_errno(port::file_errors::failed, path, errno);
  const Descriptor directory(
      ::open(std::filesystem::path(path).parent_path().c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (!directory.open() || ::fsync(directory.get()) != 0) return fail_errno(port::file_errors::failed, path, errno);
  return {};
}

}  // namespace ph::host
