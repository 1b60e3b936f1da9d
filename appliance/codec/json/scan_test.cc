#include "codec/json/scan.h"

#include <gtest/gtest.h>

#include <array>
#include <boost/json.hpp>

#include "base/json_text.h"
#include "base/random.h"
#include "base/utf8.h"

namespace ph {
namespace {

bool library_accepts(ByteView text) {
  boost::system::error_code failed;
  boost::json::parse(text, failed);
  return !failed;
}

TEST(ScanJson, agrees_with_the_library_about_damaged_documents) {
  const std::string whole =
      R"( {"a long name of a member":[1,-0.5e+3,true,false,null,{},[]], "b" : {"c":"\"\\\/\n ä€"},)"
      R"("d":"\ud83d\ude00\u00e4","e":123456789012345678901234567890} )";
  const ByteView bytes = "{}[]\",:\\ud0.-+ \t\n\x01\x7F\xC3\xFF";
  Random random(1);
  size_t valid = 0;
  for (int round = 0; round < 20'000; ++round) {
    std::string text = whole;
    text.replace(random.next() % text.size(), random.next() % 3, random.next() % 2,
                 bytes[random.next() % bytes.size()]);
    if (round % 10 == 0) text.resize(random.next() % text.size());
    ASSERT_EQ(scan_json(text) == JsonCheck::valid, library_accepts(text)) << text;
    valid += scan_json(text) == JsonCheck::valid;
  }
  EXPECT_GT(valid, 1000U);
  for (const size_t depth : {32, 33}) {
    const std::string nested = std::string(depth, '[') + std::string(depth, ']');
    EXPECT_EQ(scan_json(nested) == JsonCheck::valid, library_accepts(nested));
  }
}

TEST(ScanJson, finds_the_members_of_the_outer_object_despite_bad_unicode) {
  std::array<JsonMember, 3> wanted{{{"a"}, {"b"}, {"c"}}};
  EXPECT_EQ(scan_json(R"({"a": "\ud83d" ,"b":{"a":1,"c":2}})", wanted), JsonCheck::bad_unicode);
  EXPECT_EQ(between_quotes(wanted[0].value), "\\ud83d");
  EXPECT_EQ(wanted[1].value, R"({"a":1,"c":2})");
  EXPECT_EQ(wanted[2].value, "");
}

TEST(ScanJson, escapes_of_any_text_are_read_back) {
  const std::array<ByteView, 9> parts = {"a",      "plain text of some size", "\"", "\\", "\n", "\t", "\x7F", "😀",
                                         {"\0", 1}};
  Random random(2);
  for (size_t size = 0; size < 600; ++size) {
    std::string text, quoted, back;
    for (size_t i = 0; i < size; ++i) text += parts[random.next() % parts.size()];
    ASSERT_TRUE(append_json_string(quoted, text) && is_utf8(text));
    ASSERT_EQ(ByteView(boost::json::parse(quoted).get_string()), text);
    append_unescaped(back, between_quotes(quoted));
    ASSERT_EQ(back, text);
    text.insert(random.next() % (text.size() + 1), "\xFF");
    ASSERT_FALSE(append_json_string(quoted, text) || is_utf8(text));
  }
  std::string pair;
  append_unescaped(pair, R"(\ud83d\ude00\u00e4\/)");
  EXPECT_EQ(pair, "😀ä/");
}

}  // namespace
}  // namespace ph
