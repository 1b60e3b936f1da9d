#include "host/system/provision.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <filesystem>
#include <map>
#include <optional>

#include "base/mask.h"
#include "base/printable.h"
#include "base/saved_text.h"
#include "core/settings/at.h"
#include "core/settings/document.h"
#include "core/settings/parse.h"
#include "core/settings/sections.h"
#include "core/settings/system.h"
#include "core/settings/tree.h"
#include "core/settings/unsafe.h"
#include "host/helper/descriptor.h"
#include "host/helper/durable_file.h"
#include "host/inventory/admin_keys.h"
#include "host/inventory/own_settings.h"
#include "host/system/due_sources.h"
#include "host/system/hypervisor.h"
#include "host/system/places.h"
#include "io/config_file.h"
#include "io/own_certificate.h"
#include "io/random_seed.h"
#include "io/tls/tls.h"
#include "port/files.h"

namespace ph::host {
namespace {

constexpr size_t kSmallFileMax = 256 * 1024;
constexpr ptrdiff_t kNetworkFilesMax = 64;
constexpr std::array<const char*, 3> kCertificateFiles = {"ca.crt", "node.crt", "node.key"};

/// Windows editors end the lines of a text with CR LF.
std::string plain_text(std::string text) {
  std::erase(text, '\r');
  return text;
}

class Provision {
 public:
  Provision(const std::string& root, const std::vector<SettingsSource>& sources, const ImportOptions& options)
      : root_(root), all_(sources), options_(options), due_(root, sources, options, report_) {}

  ProvisioningReport run() {
    if (!due_.all().empty()) {
      note(keys());
      import_instance(root_, due_.all(), report_);
      networks();
      configuration();
    }
    import_guest_network(root_, all_, options_.requested || due_.first(), report_);
    if (!std::filesystem::exists(file_)) note(default_configuration(""));
    note(due_.finish());
    return std::move(report_);
  }

 private:
  /// By ConfigFile::name.
  using Supplied = std::map<std::string, SuppliedFile>;

  bool note(const Result<>& result) {
    if (!result) report_.errors.push_back(result.error().to_string());
    return result.has_value();
  }
  void refuse(const SuppliedFile& file, const std::string& reason) {
    report_.errors.push_back(file.source->name + ": " + file.name + reason);
    due_.refused(file);
  }
  void imported(const SuppliedFile& file) { report_.imported.push_back(file.name + " from " + file.source->name); }
  std::optional<SuppliedFile> find_text(const std::string& name, size_t bytes_max) {
    auto file = due_.find(name);
    if (!file) return file;
    const auto text = decode_text(file->bytes);
    if (text && text->size() <= bytes_max) return SuppliedFile{file->source, name, plain_text(*text)};
    refuse(*file, ": " + (text ? "more than " + std::to_string(bytes_max) + " bytes" : text.error().to_string()));
    return std::nullopt;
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
      name.replace(name.rfind('*'), 1, to_hex(io::random_bytes(5)));
      std::erase(name, '*');
    }
    size_t at = 0;
    for (uint32_t line = 1; line < mask.place.line; ++line) at = text.find('\n', at) + 1;
    at = text.find(mask.text, at);
    return at == text.npos ? text : text.replace(at, mask.text.size(), name);
  }

  /// Imports the configuration with its files. If the first one is invalid, the certificates are still imported.
  void configuration() {
    const Supplied own = certificates();
    auto file = find_text("posthouse.toml", settings::kDocumentMax);
    settings::Diagnostics syntax;
    if (file && settings::read_document(file->bytes, syntax).entries.empty() && syntax.errors() == 0)
      file.reset();  // comments only
    if (file) {
      const std::string text = with_own_name(file->bytes);
      const auto whole = completed(text, own);
      const auto changed = whole ? change(*whole, own) : std::unexpected(whole.error());
      if (changed) return imported(*file);
      refuse(*file, (due_.first() ? " is invalid, the default configuration is used\n"
                                  : " is not imported, the configuration stays\n") +
                        changed.error().detail);
      if (!due_.first()) return;
      note(default_configuration(text));
    }
    if (!std::filesystem::exists(file_)) note(default_configuration(""));
    if (const auto changed = change(std::nullopt, own); !changed)
      report_.errors.push_back("the files of the configuration are not imported\n" + changed.error().detail);
  }

  /// Adds what an invitation, or a file with only [system], leaves to the machine.
  Result<std::string> completed(const std::string& text, const Supplied& supplied) const {
    const auto present = io::read_config_text(file_);
    if (is_only_system(text)) {
      PH_ASSIGN(const std::string base,
                present ? present : io::read_config_text(root_ + std::string(kDefaultConfiguration)));
      return with_system_keys(base, text, default_hostname(root_));
    }
    Bundle bundle{text, {}};
    for (const auto& [name, file] : supplied) bundle.files[name] = file.bytes;
    return with_own_settings(bundle, present.value_or(""), directory_);
  }

