#include "core/filter/non_ascii.h"

#include <re2/re2.h>

#include <algorithm>
#include <iterator>
#include <ranges>
#include <string>
#include <vector>

#include "core/filter/pattern_tokens.h"

namespace ph::filter {
namespace {

bool has_non_ascii(ByteView text) {
  return std::ranges::any_of(text, [](unsigned char byte) { return byte >= 0x80; });
}

bool is_non_ascii_literal(const Token& token) {
  return token.atom && token.text.size() == 1 && has_non_ascii(token.text);
}

bool is_repetition(const Token& token) {
  return !token.atom && ByteView("*+?{").contains(token.text.front());
}

/// `tokens` are those on one side of a place, from the nearest on. Returns true if a non-ASCII literal can be next to
/// it.
bool can_begin_with_non_ascii(std::ranges::range auto tokens) {
  int depth = 0;
  bool first = true;  // in its alternative
  for (const Token& token : tokens) {
    if (first && is_non_ascii_literal(token)) return true;
    depth += token.nesting();  // negative in reverse order
    if (depth == 0) return false;
    first = !token.atom && (first || token.text == "|");
  }
  return false;
}

/// Returns the atoms to which the flag i applies.
std::string caseless_atoms(const std::vector<Token>& tokens) {
  std::string atoms;
  std::vector<bool> caseless{false};  // for each open group
  for (const Token& token : tokens) {
    if (token.atom && caseless.back()) atoms += token.text;
    if (token.nesting() > 0) caseless.push_back(caseless.back());
    if (token.nesting() < 0) caseless.pop_back();
    const bool has_flags = !token.atom && token.text.starts_with("(?") && !token.text.ends_with('>');
    if (has_flags && token.text.contains('i')) caseless.back() = token.text.find('i') < token.text.find('-');
  }
  return atoms;
}

/// Returns true if a text has a non-ASCII letter, but not its other case.
bool lacks_other_case(ByteView text) {
  // German has no capital ß in practice.
  static const RE2 kLetter(R"(([^\x00-\x7fß\P{Lu}]|[^\x00-\x7fß\P{Ll}]))");
  const re2::StringPiece whole(text.data(), text.size());
  std::string letter;
  for (re2::StringPiece rest = whole; RE2::FindAndConsume(&rest, kLetter, &letter);) {
    std::string others(text);
    RE2::GlobalReplace(&others, letter, "");
    if (!RE2::PartialMatch(others, "(?i)" + letter)) return true;
  }
  return false;
}

}  // namespace

std::optional<NonAsciiPitfall> non_ascii_pitfall(ByteView pattern) {
  const std::vector<Token> tokens = tokens_of(pattern);
  for (auto token = tokens.begin(); token != tokens.end(); ++token) {
    const std::ranges::subrange before(std::make_reverse_iterator(token), tokens.rend());
    const std::ranges::subrange after(token + 1, tokens.end());
    if (token->atom && token->text.starts_with('[') && has_non_ascii(token->text))
      return {{"a class matches one byte, not a whole character",
               R"(list the characters as in (ä|ö), or include all of them with \x80-\xff)"}};
    if (token->text.contains("\\p") && !token->text.contains("\\\\p"))
      return {{"\\p matches one byte, not a whole character", R"(instead of \p{L}+, write [\w\x80-\xff]+)"}};
    if (is_repetition(*token) && !before.empty() && is_non_ascii_literal(before.front()))
      return {{"a repetition applies only to the last byte of a character", "instead of ä?, write (ä)?"}};
    if (token->text == "\\b" && (can_begin_with_non_ascii(before) || can_begin_with_non_ascii(after)))
      return {{"\\b knows only ASCII letters", R"(omit it, or write (^|$|[^\w\x80-\xff]))"}};
  }
  if (lacks_other_case(caseless_atoms(tokens)))
    return {{"(?i) knows only ASCII letters", "write each other letter as in (ä|Ä)"}};
  return std::nullopt;
}

}  // namespace ph::filter
