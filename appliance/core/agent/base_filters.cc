#include "core/agent/base_filters.h"

#include <algorithm>

#include "base/mask.h"
#include "base/result.h"
#include "core/agent/source_name.h"

namespace ph::agent {
namespace {

struct BaseCategory {
  std::string name;
  bool certain = false;  // false: it only lacks digits at its end, as "app" does of "app2"
};

/// Returns the categories that differ from this one only by lacking dates or indexes.
std::vector<BaseCategory> base_categories(std::string_view category) {
  std::vector<std::string> names = shorter_names(category);
  names.emplace_back(category);
  std::vector<BaseCategory> out;
  const auto add = [&](std::string_view base, bool certain) {
    if (!base.empty() && base != category && !base.ends_with('-') && !base.ends_with('_') && !base.ends_with('.'))
      out.push_back({std::string(base), certain});
  };
  for (const std::string_view name : names) {
    add(name, true);
    add(category_of(name), true);
    add(name.substr(0, name.find_last_not_of("0123456789") + 1), false);
  }
  return out;
}

}  // namespace

std::vector<filter::Rule> with_base_filters(std::string_view category, const std::vector<std::string>& patterns,
                                            const FiltersOf& filters_of) {
  const std::vector<filter::Rule>* const own = filters_of(category);
  PH_ASSERT(own, "the category has a route");
  std::vector<filter::Rule> first, rest = *own;  // a mask must not remove the text for which `keep` looks
  for (const BaseCategory& base : base_categories(category)) {
    const std::vector<filter::Rule>* const rules = filters_of(base.name);
    if (!rules || rules == own) continue;
    const auto takes_base = [&base](const std::string& pattern) { return mask_matches(pattern, base.name); };
    const bool drops = base.certain && (patterns.empty() || std::ranges::any_of(patterns, takes_base));
    for (const filter::Rule& rule : *rules) {
      const filter::Rule verdict{rule.keep, rule.drop, "", {}};
      if (drops && verdict != filter::Rule{} && std::ranges::count(first, verdict) == 0) first.push_back(verdict);
      if (!rule.mask.empty() && std::ranges::count(rest, rule.mask, &filter::Rule::mask) == 0)
        rest.push_back({"", "", rule.mask, rule.replace});
    }
  }
  first.insert(first.end(), rest.begin(), rest.end());
  return first;
}

}  // namespace ph::agent
