#include "service/agent/archive_placeholders.h"

#include <utility>

#include "base/coding.h"

namespace ph::agent {
namespace {

constexpr size_t kPlaceholdersMax = 1000;  // further archives are awaited only until the agent stops

Prefix fingerprint_of_inode(const port::FileStat& stat) {
  std::string bytes;
  put_fixed<uint64_t>(bytes, stat.inode);
  put_fixed<int64_t>(bytes, stat.birth_ns);
  return Prefix::of(bytes);
}

}  // namespace

bool ArchivePlaceholders::is_placeholder(const Generation& g) {
  return g.readable() && g.in_archive() && g.size == 0 && g.prefix.length() == fingerprint_of_inode({}).length();
}

void ArchivePlaceholders::load(Generation& g) {
  std::erase_if(ids_, [this](StreamId id) { return table_.find(id) == nullptr; });
  g.seen.verified = g.seen.unreadable = true;
  ids_.push_back(g.id);
}

/// It has the name of the owner's log, so that it changes no decision about the log to which an archive belongs.
void ArchivePlaceholders::add(const Archive& archive, const Generation& owner) {
  if (has(archive) || ids_.size() >= kPlaceholdersMax) return;
  Generation& g =
      table_.create({archive.directory, log_of(owner).original, owner.group, owner.category, owner.settings.shown_path},
                    {.owner = archive.stat.owner});
  g.prefix = fingerprint_of_inode(archive.stat);
  load(g);
}

void ArchivePlaceholders::remove(const Archive& archive) {
  Generation* const g = find(archive);
  if (!g) return;
  std::erase(ids_, g->id);
  g->prefix = {};
  table_.end(*g);
}

Result<std::optional<std::string>> ArchivePlaceholders::archive_of(const Generation& g) const {
  const auto opened = tree_.directory(g.directory);
  if (!opened && opened.error().code == port::file_errors::not_found) return std::nullopt;
  if (!opened) return std::unexpected(opened.error());
  std::optional<std::string> name;
  PH_TRY(port::each_entry(**opened, [&](const port::DirectoryEntry& entry) {
    if (name || !Archive::named(g.directory, entry.name)) return;
    const auto stat = (*opened)->stat(entry.name).value_or(std::nullopt);
    if (stat && fingerprint_of_inode(*stat) == g.prefix) name = entry.name;
  }));
  return name;
}

Generation* ArchivePlaceholders::find(const Archive& archive) const {
  if (ids_.empty()) return nullptr;
  const Prefix wanted = fingerprint_of_inode(archive.stat);
  for (const StreamId id : ids_)
    if (Generation* const g = table_.find(id);
        g && g->readable() && g->prefix == wanted && g->directory == archive.directory)
      return g;
  return nullptr;
}

}  // namespace ph::agent
