#include "store/chunk/repacker.h"

#include <utility>

#include "base/log.h"
#include "store/chunk/section.h"

namespace ph::chunk {
namespace {

constexpr uint64_t kSectionBytes = 256UL * 1024;
constexpr uint64_t kLargeFrame = 8UL * 1024;  // bytes of lines that compress well by themselves
constexpr uint64_t kFramesMin = 3;            // fewer are not worth a sync

std::string copy_path(const std::string& chunk) {
  const std::string directory = chunk.substr(0, chunk.rfind('/'));
  return directory + directory.substr(directory.rfind('/')) + Repacker::kCopySuffix;
}

}  // namespace

bool Repack::worthwhile() const {
  if (given_up || line_bytes > Section::kLinesMax) return false;
  return copied > 0 || (frames >= kFramesMin && line_bytes / frames < kLargeFrame);
}

bool Repack::section_due() const {
  return !given_up && (line_bytes >= kSectionBytes || frames >= Section::kFramesMax / 2);
}

void Repacker::copy(Repack& repack, const std::string& path) {
  if (!repack.worthwhile()) return give_up(repack, path);
  if (repack.frames > 0) check(append_section(repack, path), repack, path);
}

void Repacker::complete(Repack& repack, const std::string& path, GroupSync& sync) {
  copy(repack, path);
  if (repack.given_up || repack.copy_size >= repack.chunk.size) return give_up(repack, path);
  const auto synced = [&]() -> Result<> {
    PH_ASSIGN(const port::FileStat original, unchanged(repack, path));
    PH_ASSIGN(port::File* const file, copy_of(repack, path));
    PH_TRY(file->set_modified(original.modified_ns));  // readers select chunks by the time of their last line
    sync.file_at_end(open_.share(copy_path(path)));
    return {};
  };
  check(synced(), repack, path);
  open_.close(copy_path(path));
}

bool Repacker::replace(Repack& repack, const std::string& path) {
  if (repack.given_up) return false;
  const auto renamed = [&]() -> Result<> {
    PH_ASSIGN(const auto made, files_.stat(copy_path(path)));
    if (!made || id_of(*made) != repack.copy || made->size != repack.copy_size)
      return fail(port::file_errors::not_found, copy_path(path));
    PH_TRY(unchanged(repack, path));
    return files_.rename(copy_path(path), path);
  };
  check(renamed(), repack, path);
  return !repack.given_up;
}

void Repacker::give_up(Repack& repack, const std::string& path) {
  if (std::exchange(repack.given_up, true) || repack.copy == FileId{}) return;
  open_.close(copy_path(path));
  (void)files_.unlink(copy_path(path));  // else the next copy removes it
}

void Repacker::check(const Result<>& outcome, Repack& repack, const std::string& path) {
  if (outcome) return;
  log_warn("chunk_not_repacked", {{"file", path}, {"error", outcome.error().to_string()}});
  give_up(repack, path);
}

Result<port::FileStat> Repacker::unchanged(const Repack& repack, const std::string& path) {
  PH_ASSIGN(const auto stat, files_.stat(path));
  if (stat && id_of(*stat) == repack.chunk.file && stat->size == repack.chunk.size) return *stat;
  return fail(port::file_errors::not_found, path + ": another program has changed it");
}

Result<> Repacker::append_section(Repack& repack, const std::string& path) {
  PH_TRY(unchanged(repack, path));
  PH_ASSIGN(const auto chunk, files_.open(path, port::OpenMode::read));
  PH_ASSIGN(const Section section, read_frames(*chunk, repack.chunk.compression, repack.copied, repack.chunk.size));
  PH_ASSIGN(const std::string bytes, encode_section(section, repack.chunk.compression, compressor_));
  PH_ASSIGN(port::File* const file, copy_of(repack, path));
  PH_TRY(file->write_at(repack.copy_size, bytes));
  repack.copy_size += bytes.size();
  repack.copied = repack.chunk.size;
  repack.frames = repack.line_bytes = 0;
  return {};
}

Result<port::File*> Repacker::copy_of(Repack& repack, const std::string& path) {
  const std::string name = copy_path(path);
  if (repack.copy != FileId{}) {
    PH_ASSIGN(port::File* const file, open_.existing(name, repack.copy));
    if (!file) return fail(port::file_errors::not_found, name);
    return file;
  }
  (void)files_.unlink(name);  // of an earlier run; if it stays, the next call reports that
  PH_ASSIGN(auto file, files_.open(name, port::OpenMode::write_new));
  PH_ASSIGN(const port::FileStat stat, file->stat());
  repack.copy = id_of(stat);
  return open_.adopt(name, std::move(file));
}

}  // namespace ph::chunk
