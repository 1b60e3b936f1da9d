#include "codec/event/category_template.h"

#include <gtest/gtest.h>

#include <array>

namespace ph::event {
namespace {

std::string filled_template(std::string_view text, std::string_view host = "", std::string_view program = "") {
  const auto parsed = CategoryTemplate::parse(text, std::array<std::string_view, 2>{"host", "program"});
  if (!parsed) return "error: " + parsed.error();
  std::string out = "earlier";
  parsed->fill(std::array{host, program}, out);
  return out;
}

TEST(category_template, values_cannot_leave_the_directory) {
  EXPECT_EQ(filled_template("log_{host}.{program}", "gw-1.example", "postfix/smtpd"), "log_gw-1.example.postfix_smtpd");
  EXPECT_EQ(filled_template("{host}", "../x\n\xFF"), "_._x__");
  EXPECT_EQ(filled_template("{program}"), "unknown");
  EXPECT_EQ(filled_template("{host}", std::string(300, 'a')), std::string(64, 'a'));
}

TEST(category_template, a_template_that_can_give_an_invalid_category_is_refused) {
  EXPECT_EQ(filled_template("{hots}"), "error: {hots} is none of {host}, {program}");
  EXPECT_EQ(filled_template("a{host"), "error: a brace has no partner");
  EXPECT_EQ(filled_template("a}"), "error: a brace has no partner");
  for (const char* text : {"", ".{host}", "a/{host}", "{host}{host}{host}{host}"})
    EXPECT_TRUE(filled_template(text).starts_with("error: category")) << text;
}

}  // namespace
}  // namespace ph::event
