// Diagnostic: an error or warning in a configuration file, with its place. A run reports all of them.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

namespace ph::settings {

/// Line and column start at 1; columns count characters. 0:0 is the file as a whole.
struct Place {
  uint32_t line = 0;
  uint32_t column = 0;
  auto operator<=>(const Place&) const = default;
};

/// A note is a hint that is not about safety, and that `config check --deny-warnings` does not count.
enum class Severity : uint8_t { error, warning, note };
const char* severity_name(Severity severity);

struct Diagnostic {
  Severity severity = Severity::error;
  Place place;
  std::string message;
  std::string hint;     // how to fix it; may be empty
  bool unsafe = false;  // an error from Diagnostics::unsafe()

  /// "posthouse.toml:12:1: error: unknown key `lin_max` in [agent]; did you mean `line_max`?"
  std::string to_string(std::string_view file) const;
};

/// Collects diagnostics up to kMax and counts the rest.
class Diagnostics {
 public:
  static constexpr size_t kMax = 200;

  void error(Place place, std::string message, std::string hint = {}) {
    ++errors_;
    add({Severity::error, place, std::move(message), std::move(hint)});
  }
  /// Reports an error in a file that could run, but would permit more than it says.
  /// errors() does not count it, so that later checks and defaults are the same as without it (unsafe.h).
  void unsafe(Place place, std::string message, std::string hint);
  void warning(Place place, std::string message, std::string hint = {}) {
    add({Severity::warning, place, std::move(message), std::move(hint)});
  }
  /// Notes and errors of safety have bounds of their own, because too many diagnostics are an error.
  void note(Place place, std::string message, std::string hint = {});
  size_t errors() const { return errors_; }
  bool full() const { return list_.size() >= kMax; }
  /// Returns the diagnostics sorted by place, and a final note if some were left out.
  std::vector<Diagnostic> take();

 private:
  void add(Diagnostic d);
  std::vector<Diagnostic> list_;
  std::vector<Diagnostic> notes_, unsafe_;
  size_t errors_ = 0;
  size_t omitted_ = 0;
};

}  // namespace ph::settings
