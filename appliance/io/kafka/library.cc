#include "io/kafka/library.h"

#include <fmt/core.h>
#include <librdkafka/rdkafka.h>

namespace ph::io {

uint32_t kafka_library_version() {
  return static_cast<uint32_t>(rd_kafka_version());
}

// service/kafka/docs/README.md describes both crashes.
std::optional<std::string> kafka_library_crashes(uint32_t version) {
  constexpr uint32_t kTopicIdsSince = 0x02040000;
  constexpr uint32_t kRepairedSince = 0x020a0000;
  if (version >= kRepairedSince) return std::nullopt;
  return fmt::format("librdkafka {}.{}.{} can crash the node if {}a broker lists partitions for a topic with an error",
                     version >> 24U, (version >> 16U) & 0xffU, (version >> 8U) & 0xffU,
                     version >= kTopicIdsSince ? "a topic is deleted and created again, or if " : "");
}

}  // namespace ph::io