  /// Checks and stores a configuration, or the present one, with `supplied` and the new files that it names.
  Result<> change(const std::optional<std::string>& fresh, Supplied supplied) {
    const std::string text = fresh.value_or(io::read_config_text(file_).value_or(""));
    const std::vector<ConfigFile> named = possible_files(text, directory_);
    for (const ConfigFile& file : named)
      if (auto found = find_named(named, file)) supplied.emplace(file.name, std::move(*found));
    if (!fresh && supplied.empty()) return {};
    Bundle bundle{fresh, {}};
    for (const auto& [name, file] : supplied) bundle.files[name] = file.bytes;
    Result<> stored = store(text, bundle);
    for (const auto& [name, file] : supplied) {
      const auto use = std::ranges::find(named, name, &ConfigFile::name);
      if (!stored)
        due_.refused(file);
      else if (read_file(std::filesystem::path(directory_) / name, kNodeFilesMax) != file.bytes)
        report_.errors.push_back(file.source->name + ": " + file.name + " lacks revocations of this machine's list");
      else
        taken(file, file.name == "node.key" || (use != named.end() && use->is_private_key()));
    }
    return stored;
  }
  /// A source has the file under its name, or in its top folder.
  std::optional<SuppliedFile> find_named(const std::vector<ConfigFile>& named, const ConfigFile& file) {
    if (file.name.empty()) return std::nullopt;
    const bool missing = !std::filesystem::exists(file.path);
    if (auto found = due_.find(file.name, missing)) return found;
    const std::string last = std::filesystem::path(file.name).filename();
    const ConfigFile* meant = find_config_file(named, last);
    return last != file.name && meant && meant->name == file.name ? due_.find(last, missing) : std::nullopt;
  }
  /// Makes the certificate that the default configuration names. Its file ends with the authority, for `config ca`.
  Result<> make_listener_certificate(const std::string& text) const {
    const std::string key = directory_ + "/tls/mqtts.key", certificate = directory_ + "/tls/mqtts.crt";
    if (!text.contains(std::string(kConfigDirectory) + "/tls/mqtts.key") || std::filesystem::exists(key)) return {};
    PH_TRY(make_directories(directory_ + "/tls"));
    PH_ASSIGN(const io::OwnCertificate own,
              io::make_own_certificate(default_hostname(root_), directory_ + "/.authority"));
    PH_TRY(replace_file(certificate, own.certificate + own.authority, rights_of(certificate)));
    return replace_file(key, own.key, rights_of(key));
  }
  Result<> store(const std::string& text, Bundle& bundle) {
    if (!bundle.files.contains("tls/mqtts.key")) PH_TRY(make_listener_certificate(text));
    settings::Outcome outcome = check_with_files(text, default_hostname(root_), directory_, bundle.files);
    if (!bundle.configuration) settings::tolerate_unsafe(outcome);
    std::erase_if(outcome.diagnostics, [](const auto& d) { return d.severity != settings::Severity::error; });
    if (!outcome.diagnostics.empty()) return fail(kBadSettingsFile, outcome.to_string("posthouse.toml"));
    if (!due_.first() && options_.apply) return options_.apply(bundle);
    PH_TRY(write_file_set(directory_, bundle.files));
    return replace_file(file_, text, rights_of(file_));
  }
  void taken(const SuppliedFile& file, bool private_key) {
    imported(file);
    if (!private_key || !file.source->make_writable || !std::filesystem::exists(file.source->file(file.name))) return;
    auto erased = file.source->make_writable();
    if (erased) erased = erase_file(file.source->file(file.name));
    if (!erased)
      report_.errors.push_back(file.source->name + ": " + file.name +
                               " is still there, erase it yourself: " + erased.error().to_string());
  }

  /// Stores the default configuration, with the [system] of an invalid one.
  Result<> default_configuration(const std::string& invalid) {
    PH_ASSIGN(const std::string fallback, io::read_config_text(root_ + std::string(kDefaultConfiguration)));
    const std::string machine = settings::parse_system(invalid) ? settings::sections_of(invalid, "system") : "";
    const std::string joined = settings::without_sections(fallback, "system") + "\n" + machine;
    const bool usable = !machine.empty() && settings::parse(joined, default_hostname(root_)).errors() == 0;
    PH_TRY(make_directories(directory_));
    PH_TRY(make_listener_certificate(fallback));
    return replace_file(file_, usable ? joined : fallback, rights_of(file_));
  }

