#include "io/unsafe_files.h"

#include <fmt/core.h>
#include <sys/stat.h>

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <set>

#include "base/saved_text.h"
#include "core/security/password.h"
#include "core/security/rows.h"
#include "io/text_file.h"

namespace ph::io {
namespace {

using settings::NamedFile;
using Kind = NamedFile::Kind;

void add_unsafe(settings::Outcome& outcome, settings::Place place, std::string message, std::string hint) {
  outcome.diagnostics.push_back({settings::Severity::error, place, std::move(message), std::move(hint), true});
}

/// Returns true if the directories above a file let other users pass. The container has no other users, and its engine
/// mounts secrets with fixed modes.
bool others_reach(const std::string& path) {
  if (std::getenv("POSTHOUSE_VOLUME")) return false;  // NOLINT(concurrency-mt-unsafe): no thread changes it
  std::error_code ignored;
  for (auto folder = std::filesystem::canonical(path, ignored); folder.has_relative_path();) {
    folder = folder.parent_path();
    if (struct stat info{}; ::stat(folder.c_str(), &info) == 0 && (info.st_mode & S_IXOTH) == 0) return false;
  }
  return true;
}

/// A table hides the row of a file with the same name. Removing either one would leave the other secret valid.
Result<> find_second_secret(const settings::Access& access, const NamedFile& file, const std::string& text) {
  const auto uses_file = [&](const std::string& realm) {
    const auto own = std::ranges::find(access.realms, realm, &settings::Realm::name);
    return (own == access.realms.end() ? access.authn.password_file : own->password_file) == file.path;
  };
  const bool of_keys = file.kind == Kind::psk;
  std::set<ByteView> written;
  for (const auto& user : access.users)
    if (!of_keys && !user.disabled && uses_file(user.realm)) written.insert(user.username);
  for (const auto& key : access.psk_identities)
    if (of_keys && key.realm.empty()) written.insert(key.identity);
  bool found = false;
  const auto unique = security::for_each_row(
      text, security::errors::bad_file, "name", "secret", [&](ByteView name, ByteView) -> Result<> {
        found = written.contains(name);
        if (!found) return {};
        return fail(security::errors::bad_file,
                    fmt::format("\"{}\" is also in [[broker.{}]]", name, of_keys ? "psk_identity" : "user"));
      });
  return found ? unique : Result<>();
}

/// `exclude = ["private"]` matches a file of that name, and none in the directory.
void find_excluded_directories(settings::Outcome& outcome, const std::string& root,
                               const std::vector<std::string>& exclude) {
  std::error_code ignored;
  for (const std::string& name : exclude)
    if (!name.empty() && !name.ends_with('/') && std::ranges::count(exclude, name + "/*") == 0 &&
        std::filesystem::is_directory(std::filesystem::path(root) / name, ignored))
      add_unsafe(outcome, {}, fmt::format("`exclude` matches only files, but {}/{} is a directory", root, name),
                 fmt::format("write \"{}/*\"", name));
}

}  // namespace

void check_file_safety(settings::Outcome& outcome) {
  if (outcome.settings && outcome.settings->agent) {
    const settings::Agent& agent = *outcome.settings->agent;
    find_excluded_directories(outcome, agent.dir, agent.exclude);
    for (const auto& tree : agent.directories) find_excluded_directories(outcome, tree.dir, tree.exclude);
  }
  for (const NamedFile& file : outcome.files) {
    struct stat info{};
    if (::stat(file.path.c_str(), &info) != 0 || S_ISDIR(info.st_mode)) continue;
    const bool raw_secret = file.kind == Kind::jwt_secret || file.kind == Kind::server_secret;
    const bool rows = file.kind == Kind::passwords || file.kind == Kind::psk;
    const bool secret = raw_secret || rows || file.kind == Kind::key || file.kind == Kind::server_key;
    if (secret && (info.st_mode & S_IROTH) != 0 && others_reach(file.path))
      add_unsafe(outcome, file.place, file.path + ": every user of this machine can read it", "chmod o= " + file.path);
    if (!S_ISREG(info.st_mode)) continue;
    if (!raw_secret && !missing_utf16_mark(read_bytes(file.path).value_or("")).empty())
      add_unsafe(outcome, file.place, file.path + ": the text is in UTF-16 without a byte order mark",
                 "save it as UTF-8");
    if (!rows || !outcome.settings) continue;
    const std::string text = read_installed_text(file.path).value_or("");
    if (const auto unique = find_second_secret(outcome.settings->broker.access, file, text); !unique)
      add_unsafe(outcome, file.place, file.path + ": " + unique.error().detail,
                 "remove it from the file, whose secret is not in use");
  }
}

}  // namespace ph::io
