// ImportRecord: the files and SSH keys that earlier imports have seen, so that a later one takes only the new ones.
//
// kImportRecord has a line "source TAB name TAB digest" for each.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"

namespace ph::host {

inline constexpr std::string_view kImportRecord = "/var/lib/posthouse-system/imported";

class ImportRecord {
 public:
  /// All sticks are this one source, because files get copied between them. Their entries accumulate, and the oldest
  /// ones are the first to go when the record has kEntriesMax.
  static constexpr const char* kSticks = "stick";
  static constexpr size_t kEntriesMax = 4096;

  /// A missing or unreadable file is an empty record.
  static ImportRecord read(const std::string& root);
  Result<> save(const std::string& root);

  std::vector<std::string> digests(const std::string& source, std::string_view name) const;
  bool has(const std::string& source, std::string_view name, const std::string& digest) const;
  /// Replaces the digests of a name. Returns those that are gone; none for kSticks.
  std::vector<std::string> set(const std::string& source, std::string_view name, const std::vector<std::string>& now);

 private:
  std::vector<std::string> lines_;
};

}  // namespace ph::host
