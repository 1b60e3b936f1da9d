// Finds the secrets of one mask in each view of a line (line_views.h). Pure. Used by Filter.
//
// In JSON, each string is searched alone, so that a secret ends with its string and the event stays valid. The bytes of
// the line are searched as well, for patterns that span a key and its value.
#pragma once

#include <string>
#include <vector>

#include "base/bytes.h"
#include "core/filter/line_views.h"
#include "core/filter/secret.h"
#include "core/filter/secret_search.h"

namespace ph::filter {

struct Replacement {
  std::string text;
  std::string in_json;  // with escapes
};

/// The state of all masks in one line.
struct MaskState {
  ScanBudget budget;
  size_t size_max = 0;
  /// The place of the first overrun. The bytes behind it stay until all rules have run: without them, a later rule
  /// would miss a secret that begins before this place, or that needs valid JSON.
  size_t unsearched = SIZE_MAX;
  bool open = false;              // the line continues behind its last byte
  bool skip_last_base64 = false;  // the caller makes the last string anew
};

/// Returns secrets that are sorted and do not overlap. Each of the two passes over a view adds `share` to the budget,
/// so an overrun does not cause another one.
std::vector<Secret> find_secrets(const RulePattern& pattern, const Replacement& replacement, LineViews& views,
                                 MaskState& state, uint64_t share);

}  // namespace ph::filter
