// The head of a frame between two nodes, for links and for the cluster.
//
//   u32  length of the body, little-endian
//   u8   version of the frame format
//   u8   type
//   u16  reserved, 0; readers ignore it
//   u32  CRC-32C over version, type, reserved and body
#pragma once

#include "base/coding.h"

namespace ph::frame_head {

inline constexpr size_t kSize = 12;

/// Writes the kSize bytes at `head`, for a body that consists of `body` and `more`.
inline void write(char* head, uint8_t version, uint8_t type, ByteView body, ByteView more = {}) {
  const auto length = static_cast<uint32_t>(body.size() + more.size());
  std::memcpy(head, &length, 4);
  head[4] = static_cast<char>(version);
  head[5] = static_cast<char>(type);
  head[6] = head[7] = 0;
  const uint32_t crc = crc32c(more, crc32c(body, crc32c({head + 4, 4})));
  std::memcpy(head + 8, &crc, 4);
}

/// Return a field. `frame` must reach to the end of this field.
inline size_t length(ByteView frame) {
  return load_fixed<uint32_t>(frame.data());
}
inline uint8_t version(ByteView frame) {
  return static_cast<uint8_t>(frame[4]);
}
inline uint8_t type(ByteView frame) {
  return static_cast<uint8_t>(frame[5]);
}

/// Returns the body of the complete frame at the front of `frame`; nullopt if its CRC is wrong.
inline std::optional<ByteView> checked_body(ByteView frame) {
  const ByteView body = frame.substr(kSize, length(frame));
  if (crc32c(body, crc32c(frame.substr(4, 4))) != load_fixed<uint32_t>(frame.data() + 8)) return std::nullopt;
  return body;
}

}  // namespace ph::frame_head
