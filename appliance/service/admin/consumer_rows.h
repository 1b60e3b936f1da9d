// The named consumers as the status, the metrics and the API show them.
#pragma once

#include <boost/json/object.hpp>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/ids.h"
#include "base/result.h"
#include "base/time.h"
#include "service/admin/status.h"
#include "service/http/router.h"

namespace ph::chunk {
class Consumers;
}

namespace ph::admin {

std::vector<ConsumerRow> consumer_rows(const chunk::Consumers& from, const NodeId& node, WallTime now);
boost::json::object to_object(const ConsumerRow& row);
std::vector<http::Property> consumer_fields();

/// Returns a table of the consumers in the array `key` of a document, the greatest lag first; empty if there is none.
std::string consumers_table(const boost::json::object& document, std::string_view key, size_t rows_max = SIZE_MAX);

}  // namespace ph::admin
