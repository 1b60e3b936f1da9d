// Links, rotation without lines, and recovery of a category.
#include <algorithm>
#include <functional>

#include "base/log.h"
#include "store/chunk/chunk_index.h"
#include "store/chunk/chunk_writer.h"

namespace ph::chunk {
namespace {

/// Visits the names that matter for a recovery. All commits wait for it, so a large directory is not read to its end if
/// the link and the store show where the newest chunks are. If a new name turns out to be taken, `all` are read.
Result<> each_recent_name(port::Files& files, const ChunkCategory& c, const std::string& link, bool all,
                          const std::function<void(const std::string&)>& visit) {
  constexpr size_t kListedMax = 4096;
  PH_ASSIGN(const auto opened, files.open_directory(c.path));
  const auto linked = parse_file_name(c.name, link);
  if (all || !linked || c.stored.reserved_first.date != c.stored.reserved_last.date)
    return port::each_entry(*opened, [&](const port::DirectoryEntry& e) { visit(e.name); });
  PH_ASSIGN(const auto listing, opened->begin_listing());
  PH_ASSIGN(const auto entries, listing->next(kListedMax));
  if (entries.size() < kListedMax) {
    for (const port::DirectoryEntry& e : entries) visit(e.name);
    return {};
  }
  std::set<std::string> names{link, c.name + Repacker::kCopySuffix};
  for (ChunkName name = c.stored.reserved_first; name && name <= c.stored.reserved_last; ++name.counter)
    names.insert(to_file_name(c.name, name, c.stored.reserved_compression));
  for (const std::string& name : names) {
    PH_ASSIGN(const auto there, opened->stat(name));
    if (there) visit(name);
  }
  ChunkDirectory directory(*opened, c.name);
  for (ChunkName name = next_name(c.greatest, 0); name; name = next_name(name, 0)) {
    PH_ASSIGN(const auto later, directory.find(name));
    if (!later) break;
    visit(later->file);
  }
  return {};
}

}  // namespace

/// Counts the frames of a committed group.
void ChunkWriter::note_frames(ChunkCategory& c) const {
  for (const ChunkPiece& piece : c.pieces) {
    // A chunk that this group both begins and fills has one frame.
    if (piece.fresh && &piece == &c.pieces.back() && piece.chunk.compression != Compression::none)
      c.repacks.push_back({piece.chunk});
    if (c.repacks.empty() || c.repacks.back().chunk.name != piece.chunk.name) continue;
    Repack& progress = c.repacks.back();
    progress.chunk.size = piece.chunk.size + piece.stored;
    progress.line_bytes += piece.bytes;
    ++progress.frames;
  }
}

/// Runs before any link moves, and replaces the chunks that a link is about to pass.
void ChunkWriter::repack(const std::vector<ChunkWork>& group, Instant now) {
  std::vector<std::pair<Repack, std::string>> ended;
  std::set<const ChunkCategory*> visited;  // a category has one copy at a time
  const auto visit = [&](ChunkCategory& c) {
    if (c.repacks.empty() || c.stuck || !visited.insert(&c).second) return;
    Repack& first = c.repacks.front();
    const std::string path = path_of(c, first.chunk);
    if (first.chunk.name < c.linked) repacker_.give_up(first, path);
    if (auto due = c.rotation_due(); due && *due <= now) end_open(c);
    if (c.open && c.open->chunk.name == first.chunk.name) {
      if (first.section_due()) repacker_.copy(first, path);
      return;
    }
    ended.emplace_back(first, path);
    std::erase_if(c.repacks, [&c](const Repack& r) { return !c.open || r.chunk.name != c.open->chunk.name; });
  };
  for (ChunkCategory* c : links_owed_) visit(*c);
  for (const ChunkWork& work : group) visit(*work.category);
  if (ended.empty()) return;
  const Result<> replaced = replace_by_copies(ended);
  if (replaced) return;
  sync_.abandon();
  log_warn("chunk_not_repacked", {{"error", replaced.error().to_string()}});
  for (auto& [progress, path] : ended) repacker_.give_up(progress, path);
}

Result<> ChunkWriter::replace_by_copies(std::vector<std::pair<Repack, std::string>>& ended) {
  const auto worth = std::ranges::count_if(ended, [](const auto& e) { return e.first.worthwhile(); });
  PH_TRY(sync_.begin(static_cast<size_t>(worth)));
  std::set<std::string> directories;
  for (auto& [progress, path] : ended) {
    repacker_.complete(progress, path, sync_);
    if (!progress.given_up) directories.insert(path.substr(0, path.rfind('/')));
  }
  PH_TRY(sync_.end());
  if (directories.empty()) return {};
  // A start can neither cut a repacked chunk nor write deferred appends to it. So the final size must be durable
  // first, and so must the removal of these appends from the store.
  if (deferred_) {
    PH_TRY(deferred_->sync_within(directories));
    PH_TRY(settle_store(store_));
  }
  PH_TRY(sync_.begin(directories.size()));
  for (auto& [progress, path] : ended) counters_.repacked += repacker_.replace(progress, path) ? 1 : 0;
  // Programs resume at byte offsets of closed chunks, so a power cut must not bring the former bytes back.
  for (const std::string& directory : directories) sync_.directory_at_end(directory);
  return sync_.end();
}

void ChunkWriter::move_links() {
  std::vector<ChunkCategory*> left;
  for (ChunkCategory* c : links_owed_) {
    Result<> moved = move_link(*c);
    c->link_owed = !moved;
    if (moved) continue;
    log_warn("current_link_not_moved", {{"category", c->name}, {"error", moved.error().to_string()}});
    left.push_back(c);
  }
  links_owed_ = std::move(left);
}

Result<> ChunkWriter::move_link(ChunkCategory& c) {
  if (c.superseded) {
    std::string path = path_of(c, *c.superseded);
    PH_ASSIGN(auto stat, files_.stat(path));
    if (stat && id_of(*stat) == c.superseded->file && stat->size == 0) PH_TRY(files_.unlink(path));
    c.superseded.reset();
  }
  // Without an open chunk, the target is the newest one with lines, as in `filled`.
  const ChunkMark& target = c.open ? c.open->chunk : c.stored.last;
  PH_TRY(files_.replace_symlink(file_name(c, target), c.path + "/" + current_link_name(c.name)));
  c.linked = target.name;
  return {};
}

Result<> ChunkWriter::keep_up(ChunkCategory& c, Instant now, uint32_t today) {
  if (!c.recovered || c.stuck) return {};  // tried above
  if (auto due = c.rotation_due(); due && *due <= now) end_open(c);
  return c.behind() ? begin_empty(c, today) : Result<>();
}

/// Not synced: an empty chunk that a power cut takes was nothing, and a link that it takes back is moved again by
/// recovery. Both become durable with the first line.
Result<> ChunkWriter::begin_empty(ChunkCategory& c, uint32_t today) {
  ChunkMark mark;
  const ChunkName before = c.greatest;
  PH_TRY(name_next(c, mark, today));
  std::string path = path_of(c, mark);
  if (Result<port::File*> made = make_file(c, mark); !made) {
    c.greatest = before;
    return std::unexpected(std::move(made).error());
  }
  open_.close(path);
  Result<> linked = files_.replace_symlink(file_name(c, mark), c.path + "/" + current_link_name(c.name));
  if (!linked) {
    if (files_.unlink(path)) c.greatest = before;
    return linked;
  }
  c.linked = mark.name;
  c.open = ChunkCategory::Open{mark, {}};
  ++counters_.chunks;
  return {};
}

/// An error is one of a category with lines, or of the sync: then none is recovered.
Result<> ChunkWriter::recover_waiting(std::vector<ChunkWork>& group) {
  auto waits = [](const ChunkWork& w) { return !w.category->recovered && !w.category->stuck; };
  PH_TRY(sync_.begin(static_cast<size_t>(std::ranges::count_if(group, waits))));
  Result<> outcome;
  std::vector<std::pair<ChunkCategory*, std::vector<ChunkMark>>> recovered;
  for (ChunkWork& work : group) {
    if (!waits(work)) continue;
    std::vector<ChunkMark> abandoned = work.category->stored.abandoned;
    Result<> one = recover(*work.category);
    if (one) {
      recovered.emplace_back(work.category, std::move(abandoned));
      continue;
    }
    log_warn("chunk_recovery_failed", {{"category", work.category->name}, {"error", one.error().to_string()}});
    if (work.lines.empty()) continue;
    work.category->failed = work.category->failed || is_of_one_category(one.error());
    outcome = std::move(one);
  }
  Result<> synced = sync_.end();
  if (synced) return outcome;
  log_warn("chunk_recovery_failed", {{"error", synced.error().to_string()}});
  for (auto& [category, abandoned] : recovered) {
    category->recovered = false;
    category->stored.abandoned = std::move(abandoned);
  }
  return synced;
}

Result<> ChunkWriter::recover(ChunkCategory& c) {
  const bool again = static_cast<bool>(c.greatest);
  c.greatest = std::max({c.greatest, c.stored.last.name, c.stored.reserved_last});
  std::string link;
  if (auto target = files_.read_symlink(c.path + "/" + current_link_name(c.name)))
    link = target->substr(target->rfind('/') + 1);
  if (auto name = parse_file_name(c.name, link)) c.greatest = std::max(c.greatest, *name);
  c.linked = {};
  std::vector<std::string> unhappened;
  Result<> listed = each_recent_name(files_, c, link, again, [&](const std::string& file) {
    if (!again && file == c.name + Repacker::kCopySuffix) (void)files_.unlink(c.path + "/" + file);
    auto name = parse_file_name(c.name, file);
    if (!name) return;
    c.greatest = std::max(c.greatest, *name);
    bool reserved = c.stored.reserved_first && c.stored.reserved_first <= *name && *name <= c.stored.reserved_last;
    if (reserved && file == to_file_name(c.name, *name, c.stored.reserved_compression))
      unhappened.push_back(file);
    else if (file == link)
      c.linked = *name;
  });
  const bool missing = !listed && listed.error().code == port::file_errors::not_found;
  // If the whole file system is away, it returns with its uncommitted lines, so the recovery must wait for it.
  if (missing) PH_TRY(files_.make_directories(directory_));
  c.recovered = missing;
  if (!listed) return c.recovered ? Result<>() : listed;
  PH_TRY(cut_back(c, c.stored.last));
  for (const ChunkMark& mark : c.stored.abandoned) PH_TRY(cut_back(c, mark));
  for (const std::string& name : unhappened) PH_TRY(remove_unhappened(c, name));
  // Also when none is there: a process killed before this point may have removed them, and the next reservation
  // replaces this one.
  if (c.stored.reserved_first) PH_TRY(sync_.directory(c.path));
  c.stored.abandoned.clear();
  if (c.stored.last.size > 0) c.filled = std::max(c.filled, c.stored.last.name);
  if (!c.open) PH_TRY(adopt_empty(c, link));
  c.recovered = true;
  return {};
}

Result<> ChunkWriter::cut_back(ChunkCategory& c, const ChunkMark& mark) {
  if (!mark.name) return {};
  std::string path = path_of(c, mark);
  PH_ASSIGN(auto stat, files_.stat(path));
  if (!stat) return {};
  // A killed process may have repacked the chunk without a sync of its name.
  if (id_of(*stat) != mark.file) return mark.compression == Compression::none ? Result<>() : sync_.directory(c.path);
  if (stat->size < mark.size) {
    ++counters_.shortened;
    log_error("chunk_is_shorter_than_committed", {{"file", path}, {"bytes", stat->size}, {"committed", mark.size}});
    return {};
  }
  PH_ASSIGN(port::File * file, open_.existing(path, mark.file));
  if (!file) return {};
  if (stat->size > mark.size) {
    cut_.save(*file, mark.size, stat->size, file_name(c, mark));
    PH_TRY(file->truncate(mark.size));
  }
  // Also when there was nothing to cut: a process killed between cut and sync may have left it so.
  PH_TRY(sync_.file(*file));
  open_.close(path);
  return {};
}

Result<> ChunkWriter::remove_unhappened(ChunkCategory& c, const std::string& name) {
  std::string path = c.path + "/" + name;
  PH_ASSIGN(auto file, files_.open(path, port::OpenMode::read));
  PH_ASSIGN(port::FileStat stat, file->stat());
  cut_.save(*file, 0, stat.size, name);
  file.reset();
  return files_.unlink(path);
}

/// An empty chunk that the link names and that nothing lies above goes on as the open one; if it was made for another
/// compression, it goes when the link moves on.
Result<> ChunkWriter::adopt_empty(ChunkCategory& c, const std::string& link) {
  if (!c.linked || c.linked != c.greatest || c.linked <= c.filled) return {};
  PH_ASSIGN(auto stat, files_.stat(c.path + "/" + link));
  // Another name for it would mean that another user linked a foreign file here.
  if (!stat || stat->kind != port::FileKind::regular || stat->size != 0 || stat->links != 1) return {};
  ChunkMark chunk{c.linked, id_of(*stat), 0, compression_of(link)};
  if (chunk.compression == c.compression)
    c.open = ChunkCategory::Open{chunk, {}};
  else
    c.superseded = chunk;
  return {};
}

}  // namespace ph::chunk
