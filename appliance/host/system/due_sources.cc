#include "host/system/due_sources.h"

#include <unistd.h>

#include <algorithm>
#include <filesystem>

#include "core/settings/document.h"
#include "host/helper/durable_file.h"
#include "host/inventory/admin_keys.h"
#include "host/system/hypervisor.h"
#include "host/system/places.h"
#include "io/config_file.h"
#include "io/tls/crypto.h"

namespace ph::host {
namespace {

namespace fs = std::filesystem;

constexpr size_t kSourceFilesMax = 1000;
constexpr size_t kMarkBytesMax = 256 * 1024;
constexpr ptrdiff_t kMarkedSourcesMax = 64;
// Entries of the record beside those of files.
constexpr const char* kWholeSourceEntry = "/";
constexpr const char* kKeysEntry = "/keys in ";

std::string hex_sha256(std::string_view bytes) {
  return to_hex(io::MbedCrypto().digest(port::Hash::sha256, bytes));
}

/// Returns the digest in kProvisioned, which earlier releases read and write, too. It lacks node.key, which is erased.
/// `raw`: as version 0.1.0 recorded it, with byte order marks. An update must not import such a source again.
std::string source_digest(const SettingsSource& source, bool raw = false) {
  std::set<fs::path> files;
  std::error_code missing;
  for (const auto& entry : fs::directory_iterator(source.directory, missing))
    if (files.size() < kSourceFilesMax && entry.is_regular_file(missing) && entry.path().filename() != "node.key")
      files.insert(entry.path());
  std::string all;
  for (const fs::path& file : files) {
    const auto text = raw ? read_file(file, settings::kDocumentMax) : io::read_config_text(file);
    all += file.filename().string() + "\n" + hex_sha256(text.value_or("")) + "\n";
  }
  return hex_sha256(all);
}

std::string file_digest(const SettingsSource& source, const std::string& name) {
  return hex_sha256(read_file(source.file(name), kNodeFilesMax).value_or(""));
}

/// Returns true for the posthouse.toml that the image brings on its FAT partition, which no operator has written.
bool is_factory_file(const std::string& root, const SettingsSource& source, const std::string& name) {
  if (name != "posthouse.toml") return false;
  std::string text = io::read_config_text(source.file(name)).value_or("");
  std::erase(text, '\r');
  return io::read_config_text(root + std::string(kDefaultConfiguration)) == text;
}

/// Returns the name without the device, which can differ at the next start.
std::string recorded_name(const SettingsSource& source) {
  return source.stick ? ImportRecord::kSticks : source.name.substr(0, source.name.find(" ("));
}

/// Returns the entry with all states of a source that this release has seen. They accumulate like the files of sticks,
/// or a return to an earlier state would look like an import by an earlier release.
std::string state_entry(const SettingsSource& source) {
  return kWholeSourceEntry + recorded_name(source);
}

/// Returns the name under which the latest files of one stick are recorded.
std::string one_stick(const SettingsSource& source) {
  return std::string(ImportRecord::kSticks) + " " + source.serial;
}

/// Lists the upper folders first, so that the limit cuts off the unrelated files of a stick.
std::vector<std::string> source_files(const SettingsSource& source) {
  std::vector<std::string> out, folders = {""};
  for (size_t i = 0; i < folders.size(); ++i) {
    std::error_code missing;
    for (const auto& entry : fs::directory_iterator(fs::path(source.directory) / folders[i], missing)) {
      std::string name = entry.path().filename();
      if (out.size() + folders.size() > kSourceFilesMax) return out;
      if (name.starts_with('.') || name == "System Volume Information") continue;  // of macOS and Windows
      if (name != "posthouse.toml" && name.starts_with(source.prefix)) name.erase(0, source.prefix.size());
      if (entry.is_regular_file(missing)) out.push_back(folders[i] + name);
      if (entry.is_directory(missing)) folders.push_back(folders[i] + name + "/");
    }
  }
  return out;
}

}  // namespace

DueSources::DueSources(const std::string& root, const std::vector<SettingsSource>& sources,
                       const ImportOptions& options, ProvisioningReport& report)
    : root_(root), report_(report) {
  if (auto mark = read_file(root + std::string(kProvisioned), kMarkBytesMax)) mark_ = std::move(*mark);
  if (mark_) record_ = ImportRecord::read(root);
  const bool updated = mark_ && !fs::exists(root + std::string(kImportRecord));
  for (const SettingsSource& source : sources) {
    const std::string digest = source_digest(source);
    const bool marked = mark_ && (mark_->contains(digest) || mark_->contains(source_digest(source, true)));
    const bool forced = !marked && fs::exists(source.file("force"));
    // An earlier release has kept no record. Its mark proves that a source is unchanged. For the volumes that belong
    // to the machine, their state at the update counts as seen.
    if (marked ? !record_.has(ImportRecord::kSticks, state_entry(source), digest) : updated && !forced && !source.stick)
      record_earlier_import(source);
    if (first() || forced || options.requested || source.instance != InstanceChange::none) due_.push_back(&source);
    if (first() || (forced && only_force_is_new(source))) whole_.insert(&source);
  }
  // With a stick, the operator means its files, and not also the factory's.
  const bool has_stick = std::ranges::any_of(sources, &SettingsSource::stick);
  for (const SettingsSource* source : due_)
    if (options.again && source->stick == has_stick) whole_.insert(source);
}

std::set<std::string> DueSources::names() const {
  std::set<std::string> out;
  for (const SettingsSource* source : due_)
    for (std::string& name : source_files(*source)) out.insert(std::move(name));
  return out;
}

std::string DueSources::digest_with_configuration(const std::string& digest) const {
  return digest + " " + hex_sha256(io::read_config_text(root_ + std::string(kConfiguration)).value_or(""));
}

bool DueSources::is_new(const SettingsSource& source, const std::string& name) const {
  const std::string digest = file_digest(source, name);
  // An edit counts also if it returns to a text that an earlier import has seen.
  if (const auto last = record_.digests(one_stick(source), name); source.stick && !last.empty() && last[0] != digest)
    return true;
  const std::vector<std::string> seen = record_.digests(recorded_name(source), name);
  if (std::ranges::count(seen, digest) > 0) return false;
  if (std::ranges::any_of(seen, [&](const std::string& entry) { return entry.starts_with(digest); }))  // refused()
    return std::ranges::count(seen, digest_with_configuration(digest)) > 0;
  if (name != "posthouse.toml" || (!seen.empty() && !source.stick)) return true;
  // The record can lack the file with which an earlier release has set up the machine, but revision 1 has its text.
  std::string text = io::read_config_text(source.file(name)).value_or("");
  std::erase(text, '\r');
  return io::read_config_text(root_ + std::string(kConfigDirectory) + "/revisions/1.toml") != text &&
         !is_factory_file(root_, source, name);
}

/// A new `force` without any other change is the request to import everything again.
bool DueSources::only_force_is_new(const SettingsSource& source) const {
  return std::ranges::all_of(source_files(source),
                             [&](const std::string& name) { return is_new(source, name) == (name == "force"); });
}

std::optional<SuppliedFile> DueSources::find(const std::string& name, bool needed) {
  for (const SettingsSource* source : due_) {
    if (refused_.contains({source, name})) continue;
    auto bytes = read_if_present(source->file(name), kNodeFilesMax);
    if (!bytes) report_.errors.push_back(source->name + ": " + bytes.error().to_string());
    if (!bytes || !*bytes || ((*bytes)->empty() && !name.ends_with(".network"))) continue;
    if (!first() && is_factory_file(root_, *source, name) && !is_new(*source, name)) continue;
    if (needed || whole_.contains(source) || is_new(*source, name))
      return SuppliedFile{source, name, std::move(**bytes)};
    report_.unchanged.insert(name + " on " + source->name);
  }
  return std::nullopt;
}

DueSources::KeyChanges DueSources::key_changes(const SettingsSource& source, const std::string& file,
                                               const std::vector<std::string>& lines) {
  KeyChanges out;
  if (lines.empty()) return out;  // an empty or invalid file must not lock out the administrators
  const bool whole = whole_.contains(&source) || (source.stick && is_new(source, file));
  const std::string entry = kKeysEntry + file;
  std::vector<std::string> fingerprints;
  for (const std::string& line : lines) {
    fingerprints.push_back(key_fingerprint(line));
    if (whole || (!source.stick && !record_.has(recorded_name(source), entry, fingerprints.back())))
      out.added.push_back(line);
  }
  if (!source.stick) out.dropped = record_.set(recorded_name(source), entry, fingerprints);
  return out;
}

/// Of cloud-init's keys, only the valid ones count as seen: earlier releases have overlooked some forms of YAML.
void DueSources::record_earlier_import(const SettingsSource& source) {
  record(source);
  const std::vector<std::string> valid =
      key_lines(read_file(root_ + std::string(kLocalKeys), kKeyFileMax).value_or(""));
  for (auto& [file, lines] : instance_keys(source)) {
    std::erase_if(lines, [&](const std::string& line) { return std::ranges::count(valid, line) == 0; });
    key_changes(source, file, lines);
  }
}

void DueSources::record(const SettingsSource& source) {
  std::vector<std::string> files = source_files(source);
  // FAT ignores the case of names, and shows them as they were typed.
  for (const char* name : {"posthouse.toml", "authorized_keys", "ca.crt", "node.crt", "node.key"})
    if (fs::exists(source.file(name))) files.emplace_back(name);
  for (const std::string& name : files) {
    const std::string digest = file_digest(source, name);
    record_.set(recorded_name(source), name,
                {refused_.contains({&source, name}) ? digest_with_configuration(digest) : digest});
    if (source.stick && !source.serial.empty()) record_.set(one_stick(source), name, {digest});
  }
  record_.set(ImportRecord::kSticks, state_entry(source), {source_digest(source)});
  std::vector<std::string> keys = key_lines(io::read_config_text(source.file("authorized_keys")).value_or(""));
  std::erase_if(keys, [](const std::string& line) { return !settings::ssh_key_fault(line).empty(); });
  key_changes(source, "authorized_keys", keys);
}

Result<> DueSources::finish() {
  std::string mark = mark_.value_or("");
  for (const SettingsSource* source : due_) {
    record(*source);
    const std::string digest = source_digest(*source);
    if ((first() || fs::exists(source->file("force"))) && !mark.contains(digest)) mark += digest + "\n";
  }
  PH_TRY(record_.save(root_));
  while (std::ranges::count(mark, '\n') > kMarkedSourcesMax) mark.erase(0, mark.find('\n') + 1);
  if (mark == mark_) return {};
  return replace_file(root_ + std::string(kProvisioned), mark, {0644, ::geteuid(), ::getegid()});
}

}  // namespace ph::host
