#include "io/kafka/library.h"

#include <dlfcn.h>
#include <fmt/core.h>

#include <atomic>
#include <mutex>

#include "io/kafka/functions.h"

namespace ph::io {
namespace {

constexpr ErrorCode kNoLibrary{"kafka.no_library"};
// No tool finds this name in the program, so tools/container/elf.py repeats it.
constexpr const char* kLibraryFile = "librdkafka.so.1";

KafkaFunctions loaded_functions;  // constant once `functions_ready` is set
std::atomic<bool> functions_ready = false;

std::unexpected<Error> load_failure() {
  const char* const reason = ::dlerror();
  return fail(kNoLibrary, fmt::format("librdkafka 2.0 or later cannot be loaded: {}", reason ? reason : kLibraryFile));
}

Result<KafkaFunctions> functions_of(void* library) {
  KafkaFunctions found;
#define PH_KAFKA_FIND(name)                                                     \
  found.name = reinterpret_cast<decltype(found.name)>(::dlsym(library, #name)); \
  if (!found.name) return load_failure();
  PH_KAFKA_FUNCTIONS(PH_KAFKA_FIND)
#undef PH_KAFKA_FIND
  return found;
}

}  // namespace

Result<> load_kafka_library() {
  static std::mutex loading;
  const std::lock_guard lock(loading);
  if (kafka_library_loaded()) return {};
  // With lazy binding, a symbol that one of the libraries lacks would end the process at its first call.
  void* const library = ::dlopen(kLibraryFile, RTLD_NOW | RTLD_LOCAL);
  if (!library) return load_failure();
  const Result<KafkaFunctions> found = functions_of(library);
  if (!found) {
    ::dlclose(library);  // otherwise the next attempt would get this version again, even after an upgrade
    return std::unexpected(found.error());
  }
  loaded_functions = *found;
  functions_ready.store(true, std::memory_order_release);
  return {};
}

bool kafka_library_loaded() {
  return functions_ready.load(std::memory_order_acquire);
}

const KafkaFunctions& kafka() {
  PH_ASSERT(kafka_library_loaded(), "librdkafka is loaded before its first call");
  return loaded_functions;
}

uint32_t kafka_library_version() {
  return static_cast<uint32_t>(kafka().rd_kafka_version());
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

// These versions double the backoff of 100 ms in 32 bits. The 26th retry overflows them, and does not wait.
int32_t kafka_library_retries_max(uint32_t version) {
  constexpr uint32_t kDoublesSince = 0x02030000;
  constexpr uint32_t kRepairedSince = 0x02110000;
  return version >= kDoublesSince && version < kRepairedSince ? 25 : INT32_MAX;
}

}  // namespace ph::io
