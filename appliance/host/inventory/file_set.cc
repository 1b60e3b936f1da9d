#include "host/inventory/file_set.h"

#include <fmt/core.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <filesystem>

#include "base/join.h"
#include "base/printable.h"
#include "base/saved_text.h"
#include "codec/tar/tar.h"
#include "core/settings/paths.h"
#include "core/settings/tree.h"
#include "host/helper/durable_file.h"
#include "host/inventory/inventory.h"
#include "io/config_files.h"
#include "io/tls/revocation_order.h"

namespace ph::host {
namespace {

namespace fs = std::filesystem;

Result<> check_file_place(const std::string& directory, const std::string& name) {
  std::error_code failed;
  if (!is_travelling_name(name))
    return fail(kBadSettingsFile,
                "`" + printable(name) + "` is reserved or outside of " + directory + "; use a name like tls/ca.crl");
  if (inner_path(fs::weakly_canonical(fs::path(directory) / name, failed), fs::weakly_canonical(directory, failed))
          .empty())
    return fail(kBadSettingsFile, name + " is a link that leaves " + directory);
  PH_TRY(read_if_present(fs::path(directory) / name, kNodeFilesMax));
  return {};
}

Result<> check_file_sizes(const std::string& text, const std::string& directory, const FileSet& files) {
  // Any other directory is its user's choice, and may have many unrelated files.
  auto sizes = directory == kConfigDirectory ? stored_files(directory) : std::map<std::string, uint64_t>();
  bool grows = false;
  for (const auto& [name, bytes] : files) {
    grows = grows || (bytes && (!sizes.contains(name) || bytes->size() > sizes[name]));
    sizes[name] = bytes ? bytes->size() : 0;
  }
  if (!grows) return {};
  const std::vector<ConfigFile> named = config_files(text, directory);
  uint64_t all = 0, used = text.size();
  for (const auto& [name, size] : sizes) {
    all += size;
    if (files.contains(name) || std::ranges::count(named, name, &ConfigFile::name) > 0) used += size;
  }
  if (used > kNodeFilesMax) return fail(kBadSettingsFile, "the configuration and its files would have over 8 MiB");
  if (all > kStoredBytesMax || sizes.size() > kStoredFilesMax)
    return fail(kBadSettingsFile,
                directory + " takes 256 files and 16 MiB; `posthouse config files` shows the unused ones");
  return {};
}

/// Reports staged CA files and revocation lists that are well-formed, but probably the wrong ones. Removes each list
/// from the set that would end a revocation without its authority's word.
void check_trust(const std::vector<ConfigFile>& named, const fs::path& directory, const fs::path& staging,
                 FileSet& files, settings::Diagnostics& diagnostics) {
  constexpr size_t kSerialsShown = 10;
  std::set<std::string> trusted;
  for (const ConfigFile& file : named) {
    if (file.implied) {
      const std::string fault = files.contains(file.name) ? io::list_fault(staging / file.name) : "";
      if (!fault.empty()) diagnostics.error({}, fault);
      continue;
    }
    if (file.key != "tls.ca" && file.key != "listener.ca" && file.key != "input.ca") continue;
    const bool staged = files.contains(file.name);
    auto names = io::authority_names(staged ? (staging / file.name).string() : file.path);
    if (staged && names.empty())
      diagnostics.warning({}, file.name + " has no certificate of an authority, as " + file.key + " needs it");
    trusted.merge(names);
  }
  std::erase_if(files, [&](const auto& file) {
    auto [serials, superseded] = io::forgotten_revocations(staging / file.first, directory / file.first, trusted);
    if (serials.empty()) return false;
    if (serials.size() > kSerialsShown) {
      serials.resize(kSerialsShown);
      serials.emplace_back("...");
    }
    diagnostics.warning(
        {}, file.first +
                (superseded ? " no longer revokes: "
                            : " stays as it is, because it revokes more certificates, which the other copy lacks: ") +
                join_texts(serials));
    return !superseded;
  });
}

/// Writes the files to `staging`, and checks a configuration that names them there.
Result<settings::Outcome> check_staged(const std::string& text, const std::string& hostname,
                                       const std::string& directory, const fs::path& staging, FileSet& files) {
  for (const auto& [name, bytes] : files) {
    PH_TRY(check_file_place(directory, name));
    PH_TRY(make_directories((staging / name).parent_path()));  // in a missing one, a missing file is only a warning
  }
  PH_TRY(check_file_sizes(text, directory, files));
  PH_TRY(write_file_set(staging, files));
  settings::Diagnostics diagnostics;
  check_trust(possible_files(text, directory), directory, staging, files, diagnostics);
  settings::Value tree = settings::read_document(text, diagnostics);
  settings::use_current_names(tree, diagnostics);
  settings::for_each_string(tree, "", [&](const std::string&, settings::Value& value) {
    if (!value.text.starts_with('/')) return;
    if (const std::string name = inner_path(value.text, directory); files.contains(name)) value.text = staging / name;
  });
  settings::Outcome out = settings::parse_tree(tree, hostname, std::move(diagnostics));
  io::check_files(out);
  // No key names a list beside a CA, so the check has read the present one instead of its replacement.
  for (const auto& [name, bytes] : files) {
    const std::string place = fmt::format("{}/{}: ", directory, name);
    std::erase_if(out.diagnostics, [&](const auto& d) { return d.message.starts_with(place); });
  }
  for (settings::Diagnostic& d : out.diagnostics)
    for (size_t at = 0; (at = d.message.find(staging.native(), at)) != std::string::npos; at += directory.size())
      d.message.replace(at, staging.native().size(), directory);
  return out;
}

/// Returns the files of an archive by their paths in it.
Result<Bundle> unpack_bundle(ByteView archive) {
  PH_ASSIGN(auto entries, tar::read_files(archive));
  if (entries.size() == 1 && entries.front().name == kNoChangeFile) return Bundle{};
  // macOS adds hidden files with attributes.
  std::erase_if(entries, [](const tar::File& f) { return fs::path(f.name).filename().native().starts_with('.'); });
  if (entries.empty()) return fail(kBadSettingsFile, "the archive has no files");
  if (std::ranges::any_of(entries,
                          [](const tar::File& f) { return f.name.starts_with("records/") || f.name == "files/1"; }))
    return fail(kBadSettingsFile, "this archive is a backup; use `posthouse restore`");
  Bundle out;
  for (const tar::File& entry : entries) {
    if (!entry.name.ends_with(".toml")) {
      out.files[entry.name] = entry.bytes;
      continue;
    }
    if (out.configuration) return fail(kBadSettingsFile, printable(entry.name) + " is a second configuration");
    PH_ASSIGN(out.configuration, decode_text(std::string(entry.bytes)));
  }
  return out;
}

}  // namespace

Result<Bundle> read_bundle(std::string bytes, std::string_view present, const std::string& directory) {
  if (bytes.starts_with("\x1F\x8B")) return fail(kBadSettingsFile, "the input is compressed; use `tar -c` without -z");
  if (!tar::is_archive(bytes)) {
    PH_ASSIGN(std::string text, decode_text(std::move(bytes)));
    return Bundle{std::move(text), {}};
  }
  PH_ASSIGN(Bundle out, unpack_bundle(bytes));
  const std::vector<ConfigFile> named = possible_files(out.configuration ? *out.configuration : present, directory);
  for (auto& [path, content] : std::exchange(out.files, {})) {
    // The folders of the operator's machine do not count.
    std::string_view rest = path;
    while (!find_config_file(named, rest) && rest.contains('/')) rest.remove_prefix(rest.find('/') + 1);
    const ConfigFile* file = find_config_file(named, rest);
    // A whole folder can contain the key of the authority, which must not reach a gateway.
    if (!file)
      return fail(kBadSettingsFile,
                  printable(path) + ": the configuration names no such file, or several, in " + directory);
    if (!out.files.emplace(file->name, std::move(content)).second)
      return fail(kBadSettingsFile, "the archive has two files for " + file->path);
  }
  return out;
}

bool is_travelling_name(std::string_view name) {
  const std::string path = "/" + std::string(name);
  const std::string_view first = name.substr(0, name.find('/'));
  // `pki install` owns hidden names and *.next, and replace_file() *.new.
  return !name.empty() && printable(name) == name && settings::plain_path(path) == path && !path.contains("/.") &&
         first != "revisions" && first != "queues.json" &&
         std::ranges::none_of(std::array{".toml/", ".new/", ".next/"},
                              [&](const char* end) { return (path + "/").contains(end); });
}

std::map<std::string, uint64_t> stored_files(const std::string& directory) {
  std::map<std::string, uint64_t> out;
  std::error_code failed, other;
  for (fs::recursive_directory_iterator at(directory, failed), end;
       !failed && at != end && out.size() <= kStoredFilesMax; at.increment(failed)) {
    const std::string name = inner_path(at->path(), directory);
    if (!is_travelling_name(name))
      at.disable_recursion_pending();
    else if (at->is_regular_file(other))
      out[name] = at->file_size(other);
  }
  return out;
}

settings::Outcome check_with_files(const std::string& text, const std::string& hostname, const std::string& directory,
                                   FileSet& files) {
  std::erase_if(files, [&](const auto& file) {
    if (!is_travelling_name(file.first)) return false;
    const auto present = read_if_present(fs::path(directory) / file.first, kNodeFilesMax);
    return present && *present == file.second;
  });
  settings::Outcome out = settings::parse(text, hostname);
  if (files.empty()) {
    io::check_files(out);
    return out;
  }
  // A container may have no other writable directory.
  const fs::path staging = fs::path(directory) / (".check-" + std::to_string(::getpid()));
  auto checked = check_staged(text, hostname, directory, staging, files);
  std::error_code ignored;
  fs::remove_all(staging, ignored);
  if (checked)
    out.diagnostics = std::move(checked->diagnostics);
  else
    out.diagnostics.push_back({.message = checked.error().to_string()});
  return out;
}

Result<> write_file_set(const std::string& directory, const FileSet& files) {
  for (const auto& [name, bytes] : files) {
    const fs::path path = fs::path(directory) / name;
    if (bytes) PH_TRY(make_directories(path.parent_path()));
    PH_TRY(bytes ? replace_file(path, *bytes, rights_of(path)) : remove_file(path));
  }
  return {};
}

}  // namespace ph::host
