// AccessList: the credentials and restrictions of a node or a backup. A restore compares two of them, because it brings
// back each credential that was removed after the backup, and its operator has to know which.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "host/archive/backup.h"

namespace ph::host {

class AccessList {
 public:
  /// Adds the users, API keys, accounts, invitations, rules and bans of a page. Errors: archive.damaged.
  Result<> add_records(ByteView records);
  /// Adds the users, keys and tokens of a configuration, and of the files that it names in `directory`.
  void add_files(const NodeFiles& files, const std::string& directory);

  /// Returns the credentials that `present` lacks, or has with another secret or other rights, such as "user alice".
  std::vector<std::string> credentials_beyond(const AccessList& present) const;
  /// Returns the stored bans and deny rules that `other` lacks.
  std::vector<std::string> restrictions_beyond(const AccessList& other) const;

 private:
  std::map<std::string, uint64_t> credentials_;  // the hash of each, by its name for operators
  std::set<std::string> restrictions_;
};

}  // namespace ph::host
