#include "host/inventory/inventory.h"

#include <sys/fsuid.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>

#include "base/mask.h"
#include "core/settings/paths.h"
#include "core/settings/tree.h"
#include "host/helper/durable_file.h"
#include "host/inventory/admin_keys.h"
#include "io/tls/revocation_order.h"

namespace ph::host {
namespace {

namespace fs = std::filesystem;
using Part = MachineFile::Part;

struct MachinePart {
  Part part;
  std::string prefix;  // of names
  fs::path pattern;    // its last part is a mask
};

std::vector<MachinePart> machine_parts(const MachinePlaces& places) {
  const auto at = [&](std::string_view path) { return fs::path(places.root + std::string(path)); };
  const fs::path fleet = at(settings::fleet_directory(places.data_dir));
  std::vector<MachinePart> out = {{Part::enrolment, "fleet/", fleet / "node.key"},
                                  {Part::enrolment, "fleet/", fleet / "node.crt"}};
  if (places.appliance)
    out.insert(out.end(), {{Part::removed_keys, "", at(kRemovedKeys)},
                           {Part::admin_keys, "", at(kLocalKeys)},
                           {Part::network, "network/", at(kImportedNetworks) / "*.network"},
                           {Part::cards, "", at(kKnownCards)},
                           {Part::host_key, "ssh/", at(kHostKeys) / "ssh_host_*_key"},
                           {Part::host_key, "ssh/", at(kHostKeys) / "ssh_host_*_key.pub"}});
  return out;
}

/// Accesses files as the owner of a machine file. The daemon can put links into its data directory, which must not
/// lead root to other files.
class AsFileOwner {
 public:
  AsFileOwner(const MachinePlaces& places, const MachineFile& file) {
    if (file.part == Part::enrolment) owner_ = rights_of(places.root + places.data_dir);
    ::setfsgid(owner_.group);
    ::setfsuid(owner_.user);
  }
  AsFileOwner(const AsFileOwner&) = delete;
  AsFileOwner& operator=(const AsFileOwner&) = delete;
  ~AsFileOwner() {
    ::setfsuid(::geteuid());
    ::setfsgid(::getegid());
  }

  FileRights rights(mode_t mode) const { return {mode, owner_.user, owner_.group}; }

 private:
  FileRights owner_{0, ::geteuid(), ::getegid()};
};

}  // namespace

std::string config_directory(const std::string& file) {
  return settings::plain_path(fs::absolute(file).parent_path().string());
}

std::string inner_path(const std::string& path, const std::string& directory) {
  const std::string plain = settings::plain_path(path);
  return settings::path_within(plain, directory) && plain.size() > directory.size() + 1
             ? plain.substr(directory.size() + 1)
             : std::string();
}

std::vector<ConfigFile> possible_files(std::string_view text, const std::string& directory) {
  const settings::Value tree = settings::read_tree(text);
  const std::vector<settings::NamedFile> named = settings::parse_tree(tree, "posthouse", {}).files;
  std::vector<ConfigFile> out;
  settings::for_each_string(tree, "", [&](const std::string& key, const settings::Value& value) {
    for (const settings::NamedFile& file : named)
      if (file.place == value.place && file.path == value.text)
        out.push_back({file.path, inner_path(file.path, directory), key, file.kind});
  });
  std::vector<ConfigFile> authorities = out;
  std::ranges::stable_partition(authorities, [](const ConfigFile& file) { return file.key == "tls.ca"; });
  for (const ConfigFile& ca : authorities) {
    if (ca.kind != ConfigFile::Kind::authorities) continue;
    for (const std::string& path : io::lists_beside(ca.path))
      if (std::ranges::count(out, path, &ConfigFile::path) == 0)
        out.push_back({path, inner_path(path, directory), ca.key, ConfigFile::Kind::revocations, true});
  }
  return out;
}

std::vector<ConfigFile> config_files(std::string_view text, const std::string& directory) {
  std::vector<ConfigFile> out = possible_files(text, directory);
  std::erase_if(out, [](const ConfigFile& file) { return file.implied && ::access(file.path.c_str(), F_OK) != 0; });
  return out;
}

const ConfigFile* find_config_file(const std::vector<ConfigFile>& files, std::string_view given) {
  const ConfigFile* found = nullptr;
  bool ambiguous = false;
  for (const ConfigFile& file : files) {
    if (file.name.empty()) continue;
    if (file.name == given) return &file;
    // Each directory with a CA can have a ca.crl. The first one is meant: that of a key, or else the one beside tls.ca.
    if (fs::path(file.name).filename() != given || (file.implied && found)) continue;
    ambiguous = ambiguous || (found && found->name != file.name);
    found = &file;
  }
  return ambiguous ? nullptr : found;
}

std::vector<MachineFile> machine_files(const MachinePlaces& places) {
  std::vector<MachineFile> out;
  for (const MachinePart& part : machine_parts(places)) {
    std::error_code missing;
    for (const auto& entry : fs::directory_iterator(part.pattern.parent_path(), missing))
      if (const std::string name = entry.path().filename(); mask_matches(part.pattern.filename().string(), name))
        out.push_back({part.part, part.prefix + name, entry.path()});
  }
  return out;
}

std::optional<MachineFile> machine_file(const MachinePlaces& places, const std::string& name) {
  const std::string last = fs::path(name).filename();
  for (const MachinePart& part : machine_parts(places))
    if (name == part.prefix + last && !last.contains('\0') && mask_matches(part.pattern.filename().string(), last))
      return MachineFile{part.part, name, part.pattern.parent_path() / last};
  return std::nullopt;
}

Result<std::string> read_machine_file(const MachinePlaces& places, const MachineFile& file) {
  const AsFileOwner owner(places, file);
  return read_file(file.path, kNodeFilesMax);
}

Result<> write_machine_file(const MachinePlaces& places, const MachineFile& file, const std::string& bytes) {
  if (file.part == Part::admin_keys || file.part == Part::removed_keys) {
    PH_ASSIGN(AdminKeys keys, AdminKeys::open(places.root));
    for (const std::string& line : key_lines(bytes)) {
      if (file.part == Part::removed_keys)
        keys.bar_unless_valid(line);
      else if (settings::ssh_key_fault(line).empty() && !keys.is_barred(key_fingerprint(line)))
        keys.add(line);
    }
    return keys.save();
  }
  const AsFileOwner owner(places, file);
  PH_TRY(make_directories(fs::path(file.path).parent_path()));
  return replace_file(file.path, bytes, owner.rights(file.is_identity() && !file.name.ends_with(".pub") ? 0600 : 0644));
}

}  // namespace ph::host
