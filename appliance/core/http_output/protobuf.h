// Appends fields of protobuf, whose numbers are below 16, to one buffer. Pure.
//
// The nested writer of protozero drops empty messages, which are values in OTLP, and moves each message once.
#pragma once

#include <cstdint>
#include <string>

#include "base/coding.h"
#include "base/utf8.h"

namespace ph::post::protobuf {

inline void put_number(std::string& out, uint32_t field, uint64_t value) {
  put_varint(out += static_cast<char>(field << 3), value);
}

template <class Unsigned>
void put_fixed_number(std::string& out, uint32_t field, Unsigned value) {
  put_fixed<Unsigned>(out += static_cast<char>(field << 3 | (sizeof(value) == 8 ? 1 : 5)), value);
}

/// Begins a text or a message of `size` bytes.
inline void put_head(std::string& out, uint32_t field, size_t size) {
  put_varint(out += static_cast<char>(field << 3 | 2), size);
}

inline void put_text(std::string& out, uint32_t field, ByteView text) {
  put_head(out, field, text.size());
  out.append(text);
}

constexpr size_t field_size(size_t content) {
  return 1 + varint_size(content) + content;
}

/// Appends a message, whose fields write() appends. They are not moved if their size is near `expected`.
template <class Write>
void put_message(std::string& out, uint32_t field, const Write& write, size_t expected = 0) {
  const size_t head = out.size();
  put_head(out, field, expected);
  const size_t begin = out.size();
  write();
  std::string exact;
  put_head(exact, field, out.size() - begin);
  out.replace(head, begin - head, exact);
}

/// Appends an AnyValue. A server refuses a whole request with a string that is no UTF-8, so that becomes bytes.
inline void put_any_text(std::string& out, uint32_t field, ByteView text) {
  put_head(out, field, field_size(text.size()));
  put_text(out, is_utf8(text) ? 1 : 7, text);
}

/// Appends a KeyValue, unless the text is empty.
inline void put_attribute(std::string& out, uint32_t field, ByteView key, ByteView text) {
  if (text.empty()) return;
  put_head(out, field, field_size(key.size()) + field_size(field_size(text.size())));
  put_text(out, 1, key);
  put_any_text(out, 2, text);
}

}  // namespace ph::post::protobuf
