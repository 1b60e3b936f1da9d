#include "io/container_paths.h"

#include <fcntl.h>
#include <linux/magic.h>
#include <sys/stat.h>
#include <sys/vfs.h>

#include <cstdint>
#include <cstdlib>
#include <filesystem>
#include <optional>
#include <string>

namespace ph::io {
namespace {

struct Mount {
  uint64_t id = 0;
  bool in_memory = false;
};

/// Returns the mount in which the directory is, or will be created. A volume can be on the same device as the root, so
/// the device only serves kernels before 5.8, which report no mount.
std::optional<Mount> mount_of(std::filesystem::path path) {
  std::error_code unknown;
  while (!std::filesystem::exists(path, unknown) && path.has_relative_path()) path = path.parent_path();
  struct statx file{};
  struct statfs system{};
  if (::statx(AT_FDCWD, path.c_str(), 0, STATX_MNT_ID, &file) != 0 || ::statfs(path.c_str(), &system) != 0)
    return std::nullopt;
  const uint64_t device = uint64_t{file.stx_dev_major} << 32 | file.stx_dev_minor;
  return Mount{(file.stx_mask & STATX_MNT_ID) != 0 ? uint64_t{file.stx_mnt_id} : device, system.f_type == TMPFS_MAGIC};
}

}  // namespace

void check_container_paths(settings::Outcome& outcome) {
  const char* const volume = std::getenv("POSTHOUSE_VOLUME");  // NOLINT(concurrency-mt-unsafe): no thread changes it
  if (volume == nullptr || *volume == 0 || !outcome.settings) return;
  const auto root = mount_of("/"), of_volume = mount_of(volume);
  const auto check = [&](const std::string& key, const std::string& path) {
    const auto mount = path.empty() ? std::nullopt : mount_of(path);
    if (!mount || !root || !of_volume) return;
    if (mount->id != root->id && (!mount->in_memory || mount->id == of_volume->id)) return;
    settings::Place place;
    for (const settings::NamedPlace& named : outcome.places)
      if (named.key == key) place = named.place;
    outcome.diagnostics.push_back(
        {.place = place,
         .message = "`" + key + "`: " + path + " is in no volume, so its events would end with the container",
         .hint = "mount a volume there, or use a directory in the volume " + std::string(volume),
         .unsafe = true});
  };
  check("node.data_dir", outcome.settings->node.data_dir);
  if (outcome.settings->receiver) check("receiver.dir", outcome.settings->receiver->dir);
}

}  // namespace ph::io
