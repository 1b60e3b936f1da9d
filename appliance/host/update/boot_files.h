// The unified kernel images (UKI) on the boot partition. Their names are the whole state of the loader: systemd-boot
// starts the newest version that has tries left. A version without a counter is good; +0 excludes it while another
// version can start.
//
//   posthouse_0.5.0+3.efi     new, three tries left           posthouse_0.5.0+2-1.efi   started once
//   posthouse_0.5.0.efi       passed the health gate          posthouse_0.5.0+0-3.efi   excluded
//
// Names work with each firmware, also with one that offers no variables to the system. A Raspberry Pi cannot rename
// files, and keeps the present count beside them (try_counter.h).
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "base/result.h"

namespace ph::update {

inline constexpr unsigned kTries = 3;

struct BootFile {
  std::string name, version;
  std::optional<unsigned> tries_left;  // nullopt: without counter
  bool excluded() const { return tries_left == 0U; }
};

/// Returns nullopt if the name is not that of a UKI of posthouse.
std::optional<BootFile> parse_boot_file(const std::string& name);

/// Returns the version that systemd-boot starts next, in its order; empty without files.
std::string next_version(const std::vector<BootFile>& files);

/// The directory EFI/Linux of a mounted boot partition. All changes are on the medium when a function returns.
class BootFiles {
 public:
  explicit BootFiles(std::string directory) : directory_(std::move(directory)) {}

  Result<std::vector<BootFile>> list() const;
  /// Returns the file of a version, nullopt if the boot partition holds none.
  Result<std::optional<BootFile>> find(const std::string& version) const;

  /// Removes the loader's counter: the version is good.
  Result<> bless(const std::string& version) const;
  /// Gives the version new tries.
  Result<> arm(const std::string& version) const;
  /// Excludes the version while another one can start.
  Result<> exclude(const std::string& version) const;

  /// Returns the path of a UKI that is being written.
  std::string partial(const std::string& version) const;
  /// Returns the path of the file that receives the UKI of `version` and is not bootable yet. A bootable UKI of the
  /// same version becomes this file, and all other UKIs but that of `running` are removed.
  Result<std::string> prepare(const std::string& version, const std::string& running) const;
  /// Makes the prepared file bootable, with kTries tries.
  Result<> activate(const std::string& version) const;

 private:
  Result<> rename_to(const std::string& version, const std::string& suffix) const;
  Result<> give_name(const std::string& from, const std::string& name) const;
  Result<> sync() const;
  std::string directory_;
};

}  // namespace ph::update
