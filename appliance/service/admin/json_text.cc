#include "service/admin/json_text.h"

#include <algorithm>

#include "base/printable.h"
#include "base/utf8.h"

namespace ph::admin {

std::string json_text(const boost::json::value& value) {
  std::string text = boost::json::serialize(value);
  if (is_utf8(text)) return printable_json(std::move(text));
  std::string out;
  for (ByteView rest = text; !rest.empty();) {
    const Character next = first_character(rest);
    append_utf8(out, next.size > 0 ? next.point : kReplacementCharacter);
    rest.remove_prefix(std::max<size_t>(next.size, 1));
  }
  return printable_json(std::move(out));
}

}  // namespace ph::admin
