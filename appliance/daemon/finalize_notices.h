// FinalizeNotices: reminds the operator of a node that was upgraded, but not finalized. A notice is no alarm, because
// keeping the way back is a valid choice, and an alarm would change the exit code of `posthouse status`.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "base/data_level.h"
#include "base/time.h"

namespace ph {

class FinalizeNotices {
 public:
  static constexpr auto kAfter = std::chrono::days(14);

  /// Finds or records the time of the upgrade. It is the time of an empty file in the data directory, which has no
  /// format, and which older releases ignore.
  void start(const std::string& data_dir, DataLevel level, WallTime now);
  std::vector<std::string> list(DataLevel level, WallTime now) const;

 private:
  std::optional<WallTime> upgraded_at_;
};

}  // namespace ph
