#include "service/agent/copied_files.h"

#include <set>
#include <utility>

#include "base/log.h"
#include "port/read_range.h"

namespace ph::agent {
namespace {

/// Returns true if a file or directory was made after `known`, and has got an earlier time, which only a copy does.
bool is_later_copy(const port::FileStat& stat, const Identity& known) {
  return stat.modified_ns < stat.birth_ns && stat.birth_ns > known.birth_ns;
}

bool is_later_copy(const SourceTree& tree, const std::string& directory, const Identity& known) {
  const auto opened = tree.directory(directory);
  return opened && is_later_copy((*opened)->stat().value_or(port::FileStat{}), known);
}

bool begins_alike(const SourceTree& tree, const GenerationRecord& record) {
  const auto file = tree.open_file(record.directory, record.name);
  return file && record.prefix.match(port::read_range(**file, 0, kPrefixMax).value_or("")) == Match::same;
}

}  // namespace

/// Equal content proves nothing, because a job may write the same line into a new file each night. The times of a copy
/// do. A program that has appended to its log since has changed the time of that file, but not that of its directory,
/// or of the agent's own files.
std::vector<StreamId> follow_copied_files(const AgentOptions& options, const SourceTree& tree, port::Files& files,
                                          std::vector<GenerationRecord>& records) {
  const std::string& own_path = options.run.ids_file;
  const auto own = own_path.empty() ? std::nullopt : files.stat(own_path).value_or(std::nullopt);
  std::vector<StreamId> followed;
  std::set<std::pair<uint64_t, uint64_t>> inodes;
  std::vector<GenerationRecord*> missing;
  for (GenerationRecord& record : records) {
    if (record.state == GenerationState::ended || record.identity == Identity{}) continue;
    const auto stat = tree.stat(record.directory, record.name).value_or(std::nullopt);
    if (stat && identity_of(*stat) == record.identity) continue;
    // The name of a draining generation may be another file's.
    const bool fits = stat && stat->kind == port::FileKind::regular && stat->size >= record.size &&
                      record.state != GenerationState::draining;
    const Identity known = record.identity;
    const bool copied =
        fits && (is_later_copy(*stat, known) || (own && is_later_copy(*own, known)) ||
                 is_later_copy(tree, record.directory, known) ||
                 (!in_tree(record.directory) && is_later_copy(tree, std::string(kHiddenDirectory), known)));
    if (!copied || !begins_alike(tree, record) || !inodes.emplace(stat->device, stat->inode).second) {
      missing.push_back(&record);
      continue;
    }
    record.identity = identity_of(*stat);
    followed.push_back(record.id);
  }
  // The new disk can have the number of the old one, and a copy the inode of a file that was not found.
  for (GenerationRecord* const record : missing)
    if (inodes.contains({record->identity.device, record->identity.inode})) record->identity.inode = 0;
  if (!followed.empty()) log_info("source_files_copied", {{"files", followed.size()}});
  return followed;
}

}  // namespace ph::agent
