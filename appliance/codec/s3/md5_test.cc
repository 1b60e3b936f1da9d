#include "codec/s3/md5.h"

#include <gtest/gtest.h>

namespace ph::s3 {
namespace {

TEST(Md5, gives_the_digests_of_rfc_1321) {
  EXPECT_EQ(to_hex(md5({})), "d41d8cd98f00b204e9800998ecf8427e");
  EXPECT_EQ(to_hex(md5("message digest")), "f96b697d7cb7938d525a2f31aaf161d0");
}

}  // namespace
}  // namespace ph::s3
