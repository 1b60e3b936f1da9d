#include "host/system/reset_state.h"

#include <fmt/core.h>

#include <algorithm>
#include <filesystem>

#include "core/settings/paths.h"
#include "host/archive/records.h"
#include "host/helper/durable_file.h"
#include "host/helper/stopped_node.h"
#include "host/system/node_units.h"
#include "host/system/places.h"
#include "io/level_store.h"
#include "io/posix_files.h"
#include "io/stopped_store.h"
#include "service/members/record_file.h"

namespace ph::host {
namespace {

namespace fs = std::filesystem;

constexpr size_t kChildErrorMax = 64UL * 1024;

/// A former member has a copy of the cluster's users, which keeps its ports closed until it has joined again. The
/// cluster would refuse a new node with users of its own, so the record says that this one gives them up.
Result<> forget_membership(port::Files& files, const std::string& data_dir, const members::Record& before) {
  if (before.roster.id.empty() && !before.discards) return remove_file(members::record_path(data_dir));
  return members::write_record(files, data_dir, {.discards = true, .roster = {}});
}

/// Leaves the users, rules and bans that the next start would have used as a waiting restore, and nothing else in it.
///
/// A restore that waits already is that of an administrator, or that of this reset before a power cut. The store is
/// then outdated or half deleted, so it is not read. The exception is a member, whose start discards a restore.
Result<> keep_access(const std::string& data_dir) {
  // As the node's user, because root would follow the links that the node can put into its directory.
  const auto keep = [&]() -> Result<std::string> {
    io::PosixFiles files;
    const members::Record membership = members::read_record(files, data_dir).value_or(members::Record{});
    if (std::error_code missing; fs::exists(waiting_restore(data_dir), missing) && !membership.in_cluster()) {
      PH_TRY(drop_waiting_messages(data_dir));
    } else {
      PH_ASSIGN(const auto store, io::open_stopped_store(data_dir));
      PH_TRY(keep_lasting_rows(*store, data_dir));
    }
    PH_TRY(forget_membership(files, data_dir, membership));
    return std::string();
  };
  PH_TRY(run_as_node(data_dir, kChildErrorMax, keep));
  return {};
}

}  // namespace

Result<> delete_node_state(const std::string& root, std::vector<std::string>& errors) {
  const std::string inner = settings::plain_path(configured_data_dir(root));
  const std::string all = root + std::string(kNodeData), data_dir = root + inner;
  std::vector<std::string> kept;
  if (std::error_code missing; settings::path_within(data_dir, all) && fs::exists(data_dir, missing)) {
    kept = {waiting_restore(data_dir), members::record_path(data_dir)};
    for (const MachineFile& file : machine_files({.root = root, .data_dir = inner})) kept.push_back(file.path);
    Result<> saved = keep_access(data_dir);
    // A full disk is a common reason for a reset. Only then do the events go before the rules are safe.
    const bool full = !saved && saved.error().code == io::store_errors::no_space;
    if (full) {
      std::vector<std::string> needed = kept;
      const std::string store = io::store_directory(data_dir);
      needed.insert(needed.end(), {store, store + ".journal"});
      PH_TRY(empty_directory(all, needed));
      PH_TRY(empty_directory(root + std::string(kSourceFiles)));
      saved = keep_access(data_dir);
    }
    if (!saved) {
      errors.push_back(fmt::format("the reset has deleted {}, because users, rules and bans cannot be kept ({}); {}",
                                   full ? "only events" : "nothing", saved.error().detail, kUnreadableStoreRemedy));
      return {};
    }
  }
  PH_TRY(empty_directory(all, kept));
  return empty_directory(root + std::string(kSourceFiles));
}

Result<> empty_directory(const std::string& directory, const std::vector<std::string>& kept) {
  std::error_code failed;
  if (!fs::exists(directory, failed)) return {};
  const std::vector<fs::directory_entry> found(fs::directory_iterator(directory, failed), {});
  for (auto entry = found.begin(); entry != found.end() && !failed; ++entry) {
    const std::string path = entry->path();
    if (std::ranges::count(kept, path) > 0) continue;
    const auto is_below = [&](const std::string& other) {
      std::error_code missing;
      return other.starts_with(path + "/") && fs::exists(other, missing);
    };
    if (!entry->is_symlink(failed) && std::ranges::any_of(kept, is_below))
      PH_TRY(empty_directory(path, kept));
    else
      fs::remove_all(path, failed);
  }
  if (failed) return fail(port::file_errors::failed, directory + ": " + failed.message(), failed.value());
  return {};
}

}  // namespace ph::host
