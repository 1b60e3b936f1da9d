#include "codec/link/delta.h"

#include <zlib.h>

#include <algorithm>
#include <optional>
#include <utility>

#include "base/frame_head.h"

namespace ph::link {
namespace {

constexpr uint8_t kDeltaType = 27;
constexpr uint8_t kLong = 0x80;
struct DeltaKind {
  uint8_t type;
  size_t history_bytes = 1024;
  size_t body_max = kDeltaMax;
  int window_bits = -13;  // negative: without the header and checksum of zlib
};
constexpr std::array<DeltaKind, 4> kDeltaKinds{{{5, 2048}, {22}, {25}, {5 | kLong, 24UL * 1024, kLongDeltaMax, -15}}};
constexpr int kMemoryLevel = 5;  // each frame clears a hash table of this order

std::optional<size_t> history_index(uint8_t type) {
  const auto* const found = std::ranges::find(kDeltaKinds, type, &DeltaKind::type);
  return found == kDeltaKinds.end() ? std::nullopt : std::optional<size_t>(found - kDeltaKinds.begin());
}

void extend_history(DeltaHistories& histories, size_t index, ByteView body) {
  const std::string all = histories[index] + std::string(body);
  histories[index] = all.substr(all.size() - std::min(all.size(), kDeltaKinds[index].history_bytes));
}

Bytef* zlib_bytes(const char* bytes) {
  return reinterpret_cast<Bytef*>(const_cast<char*>(bytes));
}

void set_buffers(z_stream& stream, ByteView from, std::string& to, size_t offset) {
  stream.next_in = zlib_bytes(from.data());
  stream.avail_in = static_cast<uInt>(from.size());
  stream.next_out = zlib_bytes(to.data() + offset);
  stream.avail_out = static_cast<uInt>(to.size() - offset);
}

void append_deflated(std::string& out, ByteView body, const DeltaKind& kind, const std::string& history) {
  z_stream stream{};
  int code =
      deflateInit2(&stream, Z_DEFAULT_COMPRESSION, Z_DEFLATED, kind.window_bits, kMemoryLevel, Z_DEFAULT_STRATEGY);
  PH_ASSERT(code == Z_OK, "the parameters are valid");
  deflateSetDictionary(&stream, zlib_bytes(history.data()), static_cast<uInt>(history.size()));
  const size_t offset = out.size();
  out.resize(offset + deflateBound(&stream, body.size()) + 1);
  set_buffers(stream, body, out, offset);
  code = deflate(&stream, Z_FINISH);
  PH_ASSERT(code == Z_STREAM_END, "a buffer above the bound is enough");
  out.resize(out.size() - stream.avail_out);
  deflateEnd(&stream);
}

bool append_inflated(std::string& out, ByteView deflated, const DeltaKind& kind, const std::string& history) {
  z_stream stream{};
  const int code = inflateInit2(&stream, kind.window_bits);
  PH_ASSERT(code == Z_OK, "the parameters are valid");
  inflateSetDictionary(&stream, zlib_bytes(history.data()), static_cast<uInt>(history.size()));
  const size_t offset = out.size();
  out.resize(offset + kind.body_max);
  set_buffers(stream, deflated, out, offset);
  const bool whole = inflate(&stream, Z_FINISH) == Z_STREAM_END && stream.avail_in == 0;
  out.resize(out.size() - stream.avail_out);
  inflateEnd(&stream);
  return whole;
}

}  // namespace

Encoded DeltaWriter::wrap(Encoded frame, bool long_dictionary) {
  const uint8_t type = frame_head::type(frame.head) | (long_dictionary ? kLong : 0);
  const auto index = history_index(type);
  if (!index || frame.size() > frame_head::kSize + kDeltaKinds[*index].body_max) return frame;
  const std::string body = frame.head.substr(frame_head::kSize).append(frame.body.view());
  std::string out(frame_head::kSize, '\0');
  out.push_back(static_cast<char>(type));
  append_deflated(out, body, kDeltaKinds[*index], histories_[*index]);
  extend_history(histories_, *index, body);
  frame_head::write(out.data(), frame_head::version(frame.head), kDeltaType, ByteView(out).substr(frame_head::kSize));
  return {std::move(out), {}};
}

Result<DeltaReader::Next> DeltaReader::peek(ByteView bytes) const {
  Next out;
  PH_ASSIGN(out.decoded, decode(bytes));
  out.taken = out.decoded.consumed;
  if (out.taken == 0 || frame_head::type(bytes) != kDeltaType) return out;
  const ByteView body = bytes.substr(frame_head::kSize, frame_head::length(bytes));
  const auto index = body.empty() ? std::nullopt : history_index(static_cast<uint8_t>(body.front()));
  std::string inner(frame_head::kSize, '\0');
  if (!index || !append_inflated(inner, body.substr(1), kDeltaKinds[*index], histories_[*index]))
    return fail(errors::malformed, "DELTA");
  frame_head::write(inner.data(), frame_head::version(bytes), kDeltaKinds[*index].type & ~kLong,
                    ByteView(inner).substr(frame_head::kSize));
  out.history = *index;
  out.inner = Slice(std::move(inner));
  PH_ASSIGN(out.decoded, decode(out.inner.view()));
  return out;
}

void DeltaReader::pass(const Next& next) {
  if (const ByteView inner = next.inner.view(); !inner.empty())
    extend_history(histories_, next.history, inner.substr(frame_head::kSize));
}

}  // namespace ph::link
