#include "host/revisions/file_history.h"

#include <unistd.h>

#include <algorithm>
#include <boost/json.hpp>
#include <filesystem>
#include <ranges>

#include "base/base64.h"
#include "host/helper/durable_file.h"
#include "host/inventory/inventory.h"

namespace ph::host {
namespace {

namespace json = boost::json;
using FileContent = std::optional<std::string>;

struct ChangedFile {
  std::string name;
  FileContent before, after;
};

Result<FileContent> present_content(const std::string& directory, const std::string& name) {
  return read_if_present(std::filesystem::path(directory) / name, kNodeFilesMax);
}

Result<std::vector<ChangedFile>> changed_files(const RevisionLog& log, uint64_t revision) {
  const std::string path = log.files_path(revision);
  PH_ASSIGN(const auto text, read_if_present(path, kRevisionFilesMax));
  std::vector<ChangedFile> out;
  if (!text) return out;
  const auto content = [](const json::value& value) {
    if (value.is_null()) return FileContent();
    FileContent bytes = security::base64_decode(std::string_view(value.as_string()));
    if (!bytes) throw std::bad_optional_access();
    return bytes;
  };
  try {
    const json::value root = json::parse(*text);
    for (const json::value& row : root.at("files").as_array())
      out.push_back({std::string(row.at("name").as_string()), content(row.at("before")), content(row.at("after"))});
  } catch (const std::exception&) {
    return fail(kBadSettingsFile, path + " is damaged");
  }
  if (!std::ranges::all_of(out, is_travelling_name, &ChangedFile::name))
    return fail(kBadSettingsFile, path + " is damaged");
  return out;
}

/// Extends `files`, which undo the later revisions, by one revision.
Result<> undo_files(const RevisionLog& log, uint64_t revision, const std::string& directory, FileSet& files) {
  PH_ASSIGN(auto changes, changed_files(log, revision));
  for (ChangedFile& change : changes) {
    PH_ASSIGN(const FileContent present, present_content(directory, change.name));
    if ((files.contains(change.name) ? files[change.name] : present) == change.after)
      files[change.name] = std::move(change.before);
  }
  return {};
}

/// `written`: the directory has the new contents, and `files` the old ones.
Result<> record_changes(const RevisionLog& log, uint64_t revision, const std::string& directory, const FileSet& files,
                        bool written) {
  if (files.empty()) return {};
  const auto encoded = [](const FileContent& bytes) {
    return bytes ? json::value(security::base64_encode(*bytes)) : json::value();
  };
  json::array rows;
  for (const auto& [name, given] : files) {
    PH_ASSIGN(const FileContent present, present_content(directory, name));
    rows.push_back(json::object{
        {"name", name}, {"before", encoded(written ? given : present)}, {"after", encoded(written ? present : given)}});
  }
  const std::string text = json::serialize(json::object{{"schema", 1}, {"files", std::move(rows)}});
  if (text.size() > kRevisionFilesMax) return fail(kBadSettingsFile, "the replaced files are too large for a rollback");
  return replace_file(log.files_path(revision), text, {0600, ::geteuid(), ::getegid()});
}

}  // namespace

Result<> record_files(const RevisionLog& log, uint64_t revision, const std::string& directory, const FileSet& files) {
  return record_changes(log, revision, directory, files, false);
}

Result<> record_written_files(const RevisionLog& log, uint64_t revision, const std::string& directory,
                              const FileSet& before) {
  return record_changes(log, revision, directory, before, true);
}

Result<FileSet> files_before(const RevisionLog& log, uint64_t revision, const std::string& directory) {
  FileSet out;
  PH_TRY(undo_files(log, revision, directory, out));
  return out;
}

Result<FileSet> files_at(const RevisionLog& log, uint64_t revision, const std::string& directory) {
  FileSet out;
  for (const Revision& r : std::views::reverse(log.revisions())) {
    if (r.number > revision && r.state == RevisionState::applied) PH_TRY(undo_files(log, r.number, directory, out));
    if (r.number != revision || r.state == RevisionState::applied) continue;
    PH_ASSIGN(auto taken_back, changed_files(log, revision));
    for (ChangedFile& change : taken_back) out[change.name] = std::move(change.after);
  }
  return out;
}

}  // namespace ph::host
