// The default text of `posthouse status`. On one screen it answers three questions: is the node healthy, which events
// wait, and which step is next. It reads the JSON document, so that it also shows a node of another version.
#pragma once

#include <boost/json/object.hpp>
#include <cstddef>
#include <string>
#include <string_view>

#include "base/result.h"

namespace ph::admin {

inline constexpr size_t kSummaryRowsMax = 4;  // of routes, and of alarms; the others are only counted
/// A healthy node has no alarm, and no event that is older; the default of `status --check --lag`.
inline constexpr double kHealthyLagSeconds = 60;

/// Errors: admin.malformed.
Result<std::string> status_summary(std::string_view document);

/// Returns the first line of both forms of the status.
std::string status_head(const boost::json::object& status);
/// Returns the data level, and the changes that wait for a higher one.
std::string data_level_lines(const boost::json::object& status);
/// Returns the lines of one alarm of the status. `remedy`: also the line with the remedy.
std::string alarm_lines(const boost::json::object& status, const boost::json::object& alarm, bool remedy = false);

}  // namespace ph::admin
