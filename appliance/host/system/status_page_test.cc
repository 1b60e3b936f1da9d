#include "host/system/status_page.h"

#include <gtest/gtest.h>

namespace ph::host {

TEST(StatusPage, shows_the_setup_code_while_there_is_one) {
  EXPECT_TRUE(status_page({.setup_code = "ABCD-EFGH-JKMN"}).contains("setup code ABCD-EFGH-JKMN\n"));
  EXPECT_FALSE(status_page({}).contains("setup code"));
}

TEST(StatusPage, names_the_devices_without_a_driver_if_no_card_was_found) {
  const std::string page = status_page({.without_driver = "PCI 0000:00:03.0 1022:2000\n"});
  EXPECT_TRUE(page.contains("no network card was found"));
  EXPECT_TRUE(page.contains("Devices without a driver:\n  PCI 0000:00:03.0 1022:2000\n"));
  EXPECT_TRUE(status_page({}).contains("is a network cable connected?"));
}

}  // namespace ph::host
