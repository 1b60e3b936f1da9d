#include "host/system/status_page.h"

#include <gtest/gtest.h>

namespace ph::host {

TEST(StatusPage, shows_the_setup_code_while_there_is_one) {
  EXPECT_TRUE(status_page({.setup_code = "ABCD-EFGH-JKMN"}).contains("setup code ABCD-EFGH-JKMN\n"));
  EXPECT_FALSE(status_page({}).contains("setup code"));
}

}  // namespace ph::host
