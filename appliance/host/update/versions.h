// versions.json: the versions that this machine installed, and the result of each one's health gate. The file is on the
// data partition, which both slots share.
//
//   {"schema": 1, "versions": [{"version", "root_hash", "state": "installed"|"good"|"failed", "starts", "changed_at"}],
//    "rollback_to": the version that was selected instead of the running one; optional}
//
// A lost or damaged file costs nothing but the memory of failed versions: the gate runs again.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"

namespace ph::update {

/// Results that are kept; older ones are dropped.
inline constexpr size_t kVersionsMax = 32;

enum class VersionState : uint8_t {
  installed,  // the gate has not ended yet
  good,
  failed,  // the gate failed: this build is not installed again
};
std::string_view to_string(VersionState state);

struct VersionRecord {
  std::string version;
  std::string root_hash;  // identifies the build
  VersionState state = VersionState::installed;
  unsigned starts = 0;  // starts whose gate did not end: crashes and power cuts
  std::string changed_at;
};

class Versions {
 public:
  /// Reads versions.json in `directory`. A missing or damaged file is an empty list.
  static Versions load(const std::string& directory);
  /// Replaces the file; after a power cut it has the old or the new content.
  Result<> save() const;

  const std::vector<VersionRecord>& records() const { return records_; }
  const VersionRecord* find(std::string_view root_hash) const;
  /// Returns the latest update if its version failed and the previous one runs again; null: there is none.
  const VersionRecord* failed_update() const;
  bool is(std::string_view root_hash, VersionState state) const;
  /// Sets the state of a build and the number of its unfinished starts. The build becomes the last record.
  void set(const std::string& version, const std::string& root_hash, VersionState state, unsigned starts = 0);
  /// Returns the version that starts at the next boot although it is no update; empty if there is none. The daemon
  /// cannot see the boot partition, and must not raise the data level before such a boot.
  const std::string& rollback_to() const { return rollback_to_; }
  void set_rollback_to(std::string version) { rollback_to_ = std::move(version); }

 private:
  std::string path_;
  std::string rollback_to_;
  std::vector<VersionRecord> records_;
};

}  // namespace ph::update
