// The count of a new version's tries on a Raspberry Pi.
//
// systemd-boot counts by renaming the UKI, which Debian's U-Boot refuses. A kernel that crashes before the health gate
// would start again for ever. U-Boot can rewrite a file, though, so its script (images/raspberry-pi/boot.txt) counts in
// tries.txt beside the UKIs, and starts the fallback itself at 0. It cannot list a directory, so the file has the
// names:
//
//   trial=posthouse_0.5.0+3.efi
//   tries=2
//   fallback=posthouse_0.4.0.efi
//
// The count applies only while a file has the name of `trial`. It thus ends with any rename, also by a firmware that
// can count or by a release that does not know this file.
#pragma once

#include <optional>
#include <string>

#include "base/result.h"

namespace ph::update {

struct TryCounter {
  std::string trial;  // empty: nothing is counted
  unsigned tries = 0;
  std::string fallback;
  bool operator==(const TryCounter&) const = default;
};

/// Returns nullopt if the directory has no such file: only the image for ARM64 brings one. A damaged one counts
/// nothing.
std::optional<TryCounter> read_try_counter(const std::string& directory);
Result<> write_try_counter(const std::string& directory, const TryCounter& counter);

}  // namespace ph::update
