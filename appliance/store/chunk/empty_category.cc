#include "store/chunk/empty_category.h"

#include <memory>
#include <vector>

#include "store/chunk/chunk_name.h"

namespace ph::chunk {
namespace {

struct EmptyDirectory {
  std::unique_ptr<port::Directory> handle;  // null: it is missing
  std::vector<port::DirectoryEntry> entries;
  int64_t modified_ns = 0;
};

Result<EmptyDirectory> open_if_empty(port::Files& files, const std::string& root, const std::string& category) {
  constexpr size_t kEntriesMax = 2;
  EmptyDirectory out;
  PH_ASSIGN(const auto parent, files.open_directory(root));
  PH_ASSIGN(const auto there, parent->stat(category));
  if (!there) return out;
  out.modified_ns = there->modified_ns;
  PH_ASSIGN(out.handle, parent->open_directory(category));
  PH_ASSIGN(const auto listing, out.handle->begin_listing());
  PH_ASSIGN(out.entries, listing->next(kEntriesMax + 1));
  if (out.entries.size() > kEntriesMax) return fail(port::file_errors::exists, category);
  for (const port::DirectoryEntry& entry : out.entries) {
    if (entry.kind == port::FileKind::symlink && entry.name == current_link_name(category)) continue;
    PH_ASSIGN(const auto stat, out.handle->stat(entry.name));
    if (!stat || stat->kind != port::FileKind::regular || stat->size > 0 || !parse_file_name(category, entry.name))
      return fail(port::file_errors::exists, entry.name);
  }
  return out;
}

/// Returns true if the chunk before the open one exists. This spares most categories a listing.
bool has_previous_chunk(port::Files& files, const std::string& path, const std::string& category) {
  const std::string target = files.read_symlink(path + current_link_name(category)).value_or("");
  auto name = parse_file_name(category, target);
  if (!name || name->counter <= 1) return false;
  --name->counter;
  return files.stat(path + to_file_name(category, *name, compression_of(target))).value_or(std::nullopt).has_value();
}

}  // namespace

std::optional<int64_t> empty_since(port::Files& files, const std::string& root, const std::string& category) {
  if (has_previous_chunk(files, root + "/" + category + "/", category)) return std::nullopt;
  const auto found = open_if_empty(files, root, category);
  return found ? std::optional(found->modified_ns) : std::nullopt;
}

Result<> remove_empty(port::Files& files, const std::string& root, const std::string& category) {
  PH_ASSIGN(const EmptyDirectory found, open_if_empty(files, root, category));
  if (!found.handle) return {};
  for (const port::DirectoryEntry& entry : found.entries) PH_TRY(found.handle->unlink(entry.name));
  return files.remove_directory(root + "/" + category);
}

}  // namespace ph::chunk
