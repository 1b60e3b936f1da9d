#include "core/intake/msgpack_token.h"

#include <array>
#include <bit>
#include <cmath>

namespace ph::intake {
namespace {

using Kind = MsgpackToken::Kind;

/// The meaning of a first byte. The value, length or count is in the next `width` bytes, or else it is `number`.
struct MsgpackFormat {
  Kind kind = Kind::invalid;
  size_t width = 0;
  uint64_t number = 0;
};
// clang-format off
constexpr std::array<MsgpackFormat, 32> kFormatsFromC0 = {{
    {Kind::nil}, {Kind::invalid}, {Kind::flag, 0, 0}, {Kind::flag, 0, 1},
    {Kind::binary, 1}, {Kind::binary, 2}, {Kind::binary, 4},
    {Kind::extension, 1}, {Kind::extension, 2}, {Kind::extension, 4},
    {Kind::real32, 4}, {Kind::real64, 8},
    {Kind::natural, 1}, {Kind::natural, 2}, {Kind::natural, 4}, {Kind::natural, 8},
    {Kind::integer, 1}, {Kind::integer, 2}, {Kind::integer, 4}, {Kind::integer, 8},
    {Kind::extension, 0, 1}, {Kind::extension, 0, 2}, {Kind::extension, 0, 4}, {Kind::extension, 0, 8}, {Kind::extension, 0, 16},
    {Kind::text, 1}, {Kind::text, 2}, {Kind::text, 4},
    {Kind::array, 2}, {Kind::array, 4}, {Kind::map, 2}, {Kind::map, 4}}};
// clang-format on

MsgpackFormat msgpack_format(uint64_t first) {
  if (first < 0x80) return {Kind::natural, 0, first};
  if (first < 0x90) return {Kind::map, 0, first - 0x80};
  if (first < 0xA0) return {Kind::array, 0, first - 0x90};
  if (first < 0xC0) return {Kind::text, 0, first - 0xA0};
  return first < 0xE0 ? kFormatsFromC0[first - 0xC0] : MsgpackFormat{Kind::integer, 0, first - 0x100};
}

uint64_t big_endian(ByteView bytes, bool is_signed = false) {
  uint64_t out = is_signed && (bytes.front() & 0x80) != 0 ? UINT64_MAX : 0;
  for (const char byte : bytes) out = out << 8 | static_cast<uint8_t>(byte);
  return out;
}

std::optional<MsgpackTime> checked_time(uint64_t seconds, uint64_t nanoseconds) {
  if (seconds >= INT64_MAX / 1'000'000'000 || nanoseconds >= 1'000'000'000) return std::nullopt;
  return MsgpackTime{seconds, nanoseconds};
}

}  // namespace

MsgpackToken take_msgpack_token(ByteView& from) {
  if (from.empty()) return {};
  const MsgpackFormat format = msgpack_format(static_cast<uint8_t>(from.front()));
  size_t size = 1 + format.width + (format.kind == Kind::extension ? 1 : 0);
  if (format.kind == Kind::invalid || from.size() < size) return {};
  MsgpackToken out{format.kind, format.number};
  if (format.width > 0) out.number = big_endian(from.substr(1, format.width), out.kind == Kind::integer);
  if (out.kind == Kind::text || out.kind == Kind::binary || out.kind == Kind::extension) {
    out.bytes = from.substr(size, out.number);
    if (out.bytes.size() < out.number) return {};
    if (out.kind == Kind::extension) out.number = big_endian(from.substr(size - 1, 1), true);
    size += out.bytes.size();
  }
  from.remove_prefix(size);
  return out;
}

std::optional<MsgpackTime> msgpack_time(const MsgpackToken& token) {
  if (token.kind == Kind::natural) return checked_time(token.number, 0);
  if (const auto seconds = std::bit_cast<double>(token.number);
      token.kind == Kind::real64 && seconds >= 0 && seconds < 1e10) {
    const auto microseconds = static_cast<uint64_t>(std::llround(seconds * 1e6));  // a double has no finer digits
    return checked_time(microseconds / 1'000'000, microseconds % 1'000'000 * 1000);
  }
  if (token.kind != Kind::extension) return std::nullopt;
  const ByteView bytes = token.bytes;
  if (token.number == 0 && bytes.size() == 8)
    return checked_time(big_endian(bytes.substr(0, 4)), big_endian(bytes.substr(4)));
  if (static_cast<int64_t>(token.number) != -1) return std::nullopt;
  if (bytes.size() == 12) return checked_time(big_endian(bytes.substr(4)), big_endian(bytes.substr(0, 4)));
  if (bytes.size() != 4 && bytes.size() != 8) return std::nullopt;
  constexpr int kSecondBits = 34;
  return checked_time(big_endian(bytes) % (uint64_t{1} << kSecondBits), big_endian(bytes) >> kSecondBits);
}

}  // namespace ph::intake
