// DataLevel: the oldest release that can read a data directory. A program knows two levels: that of the previous
// release, and its own. A node stores and advertises only the formats of its level, so an upgraded node can be rolled
// back until its operator finalizes (store/docs/disk_formats.md).
#pragma once

#include <cstdint>
#include <cstring>
#include <optional>
#include <string>
#include <string_view>

namespace ph {

/// Only the names are stored and sent.
enum class DataLevel : uint8_t {
  /// The previous level, for a directory that had a lower one. It has all formats of that level. But its operator has
  /// never agreed to the rules that delete data, and a rollback would not bring that data back, so these still wait.
  raised,
  v0_4_0,
  v0_5_0,
};
inline constexpr DataLevel kPreviousLevel = DataLevel::v0_4_0;
inline constexpr DataLevel kCurrentLevel = DataLevel::v0_5_0;

constexpr std::string_view level_name(DataLevel level) {
  return level == kCurrentLevel ? "0.5.0" : "0.4.0";
}

/// Returns true if `version` is older than `other`.
inline bool is_older(std::string_view version, std::string_view other) {
  return ::strverscmp(std::string(version).c_str(), std::string(other).c_str()) < 0;
}

/// Returns `raised` for each name below the previous level, and nullopt for the level of a later release.
inline std::optional<DataLevel> parse_data_level(std::string_view name) {
  for (const DataLevel level : {kPreviousLevel, kCurrentLevel})
    if (name == level_name(level)) return level;
  return is_older(name, level_name(kPreviousLevel)) ? std::optional(DataLevel::raised) : std::nullopt;
}

}  // namespace ph
