#include "core/filter/json_strings.h"

#include <boost/json.hpp>

#include "base/utf8.h"
#include "codec/json/read.h"

namespace ph::filter {

JsonString::JsonString(ByteView quoted, size_t place) : quoted_(quoted), place_(place) {
  if (!quoted.contains('\\')) return;
  decoded_.append("\"").append(boost::json::parse({quoted.data(), quoted.size()}).get_string()).append("\"");
  for (size_t at = 0; at < quoted.size();) {
    const bool escape = quoted[at] == '\\';
    const size_t bytes = escape ? first_character(ByteView(decoded_).substr(places_.size())).size : 1;
    places_.insert(places_.end(), bytes, at);
    // A character of four bytes is written as two surrogates.
    at += !escape ? 1 : quoted[at + 1] != 'u' ? 2 : bytes < 4 ? 6 : 12;
  }
}

std::vector<JsonString> json_strings(ByteView event) {
  std::vector<JsonString> out;
  if (!event.contains('"') || !is_json(event)) return out;
  for (size_t first = event.find('"'); first != ByteView::npos;) {
    size_t last = first + 1;
    while (event[last] != '"') last += event[last] == '\\' ? 2 : 1;
    out.emplace_back(event.substr(first, last + 1 - first), first);
    first = event.find('"', last + 1);
  }
  return out;
}

}  // namespace ph::filter
