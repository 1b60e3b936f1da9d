#include "io/kafka/library.h"

#include <gtest/gtest.h>

namespace ph::io {
namespace {

TEST(KafkaLibrary, versions_from_2_10_have_no_known_crash) {
  for (const uint32_t version : {0x020a00ffU, 0x020e02ffU, 0x030000ffU})
    EXPECT_EQ(kafka_library_crashes(version), std::nullopt) << version;
}

TEST(KafkaLibrary, a_recreated_topic_is_named_only_from_2_4) {
  EXPECT_EQ(kafka_library_crashes(0x020300ffU),
            "librdkafka 2.3.0 can crash the node if a broker lists partitions for a topic with an error");
  for (const uint32_t version : {0x020400ffU, 0x020800ffU})
    EXPECT_TRUE(kafka_library_crashes(version).value_or("").contains("deleted and created again")) << version;
}

TEST(KafkaLibrary, retries_are_limited_only_where_their_backoff_overflows) {
  for (const uint32_t version : {0x020300ffU, 0x020e02ffU, 0x021000ffU}) {
    const int32_t retries = kafka_library_retries_max(version);
    EXPECT_LE(int64_t{100} << (retries - 1), INT32_MAX) << version;
    EXPECT_GT(int64_t{100} << retries, INT32_MAX) << version;
  }
  for (const uint32_t version : {0x020002ffU, 0x021100ffU})
    EXPECT_EQ(kafka_library_retries_max(version), INT32_MAX) << version;
}

}  // namespace
}  // namespace ph::io
