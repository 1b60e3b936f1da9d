#include "codec/event/category_template.h"

#include <algorithm>

#include "base/ascii.h"
#include "base/limits.h"
#include "codec/event/block.h"

namespace ph::event {

std::expected<CategoryTemplate, std::string> CategoryTemplate::parse(std::string_view text,
                                                                     std::span<const std::string_view> fields,
                                                                     size_t value_max) {
  CategoryTemplate out;
  for (std::string* literal = &out.first_;;) {
    const size_t open = std::min(text.find_first_of("{}"), text.size());
    *literal = text.substr(0, open);
    if (open == text.size()) break;
    const size_t close = text.find('}', open);
    if (text[open] == '}' || close == text.npos) return std::unexpected("a brace has no partner");
    const auto field = std::ranges::find(fields, text.substr(open + 1, close - open - 1));
    if (field == fields.end()) {
      std::string known;
      for (const std::string_view name : fields) known.append(known.empty() ? "{" : ", {").append(name).append("}");
      return std::unexpected(std::string(text.substr(open, close + 1 - open)) + " is none of " + known);
    }
    literal = &out.parts_.emplace_back(Part{.field = static_cast<size_t>(field - fields.begin())}).after;
    text.remove_prefix(close + 1);
  }
  const std::string longest(value_max, 'x');
  std::string sample;
  out.fill(std::vector<std::string_view>(fields.size(), longest), sample);
  if (const auto fault = category_fault(sample); !fault.empty())
    return std::unexpected(std::string(fault) +
                           (sample.size() > limits::kCategoryMax && out.has_fields() && value_max == kValueMax
                                ? ", if each field has 64 bytes"
                                : ""));
  return out;
}

std::string CategoryTemplate::join(std::span<const std::string_view> values) const {
  std::string out = first_;
  for (const Part& part : parts_)
    out.append(values[part.field].empty() ? kMissing : values[part.field]).append(part.after);
  return out;
}

void CategoryTemplate::fill(std::span<const std::string_view> values, std::string& out) const {
  out = first_;
  for (const Part& part : parts_) {
    const std::string_view value = values[part.field].empty() ? kMissing : values[part.field];
    for (const char c : value.substr(0, kValueMax))
      out.push_back(is_alnum_or(c, ".-") && (c != '.' || !out.empty()) ? c : '_');
    out += part.after;
  }
}

}  // namespace ph::event
