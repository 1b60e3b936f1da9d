// MaskIndex: finds the first of many masks (mask.h) that matches a name. It tries only the masks whose text before the
// first '*' begins the name, with one look-up for each length that such a text has.
#pragma once

#include <algorithm>
#include <cstddef>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "base/mask.h"

namespace ph {

class MaskIndex {
 public:
  /// The masks have the numbers 0, 1, 2 and so on, in the order of the calls.
  void add(const std::string& mask) {
    const size_t length = mask_prefix(mask);
    lengths_.insert(length);
    by_prefix_[mask.substr(0, length)].push_back(masks_.size());
    masks_.push_back(mask);
  }

  /// Returns the lowest number of a mask that matches.
  std::optional<size_t> find(std::string_view name) const {
    std::optional<size_t> first;
    for (const size_t length : lengths_) {
      if (length > name.size()) break;
      const auto group = by_prefix_.find(name.substr(0, length));
      if (group == by_prefix_.end()) continue;
      const auto found = std::ranges::find_if(group->second, [&](size_t i) { return mask_matches(masks_[i], name); });
      if (found != group->second.end()) first = std::min(first.value_or(*found), *found);
    }
    return first;
  }

 private:
  std::vector<std::string> masks_;
  std::set<size_t> lengths_;
  std::map<std::string, std::vector<size_t>, std::less<>> by_prefix_;
};

}  // namespace ph
