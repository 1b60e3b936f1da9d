// Reads JSON documents and their fields.
#pragma once

#include <algorithm>
#include <boost/json.hpp>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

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

/// Returns the string field `key` of an object, or an empty string if the field is missing or no string.
inline std::string text_field(const boost::json::object& from, std::string_view key) {
  return find_text(from, key).value_or(std::string());
}

/// Returns the number in the field `key` of an object, or 0 if the field is missing, negative or no integer.
inline uint64_t number_field(const boost::json::object& from, std::string_view key) {
  const boost::json::value* v = from.if_contains(key);
  if (!v) return 0;
  if (v->is_uint64()) return v->get_uint64();
  return v->is_int64() && v->get_int64() > 0 ? static_cast<uint64_t>(v->get_int64()) : 0;
}

/// Returns the number in the field `key` of an object, or 0 if the field is missing or no number.
inline double real_field(const boost::json::object& from, std::string_view key) {
  const boost::json::value* v = from.if_contains(key);
  return v && v->is_number() ? v->to_number<double>() : 0;
}

/// Returns the texts in the array `key` of an object, without its other elements; none if the field is no array.
inline std::vector<std::string> text_list(const boost::json::object& from, std::string_view key) {
  std::vector<std::string> out;
  if (const boost::json::value* const list = from.if_contains(key); list && list->is_array())
    for (const boost::json::value& text : list->get_array())
      if (text.is_string()) out.emplace_back(text.get_string());
  return out;
}

/// Calls `visit` for each object in the array `key` of an object.
template <class Visit>
void for_each_object(const boost::json::object& from, std::string_view key, Visit&& visit) {
  const boost::json::value* list = from.if_contains(key);
  if (!list || !list->is_array()) return;
  for (const boost::json::value& v : list->get_array())
    if (v.is_object()) visit(v.get_object());
}

/// Returns whether the field `key` of an object is `true`.
inline bool flag_field(const boost::json::object& from, std::string_view key) {
  return from.contains(key) && from.at(key) == true;
}

/// Returns a member of an object; a null value if there is none.
const boost::json::value& member_or_null(const boost::json::value& object, std::string_view key);

}  // namespace ph
