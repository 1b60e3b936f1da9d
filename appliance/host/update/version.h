// Versions of the system, as in IMAGE_VERSION, partition labels and names of boot files.
#pragma once

#include <compare>
#include <string_view>

namespace ph::update {

/// Longest version: the label "posthouse_<version>_verity" of a partition has at most 36 characters.
inline constexpr size_t kVersionMax = 19;

/// Returns whether `text` is numbers with dots, and optionally "~" and letters or digits: "0.5.0", "1.0.0~rc1".
bool is_version(std::string_view text);

/// Compares two versions in the order that systemd-boot uses to choose the newest one: numbers by value, and
/// "1.0.0~rc1" before "1.0.0".
std::strong_ordering compare_versions(std::string_view a, std::string_view b);

}  // namespace ph::update
