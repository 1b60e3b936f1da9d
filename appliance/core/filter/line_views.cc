#include "core/filter/line_views.h"

#include <algorithm>
#include <bit>
#include <cstring>
#include <utility>

#include "base/base64.h"
#include "core/filter/decoders.h"
#include "core/filter/journal_entry.h"
#include "core/filter/json_strings.h"
#include "core/filter/pattern_tokens.h"
#include "core/filter/wide_text.h"

namespace ph::filter {
namespace {

constexpr ClueSet::Buckets kAllBuckets = ~ClueSet::Buckets{0};

/// The syslog input repeats a message that is no UTF-8 as `base64`. `bytesValue` occurs in the JSON of OTLP.
const Prefilter& base64_key_names() {
  static const Prefilter kKeys(R"("b(?:ase64"|ytesValue"))");
  return kKeys;
}

bool is_anchor(const Token& token) {
  return token.text == "^" || token.text == "$" || token.text == "\\A" || token.text == "\\z";
}

/// The kinds of bytes without which a text has no other view.
struct UnusualBytes {
  bool escapes = false;  // a backslash or "#"
  bool raw = false;      // a control character, or a byte above ASCII
};

UnusualBytes unusual_bytes(ByteView text) {
  using Vector = int8_t __attribute__((vector_size(16)));
  Vector escapes{}, raw{};
  const auto add = [&](const char* at) {
    Vector bytes;
    std::memcpy(&bytes, at, sizeof bytes);
    escapes |= (bytes == '\\') | (bytes == '#');
    raw |= bytes < ' ';
  };
  if (text.size() < sizeof(Vector)) {
    std::array<char, sizeof(Vector)> padded{};
    padded.fill(' ');
    text.copy(padded.data(), padded.size());
    add(padded.data());
  } else {
    const char* const last = text.data() + text.size() - sizeof(Vector);  // it overlaps the block before it
    for (const char* at = text.data(); at < last; at += sizeof(Vector)) add(at);
    add(last);
  }
  const auto any = [](Vector hits) {
    const auto words = std::bit_cast<std::array<uint64_t, 2>>(hits);
    return (words[0] | words[1]) != 0;
  };
  return {any(escapes), any(raw)};
}

bool exceeds_ascii(ByteView text) {
  uint64_t all = 0;
  for (uint64_t word = 0; text.size() >= sizeof word; text.remove_prefix(sizeof word)) {
    std::memcpy(&word, text.data(), sizeof word);
    all |= word;
  }
  for (const char c : text) all |= static_cast<uint8_t>(c);
  return (all & 0x8080'8080'8080'8080) != 0;
}

}  // namespace

FilterClues::FilterClues()
    : base64_keys(set.add(base64_key_names().clues())), journal_cursor(set.add(Prefilter("__CUR").clues())) {}

ClueSet::Buckets FilterClues::add(const RulePattern& pattern, bool mask) {
  const Pattern& any = pattern.bytes ? *pattern.bytes : *pattern.unicode;
  const bool has_anchor = std::ranges::any_of(tokens_of(any.whole.pattern()), is_anchor);
  anchored = anchored || has_anchor;
  anchored_mask = anchored_mask || (mask && has_anchor);
  drops = drops || !mask;
  unicode = unicode || pattern.unicode;
  // The clues decide only about ASCII lines.
  return (pattern.bytes ? set.add(pattern.bytes->prefilter.clues()) : 0) |
         (pattern.differs_on_ascii ? set.add(pattern.unicode->prefilter.clues()) : 0);
}

LineViews::LineViews(ByteView line, const FilterClues& clues, bool piece, Decoder made_by, bool base64)
    : line_(line),
      clues_(clues),
      found_(clues.set.scan(line)),
      made_by_(made_by),
      base64_(base64),
      may_have_base64_(base64 && (found_ & clues.base64_keys) != 0 && base64_key_names().may_match(line)) {
  const UnusualBytes has = unusual_bytes(line);
  if (has.raw) ascii_ = !exceeds_ascii(line);
  if (has.escapes) add_levels();
  if (has.escapes || has.raw || piece || (found_ & clues.journal_cursor) != 0)
    add_spellings(piece, has.escapes, has.raw);
  if (may_have_base64_ || (!ascii_ && clues.unicode)) found_ = kAllBuckets;
}

LineViews::~LineViews() = default;

void LineViews::add_levels() {
  for (ByteView text = line_; levels_.size() < kLevelsMax && text.contains('\\'); text = levels_.back().text()) {
    Unescaped next(text, &memory_);
    if (!next.has_escapes()) break;
    // Only a clue with an escaped character is new.
    const Extent escaped = next.escaped_part();
    const size_t before = std::min(escaped.begin, ClueSet::kWidth - 1);
    found_ |=
        clues_.set.scan(next.text().substr(escaped.begin - before, before + escaped.size() + ClueSet::kWidth - 1));
    ascii_ = ascii_ && !exceeds_ascii(escaped.of(next.text()));
    levels_.push_back(std::move(next));
  }
  if (clues_.drops && !levels_.empty()) with_required_escapes_ = without_optional_escapes(line_);
  if (with_required_escapes_) found_ |= clues_.set.scan(*with_required_escapes_);
}

/// The first decoder that applies leaves the later ones to its spelling. UTF-16 is only a guess, so they apply besides.
void LineViews::add_spellings(bool piece, bool has_escapes, bool has_raw_bytes) {
  const bool may_be_entry = piece || (found_ & clues_.journal_cursor) != 0;
  if (made_by_ < Decoder::journal && may_be_entry && add_spelling(with_journal_strings(line_, piece), Decoder::journal))
    return;
  if (made_by_ < Decoder::controls && has_escapes && add_spelling(with_control_characters(line_), Decoder::controls))
    return;
  if (!has_raw_bytes) return;
  if (made_by_ < Decoder::wide)
    for (Decoded& text : from_wide_text(line_)) add_spelling(std::move(text), Decoder::wide);
  if (made_by_ < Decoder::colours && add_spelling(without_colour_codes(line_), Decoder::colours)) return;
  if (made_by_ < Decoder::line_ends && clues_.anchored && add_spelling(without_line_ends(line_), Decoder::line_ends))
    return;
  if (made_by_ < Decoder::latin1 && !ascii_ && clues_.unicode) add_spelling(from_latin1(line_), Decoder::latin1);
}

bool LineViews::add_spelling(std::optional<Decoded> decoded, Decoder decoder) {
  if (!decoded) return false;
  const bool base64 = base64_ && (!may_have_base64_ || strings().empty());
  found_ |=
      spellings_.emplace_back(std::make_unique<Spelling>(std::move(*decoded), clues_, decoder, base64))->views.found_;
  return true;
}

bool LineViews::search(const RulePattern& pattern, ClueSet::Buckets buckets, uint64_t& scanned) {
  for (const Pattern* const compiled : readings_of(pattern)) {
    const auto has_match = [&](ByteView text) { return compiled && compiled->matches(text, scanned); };
    if (has_match(line_) || (with_required_escapes_ && has_match(*with_required_escapes_)) ||
        std::ranges::any_of(levels_, has_match, &Unescaped::text))
      return true;
  }
  for (size_t i = 0; may_have_base64_ && i < strings().size(); ++i) {
    const std::string bytes = is_base64(i) ? base64_bytes(strings()[i]) : "";
    if (!bytes.empty() && LineViews(bytes, clues_).match(pattern, buckets, scanned)) return true;
  }
  return std::ranges::any_of(spellings_,
                             [&](const auto& each) { return each->views.match(pattern, buckets, scanned); });
}

const std::pmr::vector<Unescaped>& LineViews::with_escaped_quotes() {
  for (size_t level = quoted_.size(); level < levels_.size(); ++level)
    quoted_.emplace_back(level == 0 ? line_ : levels_[level - 1].text(), &memory_, R"("\)");
  return quoted_;
}

Extent LineViews::in_line(size_t level, Extent part) const {
  for (size_t left = level + 1; left > 0; --left) part = levels_[left - 1].to_source(part);
  return part;
}

const std::vector<Extent>& LineViews::strings() {
  if (!strings_) strings_ = json_strings(line_);
  return *strings_;
}

bool LineViews::is_base64(size_t index) {
  if (!may_have_base64_ || index == 0) return false;
  const ByteView key = strings()[index - 1].of(line_);
  return key == "base64" || key == "bytesValue";
}

std::string LineViews::base64_bytes(Extent string) const {
  return security::base64_decode(Unescaped(string.of(line_)).text()).value_or("");
}

}  // namespace ph::filter
