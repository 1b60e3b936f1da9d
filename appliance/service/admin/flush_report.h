// The result of a flush: for each route and target, whether it has acknowledged the events that the node had.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"
#include "base/time.h"
#include "service/http/router.h"

namespace ph::admin {

inline constexpr std::string_view kFlushPath = "/api/v5/flush";
inline constexpr Duration kFlushDefault = std::chrono::minutes(1);
inline constexpr Duration kFlushMax = std::chrono::hours(24);

struct FlushRequest {
  Duration timeout = kFlushDefault;
  bool upkeep_only = false;  // see node/flush.h
};

struct FlushRow {
  std::string route;
  std::string target;
  bool ok = true;
  std::string cause;  // why events wait; empty: unknown
  // At the end of the flush, so they include later events.
  uint64_t queued = 0;
  uint64_t unread_bytes = 0;
  // Events that left the queue during the flush without a delivery.
  uint64_t dropped = 0;
  uint64_t dead_lettered = 0;
};

struct FlushReport {
  std::string cause;  // of the failure; empty: the flush is complete
  std::vector<FlushRow> rows;
};

http::RouteHelp flush_help();
std::string to_json(const FlushReport& report);
/// Returns nullopt if the request is malformed.
std::optional<FlushRequest> flush_request(std::string_view body);

struct FlushText {
  std::vector<std::string> lines;
  bool ok = false;
};
/// Returns the text for a terminal, from the JSON document. Errors: admin.malformed.
Result<FlushText> flush_text(std::string_view document);

}  // namespace ph::admin
