// LineViews: a line in all the forms that patterns search. Pure. Used by Filter, for `keep`, `drop` and `mask` alike,
// so that the way in which a sender writes a text decides neither whether it is masked nor whether it is dropped.
//
// The views of a line are its bytes, its *levels* of JSON escapes, the base64 of certain members, and its *spellings*.
// A spelling is the result of a decoder, and has views of its own. The decoders apply in this order, each at most once:
// arrays of the journal, control characters in print, UTF-16 and UTF-32, colour codes, line ends, Latin-1. A usual
// line has only its bytes, which one pass over it shows.
#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <memory_resource>
#include <optional>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "core/filter/clue_set.h"
#include "core/filter/decoded.h"
#include "core/filter/unescaped.h"
#include "core/filter/unicode_pattern.h"

namespace ph::filter {

/// The clues of all patterns of a filter.
struct FilterClues {
  FilterClues();
  /// Adds those of a pattern, and returns their buckets.
  ClueSet::Buckets add(const RulePattern& pattern, bool mask);

  ClueSet set;
  ClueSet::Buckets base64_keys = 0;
  ClueSet::Buckets journal_cursor = 0;
  bool anchored = false;  // a pattern has an anchor
  bool anchored_mask = false;
  bool drops = false;    // a pattern is a `keep` or a `drop`
  bool unicode = false;  // a pattern has a form for Unicode
};

struct Spelling;

/// All rules share it until a mask changes the line.
class LineViews {
 public:
  /// At this depth of JSON in JSON, a quote has 255 backslashes.
  static constexpr size_t kLevelsMax = 8;
  enum class Decoder : uint8_t { none, journal, controls, wide, colours, line_ends, latin1 };

  /// `piece`: the line is a part of a longer one. `made_by` has made the line, so only later decoders apply.
  /// Only one of the spellings of a line has `base64`, or nested base64 would take exponential time.
  LineViews(ByteView line, const FilterClues& clues, bool piece = false, Decoder made_by = Decoder::none,
            bool base64 = true);
  ~LineViews();

  const FilterClues& clues() const { return clues_; }
  /// Returns false if a pattern with these buckets has no match in any view.
  bool may_match(ClueSet::Buckets buckets) const { return (found_ & buckets) != 0; }
  /// Returns true if a pattern with these buckets matches in any view. Adds the cost to `scanned`.
  bool match(const RulePattern& pattern, ClueSet::Buckets buckets, uint64_t& scanned) {
    return may_match(buckets) && search(pattern, buckets, scanned);
  }
  /// Returns the forms of a pattern that the bytes and the levels need, and null for the others.
  std::array<const Pattern*, 2> readings_of(const RulePattern& pattern) const {
    return {pattern.bytes && made_by_ != Decoder::latin1 ? &*pattern.bytes : nullptr,
            pattern.unicode && (!ascii_ || pattern.differs_on_ascii) ? &*pattern.unicode : nullptr};
  }

  ByteView line() const { return line_; }
  /// Each level is the one before it without its escapes. Empty if the line has none.
  const std::pmr::vector<Unescaped>& levels() const { return levels_; }
  /// Returns a form of each level in which quotes and backslashes have kept their escapes.
  const std::pmr::vector<Unescaped>& with_escaped_quotes();
  /// Returns the place in the line of a part of a level.
  Extent in_line(size_t level, Extent part) const;
  const std::vector<std::unique_ptr<Spelling>>& spellings() const { return spellings_; }

  /// Returns json_strings() of the line.
  const std::vector<Extent>& strings();
  bool may_have_base64() const { return may_have_base64_; }
  /// Returns true if the string with this index is the value of a member that has base64.
  bool is_base64(size_t index);
  /// Returns the bytes of such a string; none if it is no base64.
  std::string base64_bytes(Extent string) const;

 private:
  void add_levels();
  void add_spellings(bool piece, bool has_escapes, bool has_raw_bytes);
  bool add_spelling(std::optional<Decoded> decoded, Decoder decoder);
  bool search(const RulePattern& pattern, ClueSet::Buckets buckets, uint64_t& scanned);

  ByteView line_;
  const FilterClues& clues_;
  std::array<std::byte, 2048> buffer_;  // usual lines need no allocation
  std::pmr::monotonic_buffer_resource memory_{buffer_.data(), buffer_.size(), std::pmr::new_delete_resource()};
  std::pmr::vector<Unescaped> levels_{&memory_};
  std::pmr::vector<Unescaped> quoted_{&memory_};
  std::optional<std::string> with_required_escapes_;  // of without_optional_escapes(), for `keep` and `drop`
  std::vector<std::unique_ptr<Spelling>> spellings_;
  ClueSet::Buckets found_;
  Decoder made_by_;
  bool base64_;
  bool may_have_base64_;
  bool ascii_ = true;  // the line and its levels
  std::optional<std::vector<Extent>> strings_;
};

struct Spelling {
  Spelling(Decoded text, const FilterClues& clues, LineViews::Decoder made_by, bool base64)
      : decoded(std::move(text)), views(decoded.text(), clues, false, made_by, base64) {}

  Decoded decoded;
  LineViews views;
};

}  // namespace ph::filter
