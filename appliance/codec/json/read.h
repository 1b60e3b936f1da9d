// Reads JSON documents and their fields.
#pragma once

#include <algorithm>
#include <boost/json.hpp>
#include <optional>
#include <string>
#include <string_view>

namespace ph {

/// Returns null if the text is no JSON.
boost::json::value parse_json(std::string_view text);
std::optional<boost::json::object> parse_object(std::string_view text);
boost::json::object parse_object_or_empty(std::string_view text);
/// Returns true if the text is one JSON value, with at most 32 levels.
bool is_json(std::string_view text);

/// Returns the text field `key` of an object; nullopt if the field is missing or no text.
inline std::optional<std::string> find_text(const boost::json::object& from, std::string_view key) {
  const boost::json::value* v = from.if_contains(key);
  if (!v || !v->is_string()) return std::nullopt;
  return std::string(v->get_string());
}

/// Returns the name of a member that is not among `known`; empty if there is none. A request that grants rights is
/// refused then, because the member could be meant to restrict them.
inline std::string unknown_member(const boost::json::object& from, std::initializer_list<std::string_view> known) {
  for (const auto& member : from)
    if (std::ranges::find(known, std::string_view(member.key())) == known.end())
      return member.key().empty() ? "\"\"" : std::string(member.key());
  return {};
}

}  // namespace ph
