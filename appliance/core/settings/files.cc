#include "core/settings/files.h"

#include <algorithm>
#include <cctype>

#include "base/mask.h"

namespace ph::settings {

const Category& options_of(const Files& files, std::string_view category) {
  static const Category defaults;
  const auto matches = [category](const std::string& mask) { return mask_matches(mask, category); };
  for (const Category& row : files.categories)
    if (row.match.empty() || std::ranges::any_of(row.match, matches)) return row;
  return defaults;
}

bool is_consumer_name(std::string_view name) {
  const auto plain = [](char c) { return std::isalnum(static_cast<unsigned char>(c)) != 0; };
  const auto permitted = [plain](char c) { return plain(c) || c == '.' || c == '-' || c == '_'; };
  return !name.empty() && name.size() <= 64 && plain(name.front()) && std::ranges::all_of(name, permitted);
}

}  // namespace ph::settings
