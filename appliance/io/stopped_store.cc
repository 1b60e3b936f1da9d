#include "io/stopped_store.h"

#include <grp.h>
#include <pwd.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>

#include "base/log.h"
#include "store/commit/write_copies.h"

namespace ph::io {

Result<> continue_as_owner(const std::string& directory) {
  struct stat found{};
  if (::geteuid() != 0 || ::stat(directory.c_str(), &found) != 0 || found.st_uid == 0) return {};
  const passwd* owner = ::getpwuid(found.st_uid);
  const int groups = owner ? ::initgroups(owner->pw_name, found.st_gid) : ::setgroups(0, nullptr);
  if (groups == 0 && ::setresgid(found.st_gid, found.st_gid, found.st_gid) == 0 &&
      ::setresuid(found.st_uid, found.st_uid, found.st_uid) == 0)
    return {};
  return fail_errno("io.owner", directory + ": cannot continue as its owner", errno);
}

Result<std::unique_ptr<LevelStore>> open_stopped_store(const std::string& data_dir) {
  PH_TRY(continue_as_owner(data_dir));
  auto opened = LevelStore::open_in(data_dir);
  if (!opened && opened.error().code == store_errors::damaged) salvage_unsynced_appends(data_dir);
  PH_ASSIGN(auto store, std::move(opened));
  // After a power cut, the commands would take the missing end of a log for damage.
  PosixFiles files;
  for (const char* logs : {"spool/", "staged/", "copies/"})
    PH_TRY(commit::restore_files(files, *store, data_dir, logs));
  return store;
}

void salvage_unsynced_appends(const std::string& data_dir) {
  const auto journal = StoreJournal(store_directory(data_dir) + ".journal", 0, 0).read();
  if (!journal) return log_warn("file_not_restored", {{"error", journal.error().to_string()}});
  std::map<std::string, std::string> copies;
  for (const port::WriteBatch& batch : journal->run) {
    for (const auto& entry : batch.entries()) {
      if (!entry.value) copies.erase(entry.key);
      if (entry.value && entry.key.starts_with(port::kTransientKeys)) copies[entry.key] = *entry.value;
    }
  }
  PosixFiles files;
  commit::salvage_files(files, copies, data_dir);
}

}  // namespace ph::io
