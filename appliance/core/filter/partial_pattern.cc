#include "core/filter/partial_pattern.h"

#include <algorithm>
#include <span>
#include <vector>

#include "core/filter/pattern_tokens.h"

namespace ph::filter {
namespace {

/// Returns true if a group repeats that has begun before `rest`.
bool outer_group_repeats(std::span<const Token> rest) {
  int depth = 0;
  bool closed = false;
  for (const Token& token : rest) {
    if (token.sets_flags()) continue;
    if (closed && !token.atom && ByteView("*+{").contains(token.text[0])) return true;
    closed = depth + token.nesting() < 0;
    if (!closed) depth += token.nesting();
  }
  return false;
}

}  // namespace

std::string partial_pattern(ByteView pattern) {
  std::string out;
  for (const Token& token : tokens_of(pattern)) out += token.partial();
  return out;
}

std::optional<std::string> lead_of_secret(ByteView pattern) {
  const std::vector<Token> tokens = tokens_of(pattern);
  auto token = std::ranges::find_if(tokens, [](const Token& each) { return each.text.ends_with("<secret>"); });
  if (token == tokens.end() || outer_group_repeats({token, tokens.end()})) return std::nullopt;
  std::string out;
  bool other_alternative = false;
  for (int depth = 0; token != tokens.begin();) {
    --token;
    depth -= token->nesting();
    if (depth < 0) {  // a group around the secret
      depth = 0;
      other_alternative = false;
      out += ')';
    }
    if (depth == 0 && token->text == "|") other_alternative = true;
    // Flags such as (?i) also apply to later alternatives.
    if (!other_alternative || (depth == 0 && token->sets_flags())) out.insert(0, token->partial());
  }
  return out;
}

}  // namespace ph::filter
