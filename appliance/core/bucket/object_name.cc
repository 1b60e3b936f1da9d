#include "core/bucket/object_name.h"

#include <fmt/format.h>

#include "base/ascii.h"
#include "base/hash.h"
#include "base/json_text.h"
#include "base/number_text.h"
#include "base/utf8.h"
#include "codec/event/event_time.h"

namespace ph::bucket {

std::string ObjectName::text() const {
  return fmt::format("{}writer={}/{:010}.ndjson{}", day_folder(day), writer, sequence, suffix);
}

std::optional<ObjectName> parse_object_name(ByteView text) {
  constexpr size_t kWriterAt = ByteView("date=2026-12-31/writer=").size();
  const auto day = parse_day_folder(text);
  const size_t slash = text.find('/', kWriterAt);
  if (!day || slash == ByteView::npos) return std::nullopt;
  ObjectName out{*day, std::string(text.substr(kWriterAt, slash - kWriterAt)),
                 number_at_start<uint32_t>(text.substr(slash + 1))};
  for (const ByteView suffix : {".zst", ".gz"})
    if (text.ends_with(suffix)) out.suffix = suffix;
  if (out.sequence == 0 || !is_word(out.writer, "-._") || out.text() != text) return std::nullopt;
  return out;
}

std::string category_folder(ByteView category) {
  constexpr size_t kFolderMax = 255;  // servers that keep objects in a file system refuse more
  std::string out = "category=";
  // Listings are XML, which has neither U+FFFE nor U+FFFF.
  const bool text = is_utf8(category) && !category.contains("\xEF\xBF");
  for (const char c : category) {
    const auto byte = static_cast<unsigned char>(c);
    out += is_alnum_or(c, "-._") || (text && byte >= 0x80) ? std::string(1, c) : fmt::format("%{:02X}", byte);
  }
  if (out.size() <= kFolderMax) return out + "/";
  return fmt::format("{}~{:016x}{:08x}/", out.substr(0, out.rfind('%', 220)), fnv1a(category), crc32c(category));
}

std::string day_folder(Day day) {
  return "date=" + to_rfc3339(day).substr(0, 10) + "/";
}

std::optional<Day> parse_day_folder(ByteView text) {
  if (!text.starts_with("date=")) return std::nullopt;
  const auto ns = event::parse_time(std::string(text.substr(5, 10)) + "T12:00:00Z");
  const Day day = day_of(from_unix_ms(ns.value_or(0) / 1'000'000));
  return text.starts_with(day_folder(day)) ? std::optional(day) : std::nullopt;
}

std::string writer_name(ByteView node, WallTime now, ByteView random) {
  std::string name(node.substr(0, 64));
  std::ranges::replace_if(name, [](char c) { return !is_alnum_or(c, "-._"); }, '_');
  return fmt::format("{}-{:07x}{}", name, (now - day_of(now)).count(), to_hex(random));
}

}  // namespace ph::bucket
