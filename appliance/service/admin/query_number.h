// Reads numbers in queries.
#pragma once

#include <optional>

#include "base/number_text.h"
#include "codec/http/url.h"

namespace ph::admin {

/// Returns the parameter, or `otherwise` if it is missing; nullopt if it is no number from `min` to `max`.
inline std::optional<uint64_t> query_number(const http::Query& query, std::string_view name, uint64_t otherwise,
                                            uint64_t min, uint64_t max) {
  const std::string* text = query.find(name);
  if (!text) return otherwise;
  const auto value = parse_number<uint64_t>(*text);
  if (!value || *value < min || *value > max) return std::nullopt;
  return value;
}

}  // namespace ph::admin
