// Reads a file out of a request of the type multipart/form-data (RFC 7578). Pure.
#pragma once

#include <optional>

#include "base/bytes.h"

namespace ph::http {

/// Returns the content of the first part that is a file; nullopt if the body is no such form, or has no file.
inline std::optional<ByteView> form_file(ByteView body) {
  const ByteView boundary = body.substr(0, body.find("\r\n"));
  constexpr size_t kBoundaryMax = 72;
  if (!boundary.starts_with("--") || boundary.size() > kBoundaryMax) return std::nullopt;
  const std::string next = "\r\n" + std::string(boundary);
  body.remove_prefix(boundary.size());
  for (size_t end = body.find(next); end != body.npos; end = body.find(next)) {
    const ByteView part = body.substr(0, end);
    const size_t head = part.find("\r\n\r\n");
    if (head != part.npos && part.substr(0, head).contains("filename")) return part.substr(head + 4);
    body.remove_prefix(end + next.size());
  }
  return std::nullopt;
}

}  // namespace ph::http
