#include "codec/s3/documents.h"

#include <gtest/gtest.h>

#include "codec/s3/credentials.h"

namespace ph::s3 {
namespace {

TEST(S3Listing, is_read_whole_or_not_at_all) {
  const ByteView text =
      "<ListBucketResult xmlns='x'><Prefix>p/</Prefix><IsTruncated>true</IsTruncated><NextContinuationToken>t&#61;"
      "</NextContinuationToken><Contents><Key>p/a&amp;lt;&#x27;&</Key></Contents><CommonPrefixes><Prefix>p/b/</Prefix>"
      "</CommonPrefixes></ListBucketResult>";
  const Listing page = parse_listing(text).value();
  EXPECT_EQ(page.objects.at(0).key, "p/a&lt;'&");
  EXPECT_EQ(page.folders, std::vector<std::string>{"p/b/"});
  EXPECT_EQ(page.next, "t=");
  for (size_t size = 0; size < text.size(); ++size) EXPECT_FALSE(parse_listing(text.substr(0, size)));
  EXPECT_FALSE(parse_listing("<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>"));
}

TEST(S3Credentials, are_those_of_the_default_or_only_profile) {
  const std::string keys = "aws_access_key_id = id\naws_secret_access_key = a=b\n";
  EXPECT_EQ(parse_credentials(keys).value().secret, "a=b");
  EXPECT_EQ(parse_credentials("[default]\n" + keys + "[b]\naws_session_token = t").value().token, "");
  EXPECT_FALSE(parse_credentials("[a]\n" + keys + "[b]\n" + keys));
  EXPECT_FALSE(parse_credentials(keys + "aws_session_token = a\rb"));
  EXPECT_FALSE(parse_credentials(""));
}

}  // namespace
}  // namespace ph::s3
