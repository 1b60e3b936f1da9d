#include "service/consumers/envelope_payloads.h"

#include <algorithm>
#include <optional>

#include "core/envelope/payload.h"
#include "store/chunk/message_line.h"

namespace ph::consumers {

std::string envelope_payloads(ByteView lines) {
  std::string out;
  out.reserve(lines.size());
  while (!lines.empty()) {
    const ByteView line = lines.substr(0, lines.find('\n'));
    lines.remove_prefix(std::min(line.size() + 1, lines.size()));
    const std::optional<std::string> payload = envelope::payload_of(line);
    const ByteView text = payload ? ByteView(*payload) : line;
    (text.contains('\n') ? out.append(chunk::with_escapes(text)) : out.append(text)).push_back('\n');
  }
  return out;
}

}  // namespace ph::consumers
