// Reads fields of JSON objects.
#pragma once

#include <boost/json.hpp>
#include <cstdint>
#include <string>
#include <string_view>

#include "codec/json/read.h"

namespace ph::admin {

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

/// Calls `visit` for each object in the array `key` of an object.
template <class Visit>
void for_each_object(const boost::json::object& from, std::string_view key, Visit&& visit) {
  const boost::json::value* list = from.if_contains(key);
  if (!list || !list->is_array()) return;
  for (const boost::json::value& v : list->get_array())
    if (v.is_object()) visit(v.get_object());
}

}  // namespace ph::admin
