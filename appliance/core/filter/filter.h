// Filter: drops events and masks parts of them, by the regular expressions of a route. Pure, and safe for all threads.
//
// The rules apply in their order, each to the result of the one before. Patterns have the syntax of RE2, and match
// characters as well as bytes (unicode_pattern.h). `keep`, `drop` and `mask` search the same views of an event
// (line_views.h).
//
// A mask replaces each match. If the pattern has a group with the name `secret`, the mask replaces only this group. An
// unnamed group has no such effect, because `(password|token)=\S+` would hide the name and keep the value.
//
// The bytes that masks scan are bounded in proportion to the event (secret_search.h). At the bound a mask has an
// *overrun*: the bytes from its position to the end of the event become kReplacement.
#pragma once

#include <cstdint>
#include <expected>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "core/filter/rule.h"

namespace ph::filter {

inline constexpr ByteView kReplacement = "***";

/// Appends bytes in the form that they have in a line. The form of a character must not depend on its neighbours.
using Escape = void (*)(std::string& out, ByteView bytes);
struct LineForm;

class Filter {
 public:
  static constexpr size_t kRulesMax = 64;
  static constexpr size_t kPatternMax = 1024;
  static constexpr size_t kReplacementMax = 64;
  /// If masks have made an event longer by this number of bytes, further replacements are cut to the size of their
  /// match.
  static constexpr size_t kGrowthMax = 32UL * 1024;
  /// The bytes on each side of a piece that its caller should give to apply(), at least.
  static constexpr size_t kContextBytes = 64UL * 1024;
  /// Each rule may scan each spelling of an event this number of times, for each alphabet. All rules share a
  /// reserve for patterns with dense matches.
  static constexpr uint64_t kScansPerRule = 32;
  static constexpr uint64_t kScansReserve = 64;
  static constexpr uint64_t kReserveBytesMin = 256UL * 1024;

  /// Returns a message for the operator if a rule is invalid.
  static std::expected<std::shared_ptr<const Filter>, std::string> make(const std::vector<Rule>& rules);
  Filter();
  ~Filter();

  struct Outcome {
    std::optional<size_t> dropped_by;   // index of the rule
    std::optional<std::string> masked;  // nullopt: the event is unchanged
    bool overrun = false;               // the end of the event is masked without a search
    uint64_t scanned_bytes = 0;         // at most; by all rules
  };
  /// `event` has no newline at its end.
  Outcome apply(ByteView event) const { return apply(event, 0, event.size()); }
  /// Filters the bytes [first, last) of `line`, which are a piece of an oversize line. Masks search all of `line`, so
  /// they find a secret that lies in two pieces. If `open`, the line continues behind `line`, so masks also replace an
  /// incomplete match at its end.
  Outcome apply(ByteView line, size_t first, size_t last, bool open = false) const;
  /// Filters an event that is stored with escapes. Patterns search both forms. `masked` is the escaped form.
  Outcome apply_escaped(ByteView original, Escape escape) const;
  /// The same for any line that is made of an event (line_form.h). Sets `form.removed`.
  Outcome apply(LineForm& form) const;
  /// Returns false if no mask has an anchor, so that the caller need not find the texts of a form.
  bool searches_texts() const;
  /// Applies only the masks, to a value that is no event of its own.
  Outcome mask(ByteView value) const;
  struct LineCounts {
    uint64_t dropped = 0;
    uint64_t overruns = 0;
  };
  /// Filters lines that each end with a newline.
  LineCounts apply_to_lines(Slice& lines) const;

 private:
  struct Step;
  class Pass;
  std::vector<std::unique_ptr<Step>> steps_;
};

}  // namespace ph::filter
