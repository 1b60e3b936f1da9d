#include "core/filter/non_ascii.h"

#include <gtest/gtest.h>

#include "core/filter/byte_regex.h"

namespace ph::filter {
namespace {

TEST(NonAscii, each_pitfall_misses_a_text_that_its_remedy_finds) {
  struct Case {
    std::string wrong, right, text;
  };
  for (const auto& [wrong, right, text] :
       {Case{"H[äö]user", "H(ä|ö)user", "Häuser"}, Case{R"(\b(pw|密码))", "(pw|密码)", "密码"},
        Case{R"((clé|key)\b)", "(clé|key)", "clé"}, Case{"Hä?user", "H(ä)?user", "Huser"},
        Case{"(?i)ärger", "(?i)(ä|Ä)rger", "Ärger"}, Case{"x(?si:пин)", "x(пин|ПИН)", "xПИН"},
        Case{R"(\büber)", R"((^|$|[^\w\x80-\xff])über)", "über"},
        Case{R"(café\b)", R"(café(^|$|[^\w\x80-\xff]))", "café"}, Case{R"(\p{Han}+)", R"([\w\x80-\xff]+)", "密码"},
        Case{R"([\pL_]+)", R"([\w\x80-\xff]+)", "密码"}}) {
    EXPECT_FALSE(RE2::FullMatch(text, byte_regex(wrong))) << wrong;
    EXPECT_TRUE(non_ascii_pitfall(wrong)) << wrong;
    EXPECT_TRUE(RE2::FullMatch(text, byte_regex(right))) << right;
    EXPECT_FALSE(non_ascii_pitfall(right)) << right;
  }
}

TEST(NonAscii, patterns_that_work_on_bytes_have_no_pitfall) {
  for (const char* pattern :
       {"", "Störung|ошибка", R"((?i)\bpw=(?P<secret>\w+))", "(?i)password|密码", "(?i)straße", "ä(?i)x", "(?i:pw)=ä",
        "(?i)pw(?-i)ä", "(?P<secret>ä)", "(?P<id>ä)", R"(\b(Störung|Fehler)\b)", R"((a\b|ä))", R"(C:\\private)",
        R"([\\p])", R"(ä\?)", R"(\Q[ä]\E)", "\xE4"})
    EXPECT_FALSE(non_ascii_pitfall(pattern)) << pattern;
}

}  // namespace
}  // namespace ph::filter
