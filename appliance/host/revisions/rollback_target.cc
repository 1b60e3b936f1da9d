#include "host/revisions/rollback_target.h"

#include <algorithm>
#include <map>

#include "base/log.h"
#include "base/saved_text.h"
#include "core/security/rows.h"
#include "core/settings/credentials.h"
#include "host/helper/durable_file.h"
#include "host/inventory/admin_keys.h"
#include "host/inventory/inventory.h"
#include "host/revisions/file_history.h"
#include "io/config_file.h"

namespace ph::host {
namespace {

/// Returns a file of "name:secret" rows with the names of both versions and the present secrets.
std::string rows_still_valid(const std::string& earlier, const std::string& present) {
  const auto rows_of = [](const std::string& bytes) {
    std::map<std::string, std::string> rows;
    (void)security::for_each_row(decode_installed_text(bytes).value_or(""), kBadSettingsFile, "name", "secret",
                                 [&](ByteView name, ByteView secret) {
                                   rows.emplace(name, secret);
                                   return Result<>();
                                 });  // the check of each revision has read the file
    return rows;
  };
  const auto before = rows_of(earlier), now = rows_of(present);
  if (std::ranges::includes(now, before)) return earlier;
  std::string out;
  for (const auto& [name, secret] : now)
    if (before.contains(name)) out.append(name).append(":").append(secret).append("\n");
  return out;
}

/// Returns true if each certificate of one CA file is in the other.
bool has_all_certificates(std::string present, std::string earlier) {
  if (present == earlier) return true;
  for (std::string* pem : {&present, &earlier}) std::erase_if(*pem, [](char c) { return c <= ' ' || c > '~'; });
  constexpr std::string_view kBegin = "-----BEGIN";
  for (size_t at = earlier.find(kBegin); at != earlier.npos; at = earlier.find(kBegin, at + 1))
    if (!present.contains(earlier.substr(at, earlier.find("-----END", at) - at))) return false;
  return earlier.contains(kBegin);
}

void correct_authorities(RollbackTarget& target, const std::string& present, const std::string& directory) {
  const auto removed = [&](const std::string& earlier_path, const std::string& present_path) {
    const auto now = read_file(present_path, kNodeFilesMax);
    std::string before = read_file(earlier_path, kNodeFilesMax).value_or("");
    if (const auto stored = target.files.find(inner_path(earlier_path, directory)); stored != target.files.end())
      before = stored->second.value_or(before);
    return now && !has_all_certificates(*now, before);
  };
  std::vector<std::string> paths;
  auto corrected = settings::keep_authorities(target.text, present, removed, paths);
  target.text = std::move(corrected.text);
  target.kept = std::move(corrected.kept);
  for (const std::string& path : paths)
    if (const std::string name = inner_path(path, directory); target.files.erase(name) > 0) target.kept.push_back(name);
}

enum class KeptFiles : uint8_t {
  named,     // no file that the text names is deleted
  users,     // and no removed row of users or pre-shared keys returns
  verifiers  // and no replaced key that verifies clients
};

void correct_files(RollbackTarget& target, const std::string& directory, KeptFiles kept) {
  using Kind = ConfigFile::Kind;
  for (const ConfigFile& file : config_files(target.text, directory)) {
    const auto earlier = target.files.find(file.name);
    if (earlier == target.files.end()) continue;
    const auto present = read_file(file.path, kNodeFilesMax);
    if (!present) continue;
    std::string next = earlier->second.value_or(*present);
    if (kept == KeptFiles::verifiers && file.verifies_clients())
      next = *present;
    else if (kept != KeptFiles::named && (file.kind == Kind::passwords || file.kind == Kind::psk))
      next = rows_still_valid(next, *present);
    if (earlier->second && next != earlier->second) {
      target.kept.push_back(file.name);
      target.withheld.insert(*earlier);
    }
    earlier->second = std::move(next);
  }
}

}  // namespace

Result<RollbackTarget> rollback_target(const RevisionLog& log, uint64_t revision, const std::string& directory,
                                       bool restore_credentials) {
  RollbackTarget out;
  PH_ASSIGN(out.text, log.first_text(revision));
  PH_ASSIGN(out.files, files_at(log, revision, directory));
  // A later revision was never confirmed, so its credentials are new ones.
  const bool whole = restore_credentials || revision > log.current();
  if (const auto present = log.text(log.current()); present && !whole) {
    correct_authorities(out, *present, directory);
    auto corrected = settings::keep_removals(out.text, *present);
    out.text = std::move(corrected.text);
    out.kept.insert(out.kept.end(), corrected.kept.begin(), corrected.kept.end());
  }
  // A file that the revision does not use stays, so that a second rollback finds the latest removals in it.
  const std::vector<ConfigFile> named = config_files(out.text, directory);
  std::erase_if(out.files, [&](const auto& file) {
    return std::ranges::count(named, file.first, &ConfigFile::name) == 0 &&
           read_file(directory + "/" + file.first, kNodeFilesMax).has_value();
  });
  correct_files(out, directory, whole ? KeptFiles::named : KeptFiles::verifiers);
  return out;
}

Result<RollbackTarget> revert_target(const RevisionLog& log, const std::string& directory, bool used) {
  const PendingChange& pending = *log.pending();
  RollbackTarget exact;
  if (pending.previous != 0) {
    PH_ASSIGN(exact.text, log.text(pending.previous));
  }
  // The text has the addresses of the machine, so it returns even if the files cannot.
  if (auto files = files_before(log, pending.revision, directory))
    exact.files = std::move(*files);
  else
    log_error("files_not_reverted", {{"error", files.error().to_string()}});
  if (!used) return exact;
  RollbackTarget out = exact;
  out.text = settings::keep_revocations(exact.text, log.text(pending.revision).value_or("")).text;
  correct_files(out, directory, KeptFiles::users);
  // After a crash, the new list may be missing. Errors that the previous revision has anyway do not count: at boot, the
  // machine has no host name yet.
  const auto errors = [&](RollbackTarget& target) {
    return check_with_files(target.text, io::host_name(), directory, target.files).errors();
  };
  const bool complete = std::ranges::all_of(config_files(out.text, directory), [&](const ConfigFile& file) {
    return file.kind != ConfigFile::Kind::revocations || exact.text.contains(file.path) ||
           read_file(file.path, kNodeFilesMax).has_value();
  });
  return errors(out) <= errors(exact) && complete ? out : exact;
}

bool removes_last_key(const std::string& text) {
  if (!io::is_appliance()) return false;
  const auto keys = AdminKeys::open("");
  return keys && !keys->valid().empty() && keys->valid(text).empty();
}

Result<std::vector<std::string>> keep_admin_keys() {
  PH_ASSIGN(AdminKeys keys, AdminKeys::open(""));
  std::vector<std::string> out;
  for (const AdminKey& key : keys.valid()) {
    keys.add(key.line);
    out.push_back(key.fingerprint);
  }
  PH_TRY(keys.save());
  return out;
}

Result<> release_admin_keys(const std::vector<std::string>& fingerprints) {
  PH_ASSIGN(AdminKeys keys, AdminKeys::open(""));
  for (const std::string& fingerprint : fingerprints) keys.drop(fingerprint);
  return keys.save();
}

std::string without_removed_admins(const std::string& text, std::string& notes) {
  if (!io::is_appliance()) return text;
  const auto keys = AdminKeys::open("");
  return settings::without_admin_keys(text, [&](std::string_view line) {
    const std::string fingerprint = key_fingerprint(line);
    if (!keys || !keys->is_barred(fingerprint)) return false;
    if (!notes.contains(fingerprint))
      notes += "system.admin_keys: " + fingerprint + " was removed; only `posthouse system add-key` admits it again\n";
    return true;
  });
}

}  // namespace ph::host
