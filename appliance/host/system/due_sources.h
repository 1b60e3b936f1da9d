// DueSources: decides which sources an import reads, and which of their files are new (provision.h).
#pragma once

#include <optional>
#include <set>
#include <string>
#include <vector>

#include "host/system/import_record.h"
#include "host/system/provision.h"

namespace ph::host {

struct SuppliedFile {
  const SettingsSource* source;
  std::string name, bytes;
};

class DueSources {
 public:
  /// Requires that the arguments outlive this object.
  DueSources(const std::string& root, const std::vector<SettingsSource>& sources, const ImportOptions& options,
             ProvisioningReport& report);

  /// Returns true at the first start, and after `reset config`.
  bool first() const { return !mark_; }
  const std::vector<const SettingsSource*>& all() const { return due_; }
  /// Returns the names of the files in these sources.
  std::set<std::string> names() const;

  /// Returns the file of the first source in which it is new or changed. `needed`: an unchanged one counts, too.
  std::optional<SuppliedFile> find(const std::string& name, bool needed = false);
  /// Makes the next import try the file again, unless the configuration has changed by then.
  void refused(const SuppliedFile& file) { refused_.emplace(file.source, file.name); }

  struct KeyChanges {
    std::vector<std::string> added;    // lines
    std::vector<std::string> dropped;  // fingerprints
  };
  /// Compares the SSH keys of a file with its previous ones. A stick drops none.
  KeyChanges key_changes(const SettingsSource& source, const std::string& file, const std::vector<std::string>& lines);

  /// Stores that the import is done.
  Result<> finish();

 private:
  bool is_new(const SettingsSource& source, const std::string& name) const;
  bool only_force_is_new(const SettingsSource& source) const;
  void record(const SettingsSource& source);
  void record_earlier_import(const SettingsSource& source);
  std::string digest_with_configuration(const std::string& digest) const;

  const std::string& root_;
  ProvisioningReport& report_;
  std::optional<std::string> mark_;  // kProvisioned
  ImportRecord record_;
  std::vector<const SettingsSource*> due_;
  std::set<const SettingsSource*> whole_;  // their unchanged files count, too
  std::set<std::pair<const SettingsSource*, std::string>> refused_;
};

}  // namespace ph::host
