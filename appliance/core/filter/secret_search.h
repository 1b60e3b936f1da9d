// SecretSearch: finds the matches of a mask in one text, within a budget of scanned bytes. Pure. Used by Filter.
//
// One search of RE2 is linear, but a search for all matches is not: `a.*z|a` reads to the end of the text for each "a".
// RE2 does not report how far it has read. To charge each search with the rest of the text would exhaust the budget on
// ordinary large events, and to search only a window would miss long secrets.
//
// A probe therefore runs the partial pattern (partial_pattern.h) on windows that double in size. If its match ends
// inside the window, no preferred alternative has reached the window's end, so the real search stops there, too.
#pragma once

#include <re2/re2.h>

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "core/filter/prefilter.h"
#include "core/filter/secret.h"

namespace ph::filter {

/// The pattern of a rule, compiled for one alphabet. Safe for all threads.
struct Pattern {
  /// Only a mask has a `group` and `open`. For Unicode, `text` is a result of unicode_pattern(). The caller checks
  /// whole.ok().
  Pattern(const std::string& text, bool mask, Alphabet letters = Alphabet::bytes);

  /// Returns true if the text has a match. Adds the cost to `scanned`.
  bool matches(ByteView text, uint64_t& scanned) const;
  /// Returns the bytes at the end of a text that are a secret if the text continues in a suitable way.
  std::optional<Extent> open_secret(ByteView text) const;

  RE2 whole;
  Prefilter prefilter;
  std::optional<RE2> partial;  // nullopt if it is too large for RE2: then each search costs the rest of its text
  std::optional<RE2> lead;     // of lead_of_secret()
  std::optional<RE2> open;     // `partial`, up to the end of the text
  Alphabet alphabet;
  bool whole_characters = false;   // for bytes: a part of a character is no match (names_characters())
  std::vector<size_t> boundaries;  // for Unicode: the empty groups that stand for `\b`
  size_t group = 0;                // with the name `secret`; 0: the whole match
};

/// Bytes that the searches in one event pass to RE2.
struct ScanBudget {
  uint64_t left = 0;
  uint64_t scanned = 0;
};

class SecretSearch {
 public:
  /// Returns true if the caller ignores how far a secret continues behind this part of it, and then calls move_to().
  using EndIgnored = std::function<bool(Extent)>;

  /// Searches `range`. The other bytes of `text` are context for assertions such as `^`.
  SecretSearch(const Pattern& pattern, ByteView text, Extent range, ScanBudget& budget);

  /// Returns the next secret, which is not empty. Returns nullopt at the end of the range or of the budget.
  std::optional<Extent> next(const EndIgnored& end_ignored = {});
  /// Returns the place of the next search. If exhausted(), any byte from here on may belong to a secret.
  size_t position() const { return at_; }
  void move_to(size_t position) { at_ = position; }
  bool exhausted() const { return exhausted_; }

 private:
  bool next_candidate();
  bool charge(size_t bytes);
  bool find(const EndIgnored& end_ignored);
  bool has_word_boundaries();
  bool find_open_secret(Extent window, const EndIgnored& end_ignored);
  bool may_reach_group(Extent window);
  bool match(const RE2& pattern, ByteView text, Extent range, size_t groups);
  Extent extent(size_t group) const;

  const Pattern& pattern_;
  ByteView text_;
  size_t at_;
  size_t end_;  // of the current candidate of the prefilter
  size_t range_end_;
  ScanBudget& budget_;
  std::vector<re2::StringPiece> groups_;  // the buffer that RE2 fills
  bool first_ = true;
  bool exhausted_ = false;
};

}  // namespace ph::filter
