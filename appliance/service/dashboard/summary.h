// Summary: the part of one node in the overview. Pure.
//
// Between nodes: sized JSON {"facts": {...}, "clients": [...]}, then REPORT frames (codec/link/frames.h) up to
// kSummaryMax. A reader passes unknown JSON members on, and skips unknown frames.
#pragma once

#include <boost/json.hpp>
#include <optional>
#include <string>
#include <vector>

#include "codec/link/report.h"
#include "port/client_inspector.h"
#include "service/admin/status.h"

namespace ph::dashboard {

inline constexpr size_t kSummaryMax = 2UL * 1024 * 1024;

struct Summary {
  boost::json::object facts;
  std::vector<boost::json::object> clients;
  std::vector<link::Report> reports;  // that of the node itself first
};

/// Returns the counts and the first alarms of a node.
boost::json::object node_facts(const admin::Status& status);
std::string encode_summary(boost::json::object facts, const std::vector<port::ClientTraffic>& clients,
                           const std::vector<link::Report>& reports);
std::optional<Summary> decode_summary(ByteView bytes);

}  // namespace ph::dashboard