  Result<> keys() {
    PH_ASSIGN(AdminKeys own, AdminKeys::open(root_));
    if (const auto file = find_text("authorized_keys", kSmallFileMax))
      if (change_keys(own, due_.key_changes(*file->source, file->name, valid_keys(*file)))) imported(*file);
    for (const SettingsSource* source : due_.all())
      for (const auto& [file, lines] : instance_keys(*source))
        if (change_keys(own, due_.key_changes(*source, file, lines)))
          report_.imported.push_back("SSH keys in " + file + " from " + source->name);
    return own.save();
  }
  std::vector<std::string> valid_keys(const SuppliedFile& file) {
    std::vector<std::string> out;
    std::string_view rest = file.bytes;
    for (size_t number = 1; !rest.empty(); ++number) {
      const std::string line = plain_key_line(take_line(rest));
      if (line.empty() || line[0] == '#') continue;
      if (const std::string fault = settings::ssh_key_fault(line); !fault.empty())
        refuse(file, ":" + std::to_string(number) + ": " + fault);
      else
        out.push_back(line);
    }
    return out;
  }
  /// Returns true if a key was added or dropped.
  bool change_keys(AdminKeys& own, DueSources::KeyChanges changes) {
    for (const std::string& line : std::exchange(changes.added, {})) {
      if (own.is_barred(key_fingerprint(line))) {
        report_.barred.push_back(key_fingerprint(line));
        continue;
      }
      own.add(line);
      changes.added.push_back(line);
    }
    for (const AdminKey& key : own.valid()) {
      if (std::ranges::count(changes.dropped, key.fingerprint) == 0 || own.valid().size() == 1) continue;
      own.drop(key.fingerprint);
      if (!key.configured) report_.dropped.push_back(key.fingerprint + " " + printable(key.comment));
    }
    return !changes.added.empty() || !changes.dropped.empty();
  }

  void networks() {
    const MachinePlaces places{.root = root_, .appliance = true};
    for (const std::string& name : due_.names()) {
      const auto place = machine_file(places, "network/" + name);
      const auto file = place ? find_text(name, kSmallFileMax) : std::nullopt;
      if (!file) continue;
      const bool removes = file->bytes.find_first_not_of(" \n") == std::string::npos;
      if (!removes && !file->bytes.contains("[Match]"))
        refuse(*file, ": no section [Match]");
      else if (!removes && !std::filesystem::exists(place->path) &&
               std::ranges::count(machine_files(places), place->part, &MachineFile::part) >= kNetworkFilesMax)
        refuse(*file, ": too many files");
      else if (const auto done = removes ? remove_file(place->path) : write_machine_file(places, *place, file->bytes))
        imported(*file);
      else
        refuse(*file, ": " + done.error().to_string());
    }
  }

  /// The three files are checked together with those that the machine has, because a certificate without its key, or a
  /// key of another certificate, keeps the daemon from its start.
  Supplied certificates() {
    Supplied out;
    std::array<std::string, kCertificateFiles.size()> files;
    for (size_t i = 0; i < files.size(); ++i) {
      const std::string name = std::string("tls/") + kCertificateFiles[i], own = directory_ + "/" + name;
      if (std::filesystem::exists(own)) files[i] = own;
      if (auto found = due_.find(kCertificateFiles[i])) {
        files[i] = found->source->file(found->name);
        out.emplace(name, std::move(*found));
      }
    }
    if (out.empty()) return out;
    const bool pair = !files[1].empty() && !files[2].empty();
    const auto read = port::TlsContext::read(
        {.ca_file = files[0], .certificate_file = pair ? files[1] : "", .key_file = pair ? files[2] : ""});
    if (read && (pair || !out.contains("tls/node.crt"))) return out;
    report_.errors.push_back("certificates are not imported: " +
                             (read ? "node.crt has no node.key" : read.error().to_string()));
    for (const auto& [name, file] : out) due_.refused(file);
    return {};
  }

  const std::string& root_;
  const std::string file_ = root_ + std::string(kConfiguration), directory_ = config_directory(file_);
  const std::vector<SettingsSource>& all_;
  const ImportOptions& options_;
  ProvisioningReport report_;
  DueSources due_;
};

}  // namespace

std::string SettingsSource::file(std::string_view file_name) const {
  return directory + "/" + (file_name.starts_with(prefix) ? "" : prefix) + std::string(file_name);
}

std::string ProvisioningReport::to_string() const {
  std::string out;
  for (const std::string& line : errors) out += "error: " + line + (line.ends_with('\n') ? "" : "\n");
  for (const std::string& line : imported) out += "imported " + line + "\n";
  for (const std::string& key : dropped) out += "removed the key " + key + ", which its file no longer has\n";
  for (const std::string& key : barred) out += "skipped the removed key " + key + "; `system add-key` admits it\n";
  return out;
}

ProvisioningReport provision(const std::string& root, const std::vector<SettingsSource>& sources,
                             const ImportOptions& options) {
  return Provision(root, sources, options).run();
}

std::optional<settings::System> system_in(const std::vector<SettingsSource>& sources) {
  for (const SettingsSource& source : sources)
    if (const auto text = io::read_config_text(source.file("posthouse.toml")); text && !text->empty())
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
