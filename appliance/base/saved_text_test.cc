#include "base/saved_text.h"

#include <gtest/gtest.h>

namespace ph {
namespace {

using namespace std::string_literals;

std::string decoded(std::string bytes) {
  const auto text = decode_text(std::move(bytes));
  return text ? *text : text.error().detail;
}

TEST(SavedText, all_encodings_give_the_same_text) {
  const std::string text = "a\xC3\xA4\xE2\x82\xAC\xF0\x9F\x98\x80\n";
  const std::string little = "a\0\xE4\0\xAC\x20\x3D\xD8\0\xDE\n\0"s, big = "\0a\0\xE4\x20\xAC\xD8\x3D\xDE\0\0\n"s;
  for (const std::string& bytes : {text, "\xEF\xBB\xBF" + text, "\xFF\xFE" + little, "\xFE\xFF" + big}) {
    EXPECT_EQ(decoded(bytes), text);
    EXPECT_EQ(decode_installed_text(bytes).value(), text);
  }
  for (const std::string& unmarked : {little, big}) {
    EXPECT_TRUE(decoded(unmarked).contains("UTF-16 with a byte order mark"));
    EXPECT_EQ(decode_installed_text(unmarked).value(), text);
  }
  EXPECT_EQ(decoded("x\n\xEF\xBB\xBFy\n"), "x\ny\n");
  EXPECT_EQ(decoded("x\ry\r"), "x\ny\n");
}

TEST(SavedText, other_bytes_get_their_cause) {
  EXPECT_TRUE(decoded("\xFF\xFE\0\0x\0\0\0"s).contains("UTF-32"));
  EXPECT_TRUE(decoded("\xFF\xFEx\0y"s).contains("damaged"));
  EXPECT_TRUE(decoded("\xFF\xFE\x3D\xD8x\0"s).contains("damaged"));
  EXPECT_TRUE(decoded("xy\nz\0"s).contains("line 2"));
}

TEST(SavedText, half_of_a_surrogate_pair_replaces_only_itself) {
  std::string out;
  EXPECT_FALSE(append_from_utf16(out, "\x3D\xD8x\0\0\xDEy\0\x3D\xD8\x3D\xD8\0\xDE\x3D\xD8z"s, false));
  EXPECT_EQ(out, "\uFFFDx\uFFFDy\uFFFD\U0001F600\uFFFD\uFFFD");
}

TEST(SavedText, a_secret_without_a_mark_keeps_its_bytes) {
  EXPECT_EQ(decode_secret("\xEF\xBB\xBFword\r\n"), "word");
  EXPECT_EQ(decode_secret("\xFF\xFEx\0y\0\r\0\n\0"s), "xy");
  for (const std::string& bytes : {"x\0y\0"s, "\xFF\xFExyzuvw"s, " x "s}) EXPECT_EQ(decode_secret(bytes), bytes);
}

}  // namespace
}  // namespace ph
