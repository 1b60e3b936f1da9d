#include "core/envelope/payload.h"

#include <algorithm>
#include <utility>

#include "base/base64.h"
#include "codec/json/scan.h"

namespace ph::envelope {
namespace {

// The payload is the last member. No earlier text can contain these marks, because its quotes are escaped.
constexpr ByteView kEnvelopeBegin = R"({"time":")";
constexpr ByteView kIdMark = R"(,"id":")";
constexpr ByteView kPayloadMark = R"(","payload":)";
constexpr ByteView kBase64Mark = R"(","payload_base64":)";

}  // namespace

/// The line is not parsed as a whole, because an embedded document would lose its spelling: spaces, and long numbers.
std::optional<std::string> payload_of(ByteView line) {
  if (!line.starts_with(kEnvelopeBegin) || !line.ends_with('}')) return std::nullopt;
  line.remove_suffix(1);
  const size_t text = line.find(kPayloadMark), base64 = line.find(kBase64Mark), mark = std::min(text, base64);
  if (mark == ByteView::npos || line.find(kIdMark) > mark) return std::nullopt;
  const ByteView value = line.substr(mark + (mark == text ? kPayloadMark : kBase64Mark).size());
  if (!value.starts_with('"')) return std::string(value);
  if (scan_json(value) != JsonCheck::valid) return std::nullopt;
  std::string content;
  append_unescaped(content, between_quotes(value));
  return mark == text ? std::optional(std::move(content)) : security::base64_decode(content);
}

}  // namespace ph::envelope
