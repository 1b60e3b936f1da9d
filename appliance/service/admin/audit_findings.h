// The findings of an audit: data that is lost, or that lies outside the sums of the routes. Equal sums prove nothing
// about it, because it has never counted as `in`, or no longer has a row.
#pragma once

#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <string>

namespace ph::admin {

/// Returns objects with "code", "about", "text" and "resolved". Counted losses also have "amount" and "unit".
boost::json::array audit_findings(const boost::json::object& status);
size_t count_unresolved(const boost::json::array& findings);
/// Returns one line for each finding.
/// Returns true if one of them is a loss, and not only data that no sum covers.
bool has_unresolved_loss(const boost::json::array& findings);
std::string findings_text(const boost::json::array& findings);

}  // namespace ph::admin
