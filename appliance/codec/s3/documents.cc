#include "codec/s3/documents.h"

#include <cstdint>
#include <utility>

#include "base/number_text.h"

namespace ph::s3 {
namespace {

/// Returns the content of the next element with this name, and removes the text up to its end.
std::optional<ByteView> take_element(ByteView& rest, ByteView name) {
  const std::string open = "<" + std::string(name) + ">", close = "</" + open.substr(1);
  const size_t begin = rest.find(open), end = rest.find(close, begin);
  if (end == ByteView::npos) return std::nullopt;
  return std::exchange(rest, rest.substr(end + close.size())).substr(0, end).substr(begin + open.size());
}

/// Servers escape only ASCII characters.
std::optional<char> entity_value(ByteView name) {
  constexpr std::pair<ByteView, char> kNamed[] = {
      {"amp", '&'}, {"lt", '<'}, {"gt", '>'}, {"quot", '"'}, {"apos", '\''}};
  for (const auto& [known, value] : kNamed)
    if (name == known) return value;
  if (!name.starts_with('#')) return std::nullopt;
  const bool hex = name.starts_with("#x");
  const auto code = parse_number<uint8_t>(name.substr(hex ? 2 : 1), hex ? 16 : 10);
  return code && *code < 0x80 ? std::optional(static_cast<char>(*code)) : std::nullopt;
}

}  // namespace

std::string element_text(ByteView document, ByteView name) {
  constexpr size_t kEntityMax = 10;
  std::string out;
  for (ByteView text = take_element(document, name).value_or(""); !text.empty();) {
    const size_t end = text[0] == '&' ? text.substr(0, kEntityMax).find(';') : ByteView::npos;
    const auto value = end == ByteView::npos ? std::nullopt : entity_value(text.substr(1, end - 1));
    out += value.value_or(text[0]);
    text.remove_prefix(value ? end + 1 : 1);
  }
  return out;
}

std::optional<Listing> parse_listing(ByteView document) {
  if (!document.contains("</ListBucketResult>")) return std::nullopt;
  Listing out;
  for (ByteView rest = document; const auto one = take_element(rest, "Contents");)
    out.objects.push_back({element_text(*one, "Key"), element_text(*one, "LastModified")});
  for (ByteView rest = document; const auto one = take_element(rest, "CommonPrefixes");)
    out.folders.push_back(element_text(*one, "Prefix"));
  if (element_text(document, "IsTruncated") != "true") return out;
  out.next = element_text(document, "NextContinuationToken");
  return out.next.empty() ? std::nullopt : std::optional(std::move(out));
}

}  // namespace ph::s3
