#include "service/agent/tail_copy_files.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <utility>

#include "base/coding.h"
#include "base/log.h"
#include "service/agent/disposal.h"

namespace ph::agent {
namespace {

constexpr uint64_t kCopyPartBytes = uint64_t{4} << 20;
constexpr size_t kSingleSyncsMax = 16;  // more files share one sync of their file system
constexpr size_t kNameDigits = 16;

uint64_t in_pages(uint64_t bytes) {
  constexpr uint64_t kPageBytes = 4096;
  return (bytes + kPageBytes - 1) / kPageBytes * kPageBytes;
}

bool parse_name_number(std::string_view digits, uint64_t& value) {
  const char* const end = digits.data() + digits.size();
  return std::from_chars(digits.data(), end, value, 16).ptr == end;
}

/// Bytes behind the end of the file read as zeros, which are no valid frame.
Result<Slice> padded_read(port::File& file, uint64_t offset, size_t size) {
  std::string out(size, '\0');
  PH_TRY(file.read_at(offset, out.data(), size));
  return Slice(std::move(out));
}

/// Returns the first intact frame at or behind `offset` that ends behind `position`, and moves `offset` to it.
Result<std::optional<TailCopyFiles::Found>> next_frame(port::File& file, uint64_t file_bytes, uint64_t position,
                                                       uint64_t& offset) {
  while (offset + kCopyHeadBytes <= file_bytes) {
    PH_ASSIGN(const Slice head, padded_read(file, offset, kCopyHeadBytes));
    const auto size = load_fixed<uint32_t>(head.data());
    if (size < kCopyHeadBytes || size > file_bytes - offset) break;
    if (load_fixed<uint64_t>(head.data() + 8) > position) {
      PH_ASSIGN(const Slice bytes, padded_read(file, offset, size));
      auto frame = decode_copy_frame(bytes.view());
      if (frame) return TailCopyFiles::Found{bytes, std::move(*frame)};
      if (frame.error().code == errors::newer_version) return std::unexpected(frame.error());
    }
    offset += size;
  }
  return std::nullopt;
}

Result<> sync_parts(port::Files& files, const std::set<std::string>& paths, const std::string& directory) {
  for (const std::string& path : paths) {
    const auto file = files.open(path, port::OpenMode::read);
    if (!file && file.error().code != port::file_errors::not_found) return std::unexpected(file.error());
    if (file) PH_TRY((*file)->sync());
  }
  PH_TRY(files.sync_directory(directory));
  return files.sync_directory(directory.substr(0, std::max<size_t>(directory.rfind('/'), 1)));
}

}  // namespace

std::string TailCopyFiles::path(StreamId generation, uint64_t first) const {
  return fmt::format("{}/{:016x}-{:016x}", parts_.options.tail.directory, generation.value, first);
}

std::string TailCopyFiles::pattern(StreamId generation) const {
  return fmt::format("{}/{:016x}-*", parts_.options.tail.directory, generation.value);
}

bool TailCopyFiles::deleted(const Generation& g) const {
  return std::ranges::all_of(g.tail.copied.parts, [&](const TailCopy::Part& part) {
    const auto stat = files_.stat(path(g.id, part.first));
    return stat && !*stat;
  });
}

Result<std::map<StreamId, TailCopy>> TailCopyFiles::load() {
  std::map<StreamId, TailCopy> out;
  if (parts_.options.tail.directory.empty()) return out;
  auto entries = files_.list(parts_.options.tail.directory);
  if (!entries && entries.error().code == port::file_errors::not_found) return out;
  if (!entries) return std::unexpected(entries.error());
  std::ranges::sort(*entries, {}, &port::DirectoryEntry::name);
  for (const port::DirectoryEntry& entry : *entries) {
    const std::string_view name = entry.name;
    StreamId generation;
    uint64_t first = 0;
    if (name.size() != 2 * kNameDigits + 1 || !parse_name_number(name.substr(0, kNameDigits), generation.value) ||
        !parse_name_number(name.substr(kNameDigits + 1), first) || parts_.run.last.of_other_parts.contains(generation))
      continue;
    PH_ASSIGN(const auto stat, files_.stat(path(generation, first)));
    if (!stat) continue;
    auto& list = out[generation].parts;
    if (!list.empty()) list.back().last = first;
    list.push_back({first, first, stat->size});
    bytes_ += in_pages(stat->size);
  }
  for (auto& [generation, copy] : out) PH_TRY(find_end(generation, copy));
  return out;
}

/// Finds the last intact frame. Later frames go to a new part, so a torn end needs no repair.
Result<> TailCopyFiles::find_end(StreamId generation, TailCopy& copy) {
  for (; !copy.parts.empty(); copy.parts.pop_back()) {
    TailCopy::Part& part = copy.parts.back();
    part.last = part.first;
    PH_ASSIGN(const auto file, files_.open(path(generation, part.first), port::OpenMode::read));
    PH_ASSIGN(const Slice trailer, padded_read(*file, std::max<uint64_t>(part.bytes, 4) - 4, 4));
    const uint64_t last_frame = part.bytes - std::min<uint64_t>(part.bytes, load_fixed<uint32_t>(trailer.data()));
    for (uint64_t offset : {last_frame, uint64_t{0}}) {
      while (true) {
        PH_ASSIGN(const auto found, next_frame(*file, part.bytes, part.last, offset));
        if (!found) break;
        copy.window = found->frame.window;
        part.last = copy.window.end;
      }
      if (part.last > part.first) return {};
    }
    PH_TRY(files_.unlink(path(generation, part.first)));
    bytes_ -= in_pages(part.bytes);
  }
  return {};
}

Result<> TailCopyFiles::admit(const Generation& g, uint64_t growth) {
  const TailOptions& options = parts_.options.tail;
  if (!file_system_) {
    PH_TRY(files_.make_directories(options.directory));
    PH_ASSIGN(file_system_, files_.file_system(options.directory));
  }
  return growth == 0 ? Result<>() : budget_.admit(g, growth);
}

Result<> TailCopyFiles::append(Generation& g, const CopyFrame& frame) {
  TailCopy& copy = g.tail.copied;
  PH_ASSERT(frame.block.first >= copy.end(), "the frames of a copy ascend");
  const std::string bytes = encode(frame);
  if (copy.exists() && copy.appendable) {
    // If another program has deleted or emptied the part, the frame would lie behind a hole that readers cannot pass.
    const auto last = files_.stat(path(g.id, copy.parts.back().first));
    if (last && (!*last || (*last)->size < copy.parts.back().bytes)) copy.appendable = false;
  }
  const bool fresh = copy.parts.empty() || !copy.appendable || copy.parts.back().bytes >= kCopyPartBytes;
  const TailCopy::Part part = fresh ? TailCopy::Part{frame.block.first} : copy.parts.back();
  const uint64_t growth = in_pages(part.bytes + bytes.size()) - in_pages(part.bytes);
  PH_TRY(admit(g, growth));
  std::string name = path(g.id, part.first);
  const auto file = files_.open(name, port::OpenMode::write_create);
  Result<> written = file ? (*file)->write_at(part.bytes, bytes) : std::unexpected(file.error());
  if (!written) {
    if (file) (void)(fresh ? files_.unlink(name) : (*file)->truncate(part.bytes));  // a torn frame is harmless
    if (!file) (void)files_.make_directories(parts_.options.tail.directory);        // for the next attempt
    ++parts_.tail_stats.tail_copy_failures;
    return written;
  }
  if (fresh) copy.parts.emplace_back();
  copy.parts.back() = {part.first, frame.block.last(), part.bytes + bytes.size()};
  copy.window = frame.window;
  copy.appendable = true;
  bytes_ += growth;
  unsynced_bytes_ += bytes.size();
  parts_.tail_stats.tail_copied_bytes += bytes.size();
  unsynced_.insert(std::move(name));
  return {};
}

void TailCopyFiles::release(StreamId generation, TailCopy& copy, uint64_t position) {
  auto part = copy.parts.begin();
  for (; part != copy.parts.end() && part->last <= position; ++part) {
    auto gone = std::make_shared<Result<>>();
    parts_.disposal.add([gone, &files = files_, name = path(generation, part->first)] { *gone = files.unlink(name); },
                        [this, gone, bytes = part->bytes] { count_unlink(*gone, bytes); });
  }
  copy.parts.erase(copy.parts.begin(), part);
  if (copy.parts.empty()) copy.window = {};
}

void TailCopyFiles::clear(Generation& g) {
  for (const TailCopy::Part& part : g.tail.copied.parts)
    count_unlink(files_.unlink(path(g.id, part.first)), part.bytes);
  g.tail.copied = {};
  for (const auto& c : g.cursors) c->events.copy_place = {};
}

void TailCopyFiles::remove_first(Generation& g) {
  TailCopy& copy = g.tail.copied;
  count_unlink(files_.unlink(path(g.id, copy.parts.front().first)), copy.parts.front().bytes);
  copy.parts.erase(copy.parts.begin());
  if (copy.parts.empty()) copy = {};
}

void TailCopyFiles::count_unlink(const Result<>& outcome, uint64_t bytes) {
  if (outcome || outcome.error().code == port::file_errors::not_found)
    bytes_ -= in_pages(bytes);
  else
    ++parts_.tail_stats.tail_copy_failures;  // the next start deletes the part
}

void TailCopyFiles::sync(port::Task done) {
  if (unsynced_.empty()) return done();
  unsynced_bytes_ = 0;
  auto outcome = std::make_shared<Result<>>();
  parts_.disk.run_aside(
      [outcome, &files = files_, all = file_system_, paths = std::exchange(unsynced_, {}),
       directory = parts_.options.tail.directory] {
        *outcome = paths.size() > kSingleSyncsMax ? all->sync() : sync_parts(files, paths, directory);
      },
      [this, alive = parts_.run.alive, outcome, done = std::move(done)]() mutable {
        if (!*alive) return;
        if (!*outcome) {
          ++parts_.tail_stats.tail_copy_failures;
          log_error("tail_copies_not_synced", {{"error", outcome->error().to_string()}});
        }
        done();
      });
}

Result<std::optional<TailCopyFiles::Found>> TailCopyFiles::find(const Generation& g, uint64_t position,
                                                                CopyPlace& hint) {
  const auto& list = g.tail.copied.parts;
  for (auto part = std::ranges::upper_bound(list, position, {}, &TailCopy::Part::last); part != list.end(); ++part) {
    const auto file = files_.open(path(g.id, part->first), port::OpenMode::read);
    if (!file && file.error().code == port::file_errors::not_found) continue;
    if (!file) return std::unexpected(file.error());
    uint64_t offset = hint.part == part->first && hint.position <= position ? hint.offset : 0;
    PH_ASSIGN(auto found, next_frame(**file, part->bytes, position, offset));
    if (!found) continue;
    hint = {part->first, offset, found->frame.block.first};
    return found;
  }
  return std::nullopt;
}

}  // namespace ph::agent
