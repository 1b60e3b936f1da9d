#include "core/filter/pattern_tokens.h"

#include <re2/re2.h>

#include "base/result.h"

namespace ph::filter {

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
      out.push_back({.text = token, .end = pattern.size() - rest.size()});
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

}  // namespace ph::filter
