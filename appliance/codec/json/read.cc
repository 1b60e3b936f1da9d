#include "codec/json/read.h"

#include "codec/json/scan.h"

namespace ph {

boost::json::value parse_json(std::string_view text) {
  boost::system::error_code failed;
  return boost::json::parse(text, failed);
}

std::optional<boost::json::object> parse_object(std::string_view text) {
  boost::json::value parsed = parse_json(text);
  if (!parsed.is_object()) return std::nullopt;
  return std::move(parsed.get_object());
}

boost::json::object parse_object_or_empty(std::string_view text) {
  return parse_object(text).value_or(boost::json::object());
}

bool is_json(std::string_view text) {
  return scan_json(text) == JsonCheck::valid;
}

const boost::json::value& member_or_null(const boost::json::value& object, std::string_view key) {
  static const boost::json::value none;
  const boost::json::value* const found = object.is_object() ? object.get_object().if_contains(key) : nullptr;
  return found ? *found : none;
}

}  // namespace ph
