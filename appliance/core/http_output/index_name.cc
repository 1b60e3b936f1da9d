#include "core/http_output/index_name.h"

#include <algorithm>
#include <cstdint>

#include "base/ascii.h"
#include "base/utf8.h"

namespace ph::post {
namespace {

constexpr size_t kNameMax = 160;

struct Letters {
  char32_t first;
  char32_t last;
  uint32_t to_small = 0;  // distance
};

/// The servers refuse each letter for which Unicode has a small form. Characters outside of these ranges may have one.
constexpr Letters kLetters[] = {
    {0xC0, 0xD6, 0x20},   {0xD8, 0xDE, 0x20},   {0xDF, 0xFF},       // Latin-1
    {0x391, 0x3A1, 0x20}, {0x3A3, 0x3AB, 0x20}, {0x3AC, 0x3CE},     // Greek
    {0x400, 0x40F, 0x50}, {0x410, 0x42F, 0x20}, {0x430, 0x45F},     // Cyrillic
    {0x5D0, 0x109F},      {0x3040, 0x9FFF},     {0xAC00, 0xD7A3}};  // scripts without capitals

}  // namespace

std::string index_name(std::string_view value) {
  std::string out;
  while (!value.empty()) {
    const Character next = first_character(value);
    const auto* const letters = std::ranges::find_if(
        kLetters, [&](const Letters& range) { return range.first <= next.point && next.point <= range.last; });
    if (letters == std::end(kLetters))
      out.push_back(is_alnum_or(value[0], "-.@+") ? lower_letter(value[0]) : '_');
    else if (letters->to_small == 0)
      out.append(value.substr(0, next.size));
    else
      append_utf8(out, next.point + letters->to_small);
    value.remove_prefix(std::max<size_t>(next.size, 1));
  }
  if (out.find_first_of("_-+.") == 0) out.insert(out.begin(), 'x');
  return std::string(beginning(out, kNameMax));
}

}  // namespace ph::post
