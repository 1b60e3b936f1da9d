// FoundConfig: remembers the configuration that a node has found at its upgrade. A new release may refuse a file as
// unsafe that the previous one accepted, and nobody may be there to repair it. So this file still starts.
//
// The record is the text file found-configuration in the data directory:
//
//   line 1     name of the store's manifest when a release last used the store
//   others     SHA-256 of settings::node_part() of each file that was found, in hexadecimal
//   last line  the mark: a manifest's name, "@", and the release that has used it. Release 0.5.0 takes it for a digest
//
// A start is an upgrade if the data is not finalized, and the mark is missing or names another manifest or release.
// LevelDB begins a new manifest whenever it is opened. So if a node is rolled back, gets another file, and is upgraded
// again, the record shows that another program has run, whether or not that program has written it.
#pragma once

#include <string>
#include <vector>

#include "base/result.h"

namespace ph::host {

/// Returns true if the record has this file. For other processes than the node.
bool is_found_config(const std::string& data_dir, const std::string& text);
/// Returns true if `config rollback` may return to this file: until `finalize`. The repair of an unsafe file can need a
/// key that the previous release refuses, and the way back to that release would otherwise be closed.
bool may_return_to(const std::string& data_dir, const std::string& text);
/// Adds the file of a backup. Without it, a gateway that dies between its upgrade and the repair of its file could not
/// be replaced. Call it while the process has one thread. Errors: store.failed, store.no_space.
Result<> add_found_config(const std::string& data_dir, const std::string& text);

class FoundConfig {
 public:
  /// Construct it before the store is opened. `text` is the content of the file at `path`.
  FoundConfig(std::string data_dir, const std::string& path, const std::string& text);
  /// Calls save(), because a store is opened again after a full disk.
  ~FoundConfig();
  FoundConfig(const FoundConfig&) = delete;
  FoundConfig& operator=(const FoundConfig&) = delete;

  bool has(const std::string& text) const;
  /// Call it after the store was opened. A failure is only logged: the next start then counts as the upgrade.
  void save();

 private:
  std::string data_dir_;
  std::vector<std::string> digests_;  // empty: the node was never upgraded
  std::string saved_mark_;
};

}  // namespace ph::host
