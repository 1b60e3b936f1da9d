// CategoryFilters: the filters for the events of an [[input]], by their category. It outlives its version of the
// routes, because syslog messages also arrive during a reload. Event plane's loop.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <utility>
#include <vector>

#include "service/events/input.h"

namespace ph::relay {

class CategoryFilters {
 public:
  explicit CategoryFilters(const InputContext& context);

  /// Returns the rules of the route of `own`, followed by those of the route of `taken` if that is another one; null if
  /// there are none.
  std::shared_ptr<const filter::Filter> of(std::string_view own, std::string_view taken);
  bool same_route(std::string_view one, std::string_view other) const { return route_of_(one) == route_of_(other); }

 private:
  const std::function<size_t(std::string_view category)> route_of_;
  std::vector<std::vector<filter::Rule>> rules_;                                     // by route
  std::map<std::pair<size_t, size_t>, std::shared_ptr<const filter::Filter>> made_;  // by the two routes
};

}  // namespace ph::relay
