// AdminKeys: the SSH keys of administrators, from system.admin_keys and from the file kLocalKeys.
//
// kRemovedKeys has the fingerprint of each key that an administrator has removed, one in a line. Such a key is
// *barred*: no configuration, stick or backup makes it valid, only add().
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"
#include "host/helper/descriptor.h"

namespace ph::host {

/// Maximum size of each file. A change that exceeds it is refused.
inline constexpr size_t kKeyFileMax = 1UL << 20;

/// Returns the lines of a text without empty ones and comments.
std::vector<std::string> key_lines(std::string_view text);
/// Returns a public key with one space between its fields, where sshd also accepts tabs and several spaces.
std::string plain_key_line(std::string_view line);
/// Returns "SHA256:..." as `ssh-keygen -l` prints it; empty if the line has no key.
std::string key_fingerprint(std::string_view line);
/// Returns the lines of `keys` whose fingerprints are not in `removed`.
std::string without_barred_keys(std::string_view keys, std::string_view removed);

struct AdminKey {
  std::string line, fingerprint, comment;
  bool configured = false;  // in system.admin_keys
};

class AdminKeys {
 public:
  /// Reads the keys of the machine below `root`. Other callers wait until this object is destroyed.
  static Result<AdminKeys> open(const std::string& root);

  /// Returns each key that may log in with posthouse.toml, or with another configuration.
  std::vector<AdminKey> valid() const;
  std::vector<AdminKey> valid(std::string_view configuration) const;
  bool is_barred(const std::string& fingerprint) const;

  /// Requires a valid line.
  void add(const std::string& line);
  /// Deletes the key from kLocalKeys without barring it.
  void drop(const std::string& fingerprint);
  void bar(const std::string& fingerprint);
  /// For the list of another machine, which must not lock out the administrators of this one.
  void bar_unless_valid(const std::string& fingerprint);
  Result<> save() const;

 private:
  std::string root_;
  Descriptor lock_;
  std::vector<std::string> local_, removed_;
};

}  // namespace ph::host
