// DataLevel: the last release with which a data directory was finalized. A node stores and advertises the formats of
// that release, but at least those of the previous one, so an upgraded node can be rolled back until its operator
// finalizes (store/docs/disk_formats.md).
#pragma once

#include <algorithm>
#include <cstdint>
#include <cstring>
#include <optional>
#include <string>
#include <string_view>

namespace ph {

/// A directory below the previous level is *raised*: it has all formats of that level. But its operator has not agreed
/// to the later rules that delete data, and a rollback would not bring that data back, so these still wait. A release
/// therefore keeps its level here as long as such a rule names it. Only the names are stored and sent.
enum class DataLevel : uint8_t {
  earlier,  // than each of the following
  v0_4_0,
  v0_5_0,
  v0_6_0,
};
inline constexpr DataLevel kPreviousLevel = DataLevel::v0_5_0;
inline constexpr DataLevel kCurrentLevel = DataLevel::v0_6_0;

/// Returns the release of a level; an empty text for DataLevel::earlier.
constexpr std::string_view release_of(DataLevel level) {
  constexpr std::string_view kReleases[] = {"", "0.4.0", "0.5.0", "0.6.0"};
  static_assert(std::size(kReleases) == static_cast<size_t>(kCurrentLevel) + 1);
  return kReleases[static_cast<size_t>(level)];
}

/// Returns the oldest release that can read a directory with this level. Operators and peers see only this name.
constexpr std::string_view level_name(DataLevel level) {
  return release_of(std::max(level, kPreviousLevel));
}

/// Returns true if `version` is older than `other`.
inline bool is_older(std::string_view version, std::string_view other) {
  return ::strverscmp(std::string(version).c_str(), std::string(other).c_str()) < 0;
}

/// Returns nullopt for the level of a later release, and for a name between two levels.
inline std::optional<DataLevel> parse_data_level(std::string_view name) {
  for (const DataLevel level : {DataLevel::v0_4_0, kPreviousLevel, kCurrentLevel})
    if (name == release_of(level)) return level;
  return is_older(name, release_of(DataLevel::v0_4_0)) ? std::optional(DataLevel::earlier) : std::nullopt;
}

}  // namespace ph
