// The metrics of a node in the text format of Prometheus (version 0.0.4). All names begin with "posthouse_". Labels
// have only values from the configuration and from the program, never from clients or peers, so their number is
// bounded.
#pragma once

#include <string>
#include <string_view>

#include "service/admin/status.h"

namespace ph::admin {

inline constexpr std::string_view kMetricsPaths[] = {"/metrics", "/api/v5/prometheus/stats"};
inline constexpr std::string_view kMetricsType = "text/plain; version=0.0.4; charset=utf-8";

std::string to_prometheus(const Status& status);

/// Returns the value of a label as it stands between the quotes. Prometheus rejects a scrape that is not UTF-8, so an
/// invalid byte becomes U+FFFD and its two hex digits. U+FFFD itself is doubled, so different values stay different.
std::string escaped_label(std::string_view value);

}  // namespace ph::admin
