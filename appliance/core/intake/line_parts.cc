#include "core/intake/line_parts.h"

#include <fmt/core.h>

#include <algorithm>
#include <utility>

#include "base/json_text.h"

namespace ph::intake {
namespace {

/// Removes a part from the front of `rest`.
Lines take_part(Lines& rest) {
  const size_t end = rest.table ? ByteView::npos : rest.text.view().find('\n', kPartBytes);
  if (end == ByteView::npos || end + 1 == rest.text.size()) return std::exchange(rest, {});
  Lines part{rest.category, rest.text.sub(0, end + 1)};
  part.count = count_newlines(part.text.view());
  rest.text = rest.text.sub(end + 1);
  rest.count -= part.count;
  return part;
}

}  // namespace

std::unexpected<Error> too_many_line_bytes(size_t bytes_max) {
  return fail(errors::too_large,
              fmt::format("the lines of the records exceed {} bytes; raise input.request_max", bytes_max));
}

Result<> filter_in_parts(std::vector<Lines>& all, size_t bytes_max, const std::function<void(Lines&)>& filter) {
  std::vector<Lines> parts;
  size_t bytes = 0;
  for (Lines& rest : all) {
    while (rest.received() > 0) {
      filter(parts.emplace_back(take_part(rest)));
      bytes += parts.back().text.size();
      if (bytes > bytes_max) return too_many_line_bytes(bytes_max);
    }
  }
  all = std::move(parts);
  return {};
}

bool append_json_string_within(std::string& out, ByteView text, size_t size_max) {
  constexpr size_t kPieceBytes = 64UL * 1024, kContinuationsMax = 3;
  if (out.size() + text.size() > size_max) return false;
  if (text.size() <= kPieceBytes) {
    append_json_string(out, text);
    return out.size() <= size_max;
  }
  out.push_back('"');
  for (std::string piece; !text.empty() && out.size() <= size_max; piece.clear()) {
    size_t size = std::min(text.size(), kPieceBytes);
    while (size < std::min(text.size(), kPieceBytes + kContinuationsMax) && (text[size] & 0xC0) == 0x80) ++size;
    append_json_string(piece, text.substr(0, size));
    out.append(piece, 1, piece.size() - 2);
    text.remove_prefix(size);
  }
  out.push_back('"');
  return out.size() <= size_max;
}

}  // namespace ph::intake
