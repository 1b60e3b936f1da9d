#include "core/filter/json_strings.h"

#include "base/ascii.h"

namespace ph::filter {
namespace {

bool is_json_space(char c) {
  return c == ' ' || c == '\t' || c == '\r' || c == '\n';
}

bool in_scalar(char c) {
  return is_digit(c) || is_letter(c) || c == '.' || c == '-' || c == '+' || c == '*';
}

/// Returns the place of the quote that closes the string with the quote at `first`, or npos.
size_t closing_quote(ByteView event, size_t first) {
  for (size_t quote = event.find('"', first + 1); quote != ByteView::npos; quote = event.find('"', quote + 1))
    if ((quote - event.find_last_not_of('\\', quote - 1)) % 2 == 1) return quote;
  return ByteView::npos;
}

}  // namespace

std::vector<Extent> json_strings(ByteView event) {
  constexpr size_t kUsualStrings = 32;
  std::vector<Extent> out;
  size_t depth = 0;
  bool after_value = false;
  for (size_t at = 0; at < event.size(); ++at) {
    const char c = event[at];
    if (c == '"' && !after_value) {
      out.reserve(kUsualStrings);
      at = out.emplace_back(Extent{at + 1, closing_quote(event, at)}).end;
      if (at == ByteView::npos) return {};
      after_value = true;
    } else if ((c == ',' || c == ':') && after_value && depth > 0) {
      after_value = false;
    } else if ((c == '{' || c == '[') && !after_value) {
      ++depth;
    } else if ((c == '}' || c == ']') && depth > 0) {
      --depth;
      after_value = true;
    } else if (in_scalar(c) && !after_value && depth > 0) {
      while (at + 1 < event.size() && in_scalar(event[at + 1])) ++at;
      after_value = true;
    } else if (!is_json_space(c)) {
      return {};
    }
  }
  if (depth > 0) out.clear();
  return out;
}

bool is_key(ByteView event, Extent string) {
  size_t next = string.end + 1;
  while (next < event.size() && is_json_space(event[next])) ++next;
  return next < event.size() && event[next] == ':';
}

}  // namespace ph::filter
