#include "core/filter/pattern_mistakes.h"

#include <algorithm>
#include <span>
#include <vector>

#include "core/filter/pattern_tokens.h"

namespace ph::filter {
namespace {

bool repeats(const Token& token) {
  return !token.atom && (token.text == "*" || token.text == "+" || token.text.starts_with('{'));
}

/// A group that repeats keeps only its last match.
bool repeats_secret(std::span<const Token> tokens) {
  auto at = std::ranges::find_if(tokens, [](const Token& token) { return token.text.ends_with("<secret>"); });
  for (int depth = 0; at != tokens.end();) {
    depth += (at++)->nesting();
    if (depth == 0) break;
  }
  return at != tokens.end() && repeats(*at);
}

/// A lazy repetition takes only what the rest of the pattern forces it to take.
bool ends_lazily(std::span<const Token> tokens) {
  while (!tokens.empty() && tokens.back().nesting() < 0) tokens = tokens.first(tokens.size() - 1);
  return tokens.size() >= 2 && tokens.back().text == "?" && repeats(tokens[tokens.size() - 2]);
}

}  // namespace

std::optional<PatternMistake> mistake_in(ByteView pattern, bool mask) {
  if (pattern.contains('\b'))
    return {{R"(has a backspace, which TOML makes of \b in double quotes)", "put the pattern into single quotes"}};
  if (pattern.ends_with('\n'))
    return {{"ends with a newline", R"(move the closing quotes to the end of the pattern, or write \n)"}};
  const ByteView flags = pattern.substr(pattern.rfind('/') + 1);
  if (pattern.starts_with('/') && pattern.rfind('/') > 0 && (flags == "i" || flags == "g" || flags == "gi"))
    return {{"has the slashes and flags of JavaScript or sed, which count as text here",
             "remove them, and begin with (?i) to ignore case; write a slash that you mean as [/]"}};
  if (!mask) return std::nullopt;
  const std::vector<Token> tokens = tokens_of(pattern);
  if (repeats_secret(tokens))
    return {{"repeats the group `secret`, and so replaces only its last part", "move the repetition into the group"}};
  if (ends_lazily(tokens))
    return {{"ends with a lazy repetition, which leaves the rest of the secret", "remove the last ?"}};
  return std::nullopt;
}

}  // namespace ph::filter
