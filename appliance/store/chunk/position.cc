#include "store/chunk/position.h"

#include <fmt/core.h>

#include <charconv>

#include "base/bytes.h"

namespace ph::chunk {
namespace {

std::string position_text(const Position& p, uint32_t tag) {
  return fmt::format("{:04}-{:02}-{:02}_{:06}-{:010x}-{:010x}-{:08x}", p.chunk.date / 10000, p.chunk.date / 100 % 100,
                     p.chunk.date % 100, p.chunk.counter, p.offset, p.inflated, tag);
}

/// Removes a number and the separator behind it. Returns 0 if there is no number.
template <class Number>
Number take_field(std::string_view& text, int base) {
  Number out = 0;
  const char* const end = std::from_chars(text.data(), text.data() + text.size(), out, base).ptr;
  text.remove_prefix(std::min(text.size(), static_cast<size_t>(end - text.data()) + 1));
  return out;
}

}  // namespace

PositionText::PositionText(const NodeId& node, std::string_view category)
    : tag_(crc32c(category, crc32c(node.bytes()))) {}

std::string PositionText::write(const Position& position, uint32_t mark) const {
  return position_text(position, tag_ ^ mark);
}

uint32_t PositionText::mark_of(std::string_view text) const {
  text.remove_prefix(text.rfind('-') + 1);
  return take_field<uint32_t>(text, 16) ^ tag_;
}

Result<Position> PositionText::read(std::string_view text) const {
  std::string_view rest = text;
  Position out;
  for (int part = 0; part < 3; ++part) out.chunk.date = out.chunk.date * 100 + take_field<uint16_t>(rest, 10);
  out.chunk.counter = take_field<uint32_t>(rest, 10);
  out.offset = take_field<uint64_t>(rest, 16);
  out.inflated = take_field<uint64_t>(rest, 16);
  const auto tag = take_field<uint32_t>(rest, 16);
  if (position_text(out, tag) != text) return fail(errors::bad_position, "this text is no position of a batch");
  if ((tag ^ tag_) > kMarkMax) return fail(errors::bad_position, "the position belongs to another node or category");
  return out;
}

}  // namespace ph::chunk
