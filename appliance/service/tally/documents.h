// The results of the path audit as JSON and as metrics.
#pragma once

#include <map>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "core/tally/verdict.h"
#include "service/http/router.h"

namespace ph::tally {

inline constexpr std::string_view kAuditPath = "/api/v5/audit/path";
inline constexpr std::string_view kViewsPath = "/api/v5/audit/path/views";

/// Lists the rows that need attention first, at most `limit`. The totals are those of all rows.
std::string rows_document(std::vector<Row> rows, size_t limit, const std::vector<std::string>& unreachable);
std::vector<http::Property> rows_document_help();
/// Sums the categories of each origin, to bound the number of series.
std::string rows_metrics(const std::map<Flow, Row>& rows);

}  // namespace ph::tally
