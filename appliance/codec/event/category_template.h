// CategoryTemplate: makes the category of an event from its fields, as in "syslog_{host}". Pure.
//
// Senders choose the values, and a category becomes the name of a directory. Each value is therefore cut to kValueMax
// bytes, and all characters except letters, digits, '.', '_' and '-' become '_'.
#pragma once

#include <expected>
#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace ph::event {

class CategoryTemplate {
 public:
  static constexpr size_t kValueMax = 64;
  static constexpr std::string_view kMissing = "unknown";  // stands for an empty value

  /// `fields` are the names that may stand in braces. The result must be a category if each value has `value_max`
  /// bytes. Returns a message for the operator on failure.
  static std::expected<CategoryTemplate, std::string> parse(std::string_view text,
                                                            std::span<const std::string_view> fields,
                                                            size_t value_max = kValueMax);

  /// Replaces `out` by a valid category. `values` has the order of the fields.
  void fill(std::span<const std::string_view> values, std::string& out) const;
  /// Returns the text with the values as they are, which may be no valid category.
  std::string join(std::span<const std::string_view> values) const;
  bool has_fields() const { return !parts_.empty(); }

 private:
  struct Part {
    size_t field = 0;
    std::string after;
  };
  std::string first_;
  std::vector<Part> parts_;
};

}  // namespace ph::event
