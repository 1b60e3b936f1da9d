// The filters that a tailed log takes over from the log without its date or index. Pure.
//
// A program that writes app.log may begin app-2.log or app.2027-01-02.log at any time. Each has a category of its own,
// which a route for `app` does not match, so its secrets would leave by another route. It therefore also gets the
// filters of that route. In two cases it gets only the masks, because `keep` and `drop` would discard wanted lines:
// if its own route names it but not `app`, and so exists to deliver it; and if no separator precedes the digits, since
// app2.log may be the log of another program.
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "core/filter/rule.h"

namespace ph::agent {

/// Returns the filters of the route of a category; null if it has no route.
using FiltersOf = std::function<const std::vector<filter::Rule>*(std::string_view category)>;

/// Returns all filters for a tailed log. `patterns` are the categories of its route, and empty for the default route.
std::vector<filter::Rule> with_base_filters(std::string_view category, const std::vector<std::string>& patterns,
                                            const FiltersOf& filters_of);

}  // namespace ph::agent
