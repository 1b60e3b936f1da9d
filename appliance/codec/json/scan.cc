#include "codec/json/scan.h"

#include <algorithm>

#include "base/ascii.h"
#include "base/json_lanes.h"
#include "base/utf8.h"
#include "codec/json/escape.h"

namespace ph {
namespace {

constexpr int kJsonDepthMax = 32;
constexpr ByteView kEscapeLetters = "\"n\\/bfrt";
constexpr ByteView kEscapedBytes = "\"\n\\/\b\f\r\t";

class JsonScanner {
 public:
  JsonScanner(ByteView text, std::span<JsonMember> wanted) : rest_(text), wanted_(wanted) {}

  JsonCheck scan() {
    if (!take_value(0)) return JsonCheck::invalid;
    skip_space();
    return !rest_.empty() ? JsonCheck::invalid : bad_unicode_ ? JsonCheck::bad_unicode : JsonCheck::valid;
  }

 private:
  void skip_space() {
    const auto is_space = [](char c) { return c == ' ' || c == '\t' || c == '\r' || c == '\n'; };
    while (!rest_.empty() && is_space(rest_[0])) rest_.remove_prefix(1);
  }
  bool take(char c) {
    if (!rest_.starts_with(c)) return false;
    rest_.remove_prefix(1);
    return true;
  }
  bool take_token(char c) {
    if (take(c)) return true;
    skip_space();
    return take(c);
  }
  bool take_word(ByteView word) {
    if (!rest_.starts_with(word)) return false;
    rest_.remove_prefix(word.size());
    return true;
  }
  bool take_digits() {
    const size_t before = rest_.size();
    while (!rest_.empty() && is_digit(rest_[0])) rest_.remove_prefix(1);
    return rest_.size() < before;
  }

  bool take_value(int depth) {
    if (take_token('"')) return finish_string();
    if (take('{')) return depth < kJsonDepthMax && finish_object(depth + 1);
    if (take('[')) return depth < kJsonDepthMax && finish_array(depth + 1);
    const char first = rest_.empty() ? '\0' : rest_[0];
    if (first == 't') return take_word("true");
    if (first == 'f') return take_word("false");
    return first == 'n' ? take_word("null") : take_number();
  }

  bool take_number() {
    take('-');
    if ((!take('0') && !take_digits()) || (take('.') && !take_digits())) return false;
    if (!take('e') && !take('E')) return true;
    if (!take('+')) take('-');
    const char* const digits = rest_.data();
    int exponent = 0;
    return take_digits() && std::from_chars(digits, rest_.data(), exponent).ec == std::errc();
  }

  bool finish_array(int depth) {
    if (take_token(']')) return true;
    while (take_value(depth))
      if (!take_token(',')) return take(']');
    return false;
  }

  bool finish_object(int depth) {
    if (take_token('}')) return true;
    while (take_token('"')) {
      const char* const name_begin = rest_.data();
      if (!finish_string()) return false;
      const ByteView name(name_begin, rest_.data() - 1);
      if (!take_token(':')) return false;
      skip_space();
      const char* const value = rest_.data();
      if (!take_value(depth)) return false;
      for (JsonMember& member : wanted_)
        if (depth == 1 && member.name == name) member.value = {value, rest_.data()};
      if (!take_token(',')) return take('}');
    }
    return false;
  }

  bool finish_string() {
    while (!rest_.empty()) {
      ByteView rest = rest_;  // a copy stays in registers
      size_t plain = 0;
      while ((plain = plain_lanes(load_lanes(rest))) == sizeof(JsonLanes)) rest.remove_prefix(sizeof(JsonLanes));
      rest_ = {rest.data() + plain, rest.size() - plain};
      if (take('"')) return true;
      if (rest_.empty() || !(rest_[0] == '\\' ? take_escape() : take_character())) return false;
    }
    return false;
  }

  bool take_character() {
    if (static_cast<uint8_t>(rest_[0]) < 0x20) return false;
    const size_t size = first_character(rest_).size;
    bad_unicode_ = bad_unicode_ || size == 0;
    rest_.remove_prefix(std::max<size_t>(size, 1));
    return true;
  }

  bool take_escape() {
    if (rest_.size() >= 2 && std::ranges::find(kEscapeLetters, rest_[1]) != kEscapeLetters.end()) {
      rest_.remove_prefix(2);
      return true;
    }
    const EscapedCharacter escape = escaped_character(rest_);
    bad_unicode_ = bad_unicode_ || escape.half_pair;
    rest_.remove_prefix(escape.size);
    return escape.size > 0;
  }

  ByteView rest_;
  const std::span<JsonMember> wanted_;
  bool bad_unicode_ = false;
};

}  // namespace

JsonCheck scan_json(ByteView text, std::span<JsonMember> wanted) {
  return JsonScanner(text, wanted).scan();
}

void append_unescaped(std::string& out, ByteView escaped) {
  for (size_t at = escaped.find('\\'); at != ByteView::npos; at = escaped.find('\\')) {
    out.append(escaped.substr(0, at));
    escaped.remove_prefix(at);
    if (const Character escape = escaped_character(escaped); escape.size > 0) {
      append_utf8(out, escape.point);
      escaped.remove_prefix(escape.size);
    } else {
      out.push_back(kEscapedBytes[std::ranges::find(kEscapeLetters, escaped[1]) - kEscapeLetters.begin()]);
      escaped.remove_prefix(2);
    }
  }
  out.append(escaped);
}

}  // namespace ph
