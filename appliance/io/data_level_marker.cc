#include "io/data_level_marker.h"

#include <fmt/core.h>

#include "io/level_store.h"
#include "io/posix_files.h"
#include "port/read_range.h"

namespace ph::io {
namespace {

constexpr std::string_view kMarkerStart = "CURRENT/ the data level is ";
constexpr std::string_view kLastFinalized = "It was last finalized with ";
constexpr const char* kRulesWait = "The rules that delete data wait for finalize.\n";
constexpr const char* kRedirected = ".leveldb";
constexpr size_t kCurrentFileMax = 256;

Result<std::string> read_current_file(const std::string& directory) {
  PH_ASSIGN(const auto file, PosixFiles().open(directory + "/CURRENT", port::OpenMode::read));
  return port::read_range(*file, 0, kCurrentFileMax);
}

Result<> write_synced(PosixFiles& files, const std::string& path, ByteView bytes) {
  PH_ASSIGN(const auto file, files.open(path, port::OpenMode::write_create));
  PH_TRY(file->truncate(0));
  PH_TRY(file->write_at(0, bytes));
  return file->sync();
}

/// Has no effect on the level, so a crash may leave any part of it. LevelDB works without its text log.
Result<> prepare_marker(PosixFiles& files, const std::string& directory) {
  PH_ASSIGN(const std::string manifest, read_current_file(directory));
  PH_TRY(write_synced(files, directory + "/CURRENT" + kRedirected, manifest));
  PH_TRY(files.open(directory + "/LOG.old", port::OpenMode::write_create));
  const std::string log = directory + "/LOG";
  PH_ASSIGN(const auto found, files.stat(log));
  if (found && found->kind != port::FileKind::directory) PH_TRY(files.rename(log, log + kRedirected));
  PH_TRY(files.make_directories(log));
  return files.sync_directory(directory);
}

/// Returns an empty text if the store has no marker.
Result<std::string> read_marker(const std::string& directory) {
  auto text = read_current_file(directory);
  if (!text && text.error().code != port::file_errors::not_found)
    return fail(store_errors::failed, text.error().detail, text.error().os_error);
  return text && text->starts_with(kMarkerStart) ? std::move(*text) : std::string();
}

/// Returns the version that follows `words` in the marker; an empty text unless `end` follows it in turn.
std::string_view version_after(std::string_view marker, std::string_view words, char end) {
  const size_t at = marker.find(words);
  if (at == marker.npos) return {};
  marker.remove_prefix(at + words.size());
  const size_t size = marker.find_first_not_of("0123456789.");
  return size != marker.npos && marker[size] == end ? marker.substr(0, size) : std::string_view();
}

Result<DataLevel> level_in(const std::string& marker, const std::string& directory) {
  if (marker.empty()) return DataLevel::earlier;
  const std::string_view name = version_after(marker, kMarkerStart, ',');
  if (name.empty()) return fail(store_errors::damaged, directory + "/CURRENT: the data level is unreadable");
  const std::optional<DataLevel> formats = parse_data_level(name);
  if (!formats)
    return fail(store_errors::newer_version,
                fmt::format("{0}: the data level is {1}; install posthouse {1} or later", directory, name));
  const bool is_raised = marker.ends_with(kRulesWait);
  if (!is_raised) return *formats;
  return std::min(*formats, parse_data_level(version_after(marker, kLastFinalized, '\n')).value_or(DataLevel::earlier));
}

std::string marker_of(DataLevel level) {
  std::string out =
      fmt::format("{}{}, and older releases cannot open this directory\n", kMarkerStart, level_name(level));
  if (level >= kPreviousLevel) return out;
  if (level != DataLevel::earlier) out += fmt::format("{}{}\n", kLastFinalized, release_of(level));
  return out + kRulesWait;
}

}  // namespace

Result<DataLevel> read_data_level(const std::string& directory) {
  PH_ASSIGN(const std::string marker, read_marker(directory));
  return level_in(marker, directory);
}

Result<> write_data_level(const std::string& directory, DataLevel level) {
  PH_ASSIGN(const std::string before, read_marker(directory));
  PH_TRY(level_in(before, directory));
  PosixFiles files;
  files.keep_private(directory);
  const std::string current = directory + "/CURRENT";
  const std::string marker = marker_of(level);
  if (marker != before) {
    if (before.empty()) PH_TRY(prepare_marker(files, directory));
    PH_TRY(write_synced(files, current + ".new", marker));
    PH_TRY(files.rename(current + ".new", current));
  }
  return files.sync_directory(directory);  // also if an earlier attempt has failed only here
}

Result<std::string> leveldb_path(const std::string& path) {
  if (!path.ends_with("/CURRENT") && !path.ends_with("/LOG")) return path;
  // Not cached: another process can change the level until LevelDB has the lock.
  const std::string directory = path.substr(0, path.rfind('/'));
  PH_ASSIGN(const std::string marker, read_marker(directory));
  PH_TRY(level_in(marker, directory));
  return marker.empty() ? path : path + kRedirected;
}

}  // namespace ph::io
