#include "store/chunk/envelope_parts.h"

#include <string>

namespace ph::chunk {
namespace {

constexpr size_t kPartPayloadBytes = 256UL * 1024;
constexpr uint64_t kPartEvents = 4096;
// A part that is not kept is made twice. Small groups and lines of usual lengths are spared that.
constexpr uint64_t kKeptGroupBytes = 8UL << 20;
constexpr size_t kKeptGrowth = 4;

/// Returns the end of the part that begins at `begin`.
size_t end_of_part(const event::Block& block, size_t begin) {
  const ByteView payload = block.payload.view();
  if (block.atomic() || (block.events <= kPartEvents && payload.size() <= kPartPayloadBytes)) return payload.size();
  size_t end = begin;
  for (uint64_t events = 0; events < kPartEvents && end - begin < kPartPayloadBytes && end < payload.size(); ++events)
    end = payload.find('\n', end) + 1;
  return end;
}

std::string envelopes_of(const event::Block& block, const envelope::Here& here, ByteView site) {
  return envelope::Envelope(block, here, block.accepted_at, site).lines();
}

}  // namespace

void append_envelopes(const event::Block& block, const envelope::Here& here, ByteView site, uint64_t group_bytes,
                      std::vector<LinePart>& to, const std::function<void(const event::Block& part)>& appended) {
  const auto append = [&](const event::Block& part) {
    std::string lines = envelopes_of(part, here, site);
    group_bytes += lines.size();
    if (group_bytes <= kKeptGroupBytes || lines.size() <= kKeptGrowth * (part.payload.size() + sizeof(part)))
      to.emplace_back(Slice(std::move(lines)));
    else
      to.emplace_back(lines.size(), [part, here, from = std::string(site)] { return envelopes_of(part, here, from); });
    appended(part);
  };
  if (end_of_part(block, 0) == block.payload.size()) return append(block);
  for (size_t begin = 0, end = 0; begin < block.payload.size(); begin = end) {
    end = end_of_part(block, begin);
    append(event::cut_payload(block, begin, end));
  }
}

}  // namespace ph::chunk
