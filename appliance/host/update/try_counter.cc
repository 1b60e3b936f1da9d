#include "host/update/try_counter.h"

#include <fmt/core.h>

#include "base/number_text.h"
#include "base/saved_text.h"
#include "host/helper/durable_file.h"

namespace ph::update {
namespace {

constexpr const char* kTryCounterFile = "/tries.txt";
constexpr size_t kTryCounterMax = 4096;

std::string counter_value(std::string_view text, std::string_view key) {
  while (!text.empty())
    if (const std::string_view line = take_line(text); line.starts_with(key))
      return std::string(line.substr(key.size()));
  return {};
}

}  // namespace

std::optional<TryCounter> read_try_counter(const std::string& directory) {
  const auto text = host::read_if_present(directory + kTryCounterFile, kTryCounterMax).value_or(std::string());
  if (!text) return std::nullopt;
  const auto tries = parse_number<uint32_t>(counter_value(*text, "tries="));
  if (!tries) return TryCounter{};
  return TryCounter{counter_value(*text, "trial="), *tries, counter_value(*text, "fallback=")};
}

Result<> write_try_counter(const std::string& directory, const TryCounter& counter) {
  const std::string path = directory + kTryCounterFile;
  const std::string text =
      fmt::format("trial={}\ntries={}\nfallback={}\n", counter.trial, counter.tries, counter.fallback);
  return host::replace_file(path, text, host::rights_of(path));  // FAT refuses other rights
}

}  // namespace ph::update
