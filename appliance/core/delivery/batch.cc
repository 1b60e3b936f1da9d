#include "core/delivery/batch.h"

#include <algorithm>
#include <utility>

#include "base/coding.h"

namespace ph::post {
namespace {

constexpr uint8_t kBatchVersion = 1;

}  // namespace

std::optional<std::pair<Entry, Entry>> cut(const Entry& entry, uint64_t at) {
  const event::Block& block = entry.block;
  Entry before = entry, after = entry;
  before.last = after.first = at;
  if (block.gap) return std::pair(std::move(before), std::move(after));
  const uint64_t middle = block.id.first + (at - entry.first);
  if (block.atomic() || block.id.last - block.id.first != entry.last - entry.first || !event::offset_at(block, middle))
    return std::nullopt;
  before.block = event::cut(block, block.id.first, middle);
  after.block = event::cut(block, middle, block.id.last);
  for (Entry* half : {&before, &after}) {
    half->encoded = Slice(event::encode(half->block));
    half->text = half->block.payload;
  }
  return std::pair(std::move(before), std::move(after));
}

bool Batch::complete() const {
  return std::ranges::all_of(parts, [](const auto& part) { return part.second.filled == part.second.last; });
}

std::string encode(const Batch& batch) {
  std::string out(1, static_cast<char>(kBatchVersion));
  put_sized(out, batch.id);
  put_varint(out, static_cast<uint64_t>(to_unix_ms(batch.at)));
  put_varint(out, batch.parts.size());
  std::vector<std::pair<StreamId, Part>> parts(batch.parts.begin(), batch.parts.end());
  std::ranges::stable_sort(parts, {}, [](const auto& part) { return part.second.rank; });
  for (const auto& [stream, part] : parts) {
    put_fixed<uint64_t>(out, stream.value);
    put_varint(out, part.first);
    put_varint(out, part.last - part.first);
  }
  return out;
}

std::optional<Batch> decode_batch(ByteView bytes) {
  Reader in(bytes);
  if (in.fixed<uint8_t>() != kBatchVersion) return std::nullopt;
  Batch out;
  out.restored = true;
  out.id = in.sized();
  out.at = from_unix_ms(static_cast<int64_t>(in.varint()));
  for (uint64_t parts = in.varint(); parts > 0 && in.ok(); --parts) {
    const StreamId stream{in.fixed<uint64_t>()};
    Part& part = out.parts[stream];
    part.rank = out.parts.size();
    part.first = part.filled = in.varint();
    part.last = part.first + in.varint();
    if (part.last <= part.first) return std::nullopt;
  }
  if (!in.ok() || !in.at_end() || out.id.empty() || out.parts.empty()) return std::nullopt;
  return out;
}

}  // namespace ph::post
