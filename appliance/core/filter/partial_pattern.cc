#include "core/filter/partial_pattern.h"

#include <re2/re2.h>

#include <algorithm>
#include <span>
#include <vector>

#include "base/result.h"

namespace ph::filter {
namespace {

struct Token {
  std::string text;
  bool atom = false;

  bool sets_flags() const { return !atom && text.starts_with('(') && text.ends_with(')'); }
  /// Returns 1 for the beginning of a group, -1 for its end, and otherwise 0.
  int nesting() const { return text == ")" ? -1 : !atom && text.starts_with('(') && !sets_flags() ? 1 : 0; }
  std::string partial() const { return atom ? "(?:" + text + R"(|\z))" : text; }
};

std::vector<Token> tokens_of(ByteView pattern) {
  // The tokens of https://github.com/google/re2/wiki/Syntax. Braces without a valid count are literals.
  static const RE2 kOperator(R"((\(\?P?<[^>]*>|\(\?[-imsU]*[:)]|[()|*+?])"
                             R"(|\{(?:0|[1-9]\d{0,8})(?:,(?:0|[1-9]\d{0,8})?)?\}))",
                             RE2::Latin1);
  static const RE2 kQuoted(R"((?s)\\Q(.*?)(?:\\E|\z))", RE2::Latin1);
  static const RE2 kAtom(R"((?s)(\[\^?\]?(?:\[:\^?[a-z]+:\]|\\.|[^\]])*\])"
                         R"(|\\[pPx]\{[^}]*\}|\\[pP].|\\x..|\\[0-7]{1,3}|\\.|.))",
                         RE2::Latin1);
  std::vector<Token> out;
  std::string token;
  for (re2::StringPiece rest(pattern.data(), pattern.size()); !rest.empty();) {
    if (RE2::Consume(&rest, kOperator, &token)) {
      out.push_back({token});
    } else if (RE2::Consume(&rest, kQuoted, &token)) {
      for (const char literal : token) out.push_back({RE2::QuoteMeta(std::string(1, literal)), true});
    } else {
      const bool consumed = RE2::Consume(&rest, kAtom, &token);
      PH_ASSERT(consumed, "any other byte is an atom");
      out.push_back({token, true});
    }
  }
  return out;
}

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
