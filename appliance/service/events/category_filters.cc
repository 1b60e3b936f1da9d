#include "service/events/category_filters.h"

namespace ph::relay {

CategoryFilters::CategoryFilters(const InputContext& context) : route_of_(context.route_of) {
  for (const settings::Route& route : context.settings.routes) {
    const size_t index = rules_.size();
    rules_.push_back(route.filters);
    made_[{index, index}] = context.filters.filter_of(index);
  }
}

std::shared_ptr<const filter::Filter> CategoryFilters::of(std::string_view own, std::string_view taken) {
  const size_t first = route_of_(own), second = own == taken ? first : route_of_(taken);
  const auto [entry, is_new] = made_.try_emplace({first, second});
  if (!is_new) return entry->second;
  std::vector<filter::Rule> both = rules_[first];
  both.insert(both.end(), rules_[second].begin(), rules_[second].end());
  if (both.empty()) return nullptr;
  auto made = filter::Filter::make(both);
  PH_ASSERT(made.has_value(), "EntryFilters has accepted each rule");
  return entry->second = std::move(*made);
}

}  // namespace ph::relay
