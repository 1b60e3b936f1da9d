#include "core/filter/unicode_pattern.h"

#include <fmt/core.h>

#include <algorithm>
#include <utility>

#include "base/ascii.h"
#include "base/utf8.h"
#include "core/filter/byte_regex.h"
#include "core/filter/pattern_tokens.h"

namespace ph::filter {
namespace {

constexpr ByteView kWordMembers = R"(\p{L}_\p{M}\p{N})";
/// Members of a class, and their wider forms.
constexpr std::pair<ByteView, ByteView> kWiderMembers[] = {{R"(\w)", kWordMembers},
                                                           {R"(\d)", R"(\p{Nd})"},
                                                           {R"(\s)", R"(\s\p{Z})"},
                                                           {"[:word:]", kWordMembers},
                                                           {"[:alpha:]", R"(\p{L}\p{M})"},
                                                           {"[:alnum:]", R"(\p{L}\p{M}\p{N})"},
                                                           {"[:upper:]", R"(\p{Lu})"},
                                                           {"[:lower:]", R"(\p{Ll})"},
                                                           {R"(\x80-\xff)", R"(\x{80}-\x{10FFFF})"},
                                                           {R"(\x80-\xFF)", R"(\x{80}-\x{10FFFF})"}};

bool is_high_byte(char c) {
  return static_cast<uint8_t>(c) >= 0x80;
}

/// `atom` is a class in brackets, or an escape.
std::string with_wider_members(ByteView atom) {
  std::string out;
  for (ByteView rest = atom; !rest.empty();) {
    const auto* const wider =
        std::ranges::find_if(kWiderMembers, [rest](const auto& each) { return rest.starts_with(each.first); });
    const bool found = wider != std::end(kWiderMembers) && (rest.size() < atom.size() || rest.starts_with('\\'));
    const ByteView taken = found ? wider->first : rest.substr(0, rest.starts_with('\\') ? 2 : 1);
    out.append(found ? wider->second : taken);
    rest.remove_prefix(taken.size());
  }
  return atom.starts_with('[') || out == atom ? out : "[" + out + "]";
}

/// Writes each non-ASCII character as an escape, so that it is one token.
void append_as_ascii(std::string& out, ByteView atoms) {
  while (!atoms.empty()) {
    const auto [point, size] = first_character(atoms);
    out.append(size > 1 ? fmt::format("\\x{{{:X}}}", uint32_t{point}) : std::string(1, atoms[0]));
    atoms.remove_prefix(std::max<size_t>(size, 1));
  }
}

/// Returns true if the pattern has an escape for a non-ASCII byte, such as `\xf0`.
bool names_bytes(ByteView pattern) {
  static const RE2 kByte(R"((?:^|[^\\])(?:\\\\)*\\(?:x[89a-fA-F]|[23][0-7]{2}|C))", RE2::Latin1);
  return RE2::PartialMatch({pattern.data(), pattern.size()}, kByte);
}

bool has_characters(ByteView pattern) {
  return std::ranges::any_of(pattern, is_high_byte) || pattern.contains(R"(\p)") || pattern.contains(R"(\P)");
}

bool is_word_character(ByteView rest) {
  static const RE2 kWord("[" + std::string(kWordMembers) + "]");
  if (rest.empty() || !is_high_byte(rest[0])) return !rest.empty() && is_alnum_or(rest[0], "_");
  return RE2::FullMatch({rest.data(), first_character(rest).size}, kWord);
}

}  // namespace

RulePattern::RulePattern(const std::string& text, bool mask) {
  if (!bytes.emplace(text, mask).whole.ok()) bytes.reset();
  if (const RE2 as_written(text, on_characters()); !as_written.ok()) {
    if (!bytes) error = as_written.error();
    return;
  }
  const std::string wider = unicode_pattern(text);
  // `[\xf0-\xf4]` stands for the first byte of an emoji. Among characters it would match "ñ".
  if (bytes && names_bytes(wider) && !has_characters(text)) return;
  if (!unicode.emplace(wider, mask, Alphabet::unicode).whole.ok()) error = unicode->whole.error();
  differs_on_ascii = !bytes || std::ranges::any_of(text, is_high_byte);
  if (!differs_on_ascii && !unicode->prefilter.may_exceed_ascii()) unicode.reset();
}

std::string unicode_pattern(ByteView pattern) {
  std::string out, atoms;  // the bytes of a character are tokens of their own
  size_t boundaries = 0;
  for (const Token& token : tokens_of(pattern)) {
    if (token.atom && token.text == R"(\b)") {
      atoms += fmt::format("(?P<{}{}>)", kBoundaryGroup, boundaries++);
    } else if (token.atom) {
      atoms += with_wider_members(token.text);
    } else {
      append_as_ascii(out, std::exchange(atoms, {}));
      out += token.text;
    }
  }
  append_as_ascii(out, atoms);
  return out;
}

bool names_characters(ByteView pattern) {
  return has_characters(pattern) && !names_bytes(pattern);
}

Extent character_around(ByteView text, size_t place) {
  for (size_t back = 1; back <= std::min<size_t>(place, 3); ++back)
    if (const size_t size = first_character(text.substr(place - back)).size; size > back)
      return {place - back, place - back + size};
  return {place, place};
}

Extent without_cut_characters(ByteView text, Extent part) {
  const size_t begin = character_around(text, part.begin).end;
  return {begin, std::max(begin, character_around(text, part.end).begin)};
}

bool is_word_boundary(ByteView text, size_t place) {
  const bool follows_word = place > 0 && is_word_character(text.substr(character_around(text, place - 1).begin));
  return follows_word != is_word_character(text.substr(place));
}

size_t next_word_boundary(ByteView text, Extent range) {
  const bool in_word = is_word_character(text.substr(range.begin));
  size_t at = range.begin;
  while (at < range.end && is_word_character(text.substr(at)) == in_word)
    at += std::max<size_t>(first_character(text.substr(at)).size, 1);
  return std::min(at, range.end);
}

}  // namespace ph::filter
