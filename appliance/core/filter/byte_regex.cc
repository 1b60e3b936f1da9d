#include "core/filter/byte_regex.h"

#include <ranges>

#include "core/filter/pattern_tokens.h"

namespace ph::filter {
namespace {

/// Before March 2024, and so in Debian 12, RE2 loses matches when it merges alternatives: `ä|ö` finds nothing
/// (google/re2#477), and `a|[aA]` finds no "A" (#467). RE2 has no version macro, so this tests for the later fix.
bool merges_alternatives_correctly() {
  static const bool kCorrect = RE2::PartialMatch("ö", RE2("ä|ö", on_bytes()));
  return kCorrect;
}

/// RE2 merges no alternative that begins with an empty group.
std::string with_separate_alternatives(std::string pattern) {
  const std::vector<Token> tokens = tokens_of(pattern);
  for (const Token& token : std::views::reverse(tokens))
    if (!token.atom && token.text == "|") pattern.insert(token.end, "(?:)");
  return pattern;
}

}  // namespace

RE2::Options on_bytes() {
  RE2::Options options(RE2::Latin1);
  options.set_log_errors(false);
  return options;
}

RE2::Options on_characters() {
  RE2::Options options;
  options.set_log_errors(false);
  options.set_max_mem(32L << 20);  // `\w{1000}` needs more than the default
  return options;
}

RE2 byte_regex(const std::string& pattern, const RE2::Options& options) {
  const bool rewrite = !merges_alternatives_correctly() && pattern.contains('|') && RE2(pattern, options).ok();
  return {rewrite ? with_separate_alternatives(pattern) : pattern, options};
}

}  // namespace ph::filter
