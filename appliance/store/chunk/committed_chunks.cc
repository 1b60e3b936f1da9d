#include "store/chunk/committed_chunks.h"

#include <algorithm>
#include <set>

#include "store/chunk/chunk_index.h"
#include "store/chunk/section.h"

namespace ph::chunk {
namespace {

Result<std::unique_ptr<port::Directory>> open_category(const CategoryPlace& place) {
  PH_ASSIGN(const auto root, place.files.open_directory(place.directory));
  auto opened = root->open_directory(place.category);
  if (!opened && opened.error().code == port::file_errors::not_found) return nullptr;
  return opened;
}

}  // namespace

/// Reads the link before the entry. With an entry that is older than the link, a closed chunk would seem to end early.
Result<CommittedChunks> CommittedChunks::open(const CategoryPlace& place) {
  CommittedChunks out;
  out.category_ = place.category;
  const std::string link = place.directory + "/" + place.category + "/" + current_link_name(place.category);
  if (const auto target = place.files.read_symlink(link))
    out.linked_ = parse_file_name(place.category, target->substr(target->rfind('/') + 1)).value_or(ChunkName{});
  PH_ASSIGN(const auto value, place.store.get(category_key(place.category)));
  if (value) {
    auto entry = decode_entry(*value);
    if (!entry && entry.error().code == errors::newer_version) return std::unexpected(std::move(entry).error());
    if (entry && std::holds_alternative<ChunkEntry>(*entry)) out.stored_ = std::get<ChunkEntry>(std::move(*entry));
  }
  PH_ASSIGN(out.directory_, open_category(place));
  if (!value && out.linked_ && out.directory_) PH_TRY(out.adopt_linked(place.store));
  return out;
}

/// Counts the chunk that a lost store has left open. The sink stores an entry before it writes a line, so if there is
/// still none afterwards, the size includes no uncommitted line of this node.
Result<> CommittedChunks::adopt_linked(port::KeyedStore& store) {
  PH_ASSIGN(const auto file, ChunkDirectory(*directory_, category_).find(linked_));
  if (!file || file->usage.bytes == 0) return {};
  PH_ASSIGN(const uint64_t end, end_offset(*directory_, file->file, file->usage.bytes));
  PH_ASSIGN(const auto value, store.get(category_key(category_)));
  if (!value) stored_.last = {.name = linked_, .size = end};
  return {};
}

Result<std::optional<CommittedChunk>> CommittedChunks::find(ChunkName name) const {
  for (const Compression how : kCompressions) {
    PH_ASSIGN(auto found, find(to_file_name(category_, name, how)));
    if (found) return found;
  }
  return std::nullopt;
}

Result<std::optional<CommittedChunk>> CommittedChunks::find(const std::string& file) const {
  const auto name = parse_file_name(category_, file);
  if (!directory_ || !name || !counts(*name)) return std::nullopt;
  PH_ASSIGN(const auto stat, directory_->stat(file));
  if (!stat || stat->kind != port::FileKind::regular) return std::nullopt;
  CommittedChunk out{*name, file, stat->size, from_unix_ms(stat->modified_ns / 1'000'000), *name < linked_};
  auto end = end_offset(*directory_, file, stat->size);
  if (!end && end.error().code == port::file_errors::not_found) return std::nullopt;
  PH_ASSIGN(out.end_offset, std::move(end));
  const auto limit = [&](const ChunkMark& mark) {
    if (mark.name == *name && (!out.closed || mark.file == id_of(*stat)))
      out.end_offset = std::min(out.end_offset, mark.size);
  };
  limit(stored_.last);
  std::ranges::for_each(stored_.abandoned, limit);
  out.bytes = std::min(out.bytes, out.end_offset);
  return out;
}

/// Names have few gaps, so the directory is read only at a new date or behind a removed chunk.
Result<std::optional<CommittedChunk>> CommittedChunks::first_from(ChunkName name) const {
  if (!directory_ || !counts(name)) return std::nullopt;
  PH_ASSIGN(auto named, find(name));
  if (named) return named;
  constexpr size_t kCandidates = 1024;  // retention may delete the first ones meanwhile
  for (;;) {
    PH_ASSIGN(const std::vector<std::string> files, files_from(name, kCandidates));
    for (const std::string& file : files) {
      PH_ASSIGN(auto found, find(file));
      if (found) return found;
    }
    if (files.size() < kCandidates) return std::nullopt;
    name = *parse_file_name(category_, files.back());
    ++name.counter;
  }
}

Result<std::vector<std::string>> CommittedChunks::files_from(ChunkName name, size_t max) const {
  if (!directory_) return {};
  std::set<std::string> first;
  PH_TRY(port::each_entry(*directory_, [&](const port::DirectoryEntry& entry) {
    if (entry.kind != port::FileKind::regular || (first.size() == max && entry.name > *first.rbegin())) return;
    if (const auto own = parse_file_name(category_, entry.name); own && *own >= name && counts(*own))
      first.insert(entry.name);
    if (first.size() > max) first.erase(std::prev(first.end()));
  }));
  return std::vector(first.begin(), first.end());
}

Position CommittedChunks::end() const {
  return std::max(Position{linked_}, end_of_lines());
}

}  // namespace ph::chunk
