#include "core/security/web_origin.h"

#include <gtest/gtest.h>

namespace ph::security {
namespace {

TEST(WebOrigin, only_an_origin_that_dns_cannot_redirect_is_the_listener_itself) {
  EXPECT_TRUE(origin_is_listener("http://192.0.2.1:8083", "192.0.2.1:8083", false));
  EXPECT_TRUE(origin_is_listener("https://[2001:db8::1]:8083", "[2001:db8::1]:8083", false));
  EXPECT_TRUE(origin_is_listener("https://gw.example:8084", "GW.example:8084", true));
  EXPECT_FALSE(origin_is_listener("http://site.example:8083", "site.example:8083", false));
  EXPECT_FALSE(origin_is_listener("http://192.0.2.1", "192.0.2.1:8083", false)) << "a page at another port";
  EXPECT_FALSE(origin_is_listener("null", "gw.example", true));
}

}  // namespace
}  // namespace ph::security
