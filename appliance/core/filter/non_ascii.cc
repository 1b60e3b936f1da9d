#include "core/filter/non_ascii.h"

#include <re2/re2.h>

#include <algorithm>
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

bool ignores_case(const Token& token) {
  static const RE2 kFlags(R"(\(\?[msU]*i.*)");
  return !token.atom && RE2::FullMatch(token.text, kFlags);
}

/// Returns true if the pattern has a non-ASCII letter, but not its other case.
bool lacks_other_case(ByteView pattern) {
  // German has no capital ß in practice.
  static const RE2 kLetter(R"(([^\x00-\x7fß\P{Lu}]|[^\x00-\x7fß\P{Ll}]))");
  const re2::StringPiece whole(pattern.data(), pattern.size());
  std::string letter;
  for (re2::StringPiece rest = whole; RE2::FindAndConsume(&rest, kLetter, &letter);) {
    std::string others(pattern);
    RE2::GlobalReplace(&others, letter, "");
    if (!RE2::PartialMatch(others, "(?i)" + letter)) return true;
  }
  return false;
}

}  // namespace

std::optional<NonAsciiPitfall> non_ascii_pitfall(ByteView pattern) {
  const std::vector<Token> tokens = tokens_of(pattern);
  for (size_t i = 0; i < tokens.size(); ++i) {
    const Token& token = tokens[i];
    const bool is_class = token.atom && token.text.starts_with('[');
    const bool follows_literal = i > 0 && is_non_ascii_literal(tokens[i - 1]);
    const bool precedes_literal = i + 1 < tokens.size() && is_non_ascii_literal(tokens[i + 1]);
    if (is_class && has_non_ascii(token.text))
      return {{"a class matches one byte, not a whole character", "instead of [äö], write (ä|ö)"}};
    if (token.text.contains("\\p") && !token.text.contains("\\\\p"))
      return {{"\\p matches one byte, not a whole character", R"(instead of \p{L}+, write [\w\x80-\xff]+)"}};
    if (follows_literal && is_repetition(token))
      return {{"a repetition applies only to the last byte of a character", "instead of ä?, write (ä)?"}};
    if (token.text == "\\b" && (follows_literal || precedes_literal))
      return {{"\\b knows only ASCII letters", R"(instead of \büber, write (^|\s)über)"}};
  }
  const auto flag = std::ranges::find_if(tokens, ignores_case);
  if (flag != tokens.end() && lacks_other_case(pattern.substr(flag->end)))
    return {{"(?i) knows only ASCII letters", "instead of (?i)ä, write (ä|Ä)"}};
  return std::nullopt;
}

}  // namespace ph::filter
