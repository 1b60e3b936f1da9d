#include "core/event_routes/route_table.h"

#include <algorithm>

#include "base/mask.h"

namespace ph::route {

RouteTable::RouteTable(const std::vector<Rule>& rules) {
  for (size_t i = 0; i < rules.size(); ++i) {
    for (const std::string& mask : rules[i].categories) {
      if (mask.find('*') == mask.npos)
        exact_.try_emplace(mask, i);
      else
        wild_.push_back({mask, i});
    }
    for (const std::string& filter : rules[i].topics) filters_.insert(filter).value.push_back(i);
    if (rules[i].categories.empty() && rules[i].topics.empty() && !default_) default_ = i;
  }
  std::sort(wild_.begin(), wild_.end(), [](const Mask& a, const Mask& b) {
    const size_t of_a = mask_prefix(a.text), of_b = mask_prefix(b.text);
    return of_a != of_b ? of_a > of_b : a.rule < b.rule;
  });
  for (const Mask& mask : wild_) wild_index_.add(mask.text);
}

std::optional<RouteTable::Explained> RouteTable::explain(std::string_view category) const {
  if (auto it = exact_.find(category); it != exact_.end()) return Explained{it->second, it->first};
  if (const auto found = wild_index_.find(category)) return Explained{wild_[*found].rule, wild_[*found].text};
  if (default_) return Explained{*default_, {}};
  return std::nullopt;
}

std::optional<size_t> RouteTable::of_category(std::string_view category) const {
  const auto explained = explain(category);
  if (!explained) return std::nullopt;
  return explained->rule;
}

std::vector<size_t> RouteTable::of_topic(std::string_view topic, std::vector<size_t> reused) const {
  std::vector<size_t> out = std::move(reused);
  out.clear();
  filters_.match(topic, topic.starts_with('$'),
                 [&](const std::vector<size_t>& rules) { out.insert(out.end(), rules.begin(), rules.end()); });
  std::ranges::sort(out);
  out.erase(std::ranges::unique(out).begin(), out.end());
  return out;
}

}  // namespace ph::route
