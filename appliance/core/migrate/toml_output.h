// TomlOutput: the text of a converted configuration. A difference between the two programs becomes a note: a comment
// with the name of the replaced program, so that an operator finds all of them. Pure.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"

namespace ph::migrate {

namespace errors {
inline constexpr ErrorCode malformed{"migrate.malformed"};  // the other program would not accept the file either
}  // namespace errors

/// Returns the text as a TOML string. It must be UTF-8.
std::string toml_text(std::string_view text);
/// Returns an array of strings.
std::string toml_list(const std::vector<std::string>& items);

class TomlOutput {
 public:
  /// `program`: the one that is replaced, such as "LSD".
  explicit TomlOutput(std::string program) : program_(std::move(program)) {}

  void line(std::string_view text) { text_.append(text).append("\n"); }
  /// Appends complete lines.
  void lines(std::string_view text) { text_.append(text); }
  /// Begins a table, such as "[broker]", after an empty line.
  void table(std::string_view header) { text_.append("\n").append(header).append("\n"); }
  void key(std::string_view name, std::string_view value) {
    text_.append(name).append(" = ").append(value).append("\n");
  }
  void note(std::string_view text);
  /// Appends the tables of `part`. With a reason against them, they become comments.
  void append(const TomlOutput& part, const std::vector<std::string>& against);

  const std::string& text() const { return text_; }
  size_t notes() const { return notes_; }

 private:
  std::string program_;
  std::string text_;
  size_t notes_ = 0;
};

}  // namespace ph::migrate
