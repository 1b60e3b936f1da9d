#include "base/utf8.h"

#include <boost/nowide/utf/utf.hpp>
#include <cstring>

namespace ph {
namespace {

namespace utf = boost::nowide::utf;

bool is_character(utf::code_point point) {
  return point != utf::illegal && point != utf::incomplete;
}

}  // namespace

Character first_multibyte_character(ByteView text) {
  const char* at = text.begin();
  const utf::code_point point = utf::utf_traits<char>::decode(at, text.end());
  return is_character(point) ? Character{point, static_cast<size_t>(at - text.begin())} : Character{};
}

Character first_utf16_character(std::u16string_view units) {
  const char16_t* at = units.begin();
  const utf::code_point point = utf::utf_traits<char16_t>::decode(at, units.end());
  return is_character(point) ? Character{point, static_cast<size_t>(at - units.begin())} : Character{};
}

size_t write_utf8(char* to, char32_t point) {
  return static_cast<size_t>(utf::utf_traits<char>::encode(point, to) - to);
}

bool is_utf8(ByteView text) {
  for (const char* at = text.begin(); at != text.end();) {
    if (uint64_t word = 0; text.end() - at >= 8) {
      std::memcpy(&word, at, sizeof word);
      if ((word & 0x8080'8080'8080'8080) == 0) {  // eight ASCII characters
        at += sizeof word;
        continue;
      }
    }
    if (!is_character(utf::utf_traits<char>::decode(at, text.end()))) return false;
  }
  return true;
}

}  // namespace ph
