// ArchivePlaceholders: remembers over a restart the archives whose compressor has written too little to tell whose
// lines they have (docs/identity.md). The next start would take them for old ones. Owned by LostFiles.
//
// A placeholder is a generation without a file and without lines. Its fingerprint is not that of any content, but of
// the archive's inode and time of birth, which stay the same while it grows and when a later rotation renames it.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "service/agent/archive_index.h"

namespace ph::agent {

class GenerationTable;

class ArchivePlaceholders {
 public:
  ArchivePlaceholders(const SourceTree& tree, GenerationTable& table) : tree_(tree), table_(table) {}

  static bool is_placeholder(const Generation& g);

  /// Takes a stored placeholder.
  void load(Generation& g);
  /// Makes a placeholder in the log of `owner`, unless the archive has one.
  void add(const Archive& archive, const Generation& owner);
  bool has(const Archive& archive) const { return find(archive) != nullptr; }
  /// Ends the placeholder of an archive, if it has one.
  void remove(const Archive& archive);
  /// Returns the present name of the archive; nullopt if it is gone. Errors: file.*.
  Result<std::optional<std::string>> archive_of(const Generation& g) const;

 private:
  Generation* find(const Archive& archive) const;

  const SourceTree& tree_;
  GenerationTable& table_;
  std::vector<StreamId> ids_;
};

}  // namespace ph::agent
