#include "host/fleet/operator_takeover.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace ph::host {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;

std::vector<std::string> notes_with_tables(const std::vector<std::string>& names) {
  std::string text = "[fleet]\nupstream = \"manager\"\n";
  for (const std::string& name : names) text += "[[receiver.peer]]\nname = \"" + name + "\"\n";
  return promoted_configuration(text, {}, {{"shop-*", {"to/{node}/#"}, 1h}}).value().notes;
}

TEST(Promotion, names_the_tables_that_hide_the_grant_of_commands) {
  EXPECT_THAT(notes_with_tables({"relay", "shop-*", "shop-1"}), ElementsAre(HasSubstr("it grants shop-* the")));
  EXPECT_THAT(notes_with_tables({"shop-1", "relay", "*-2", "shop-*"}), ElementsAre(HasSubstr("NOT to shop-1, *-2:")));
}

}  // namespace
}  // namespace ph::host
