// The keys of [receiver] for its files. chunk::FilesSinkOptions extends them.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/ids.h"
#include "base/limits.h"
#include "base/time.h"

namespace ph::settings {

enum class FileMode : uint8_t { chunks, plain };
enum class MessageFormat : uint8_t { raw, json };
enum class Compress : uint8_t { none = 0, gzip = 1, zstd = 2 };  // the numbers are stored on disk
struct Category {
  std::vector<std::string> match;  // masks; empty: all
  FileMode mode = FileMode::chunks;
  Bytes chunk_max{5'000'000};
  Duration chunk_interval = 5s;
  Compress compress = Compress::none;
  MessageFormat format = MessageFormat::raw;
  bool envelope = false;
  std::optional<Duration> retain_age;  // nullopt: the value of the receiver
  std::optional<Bytes> retain_size;
  std::optional<Bytes> quota;
  bool operator==(const Category&) const = default;
};

enum class OnQuota : uint8_t { block, dead_letter };
enum class Timezone : uint8_t { local, utc };
struct Files {
  std::string dir;  // empty: no files are written
  uint32_t categories_max = limits::kCategoriesMax;
  std::optional<Duration> retain_age;
  std::optional<Bytes> retain_size;
  std::optional<Bytes> consumer_lag_max;  // nullopt: unconfirmed chunks stay until the disk is short
  std::optional<Bytes> quota;
  OnQuota on_quota = OnQuota::block;
  Timezone timezone = Timezone::local;
  std::vector<Category> categories;  // the first match applies; without a match: Category{}
  bool operator==(const Files&) const = default;
};

/// Returns the settings that apply to a category.
const Category& options_of(const Files& files, std::string_view category);

inline constexpr std::string_view kConsumerNameRule = "1 to 64 letters, digits, dots, hyphens and underscores";
/// Returns whether a consumer, or its SSH keys, may have this name. The first character is a letter or digit.
bool is_consumer_name(std::string_view name);

}  // namespace ph::settings
