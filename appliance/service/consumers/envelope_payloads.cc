#include "service/consumers/envelope_payloads.h"

#include <algorithm>
#include <boost/json.hpp>
#include <optional>
#include <utility>

#include "base/base64.h"
#include "store/chunk/message_line.h"

namespace ph::consumers {
namespace {

// The payload is the last member. No earlier text can contain these marks, because its quotes are escaped.
constexpr ByteView kEnvelopeBegin = R"({"time":")";
constexpr ByteView kIdMark = R"(,"id":")";
constexpr ByteView kPayloadMark = R"(","payload":)";
constexpr ByteView kBase64Mark = R"(","payload_base64":)";

}  // namespace

/// The line is not parsed as a whole, because an embedded document would lose its spelling: spaces, and long numbers.
std::optional<std::string> envelope_payload(ByteView line) {
  if (!line.starts_with(kEnvelopeBegin) || !line.ends_with('}')) return std::nullopt;
  line.remove_suffix(1);
  const size_t text = line.find(kPayloadMark), base64 = line.find(kBase64Mark), mark = std::min(text, base64);
  if (mark == ByteView::npos || line.find(kIdMark) > mark) return std::nullopt;
  const ByteView value = line.substr(mark + (mark == text ? kPayloadMark : kBase64Mark).size());
  if (!value.starts_with('"')) return std::string(value);
  boost::system::error_code error;
  const boost::json::value parsed = boost::json::parse(value, error);
  if (error) return std::nullopt;
  std::string content(parsed.get_string());
  return mark == text ? std::optional(std::move(content)) : security::base64_decode(content);
}

std::string envelope_payloads(ByteView lines) {
  std::string out;
  out.reserve(lines.size());
  while (!lines.empty()) {
    const ByteView line = lines.substr(0, lines.find('\n'));
    lines.remove_prefix(std::min(line.size() + 1, lines.size()));
    const std::optional<std::string> payload = envelope_payload(line);
    const ByteView text = payload ? ByteView(*payload) : line;
    (text.contains('\n') ? out.append(chunk::with_escapes(text)) : out.append(text)).push_back('\n');
  }
  return out;
}

}  // namespace ph::consumers
