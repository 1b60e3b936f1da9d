// The bytes of a source file in each encoding and format: their blocks are valid, cover the positions without a hole,
// and have no byte that a mask matches. The first byte selects the settings.
#include <cstdint>
#include <cstdlib>

#include "core/agent/conversion_records.h"
#include "core/agent/event_packer.h"
#include "core/agent/multiline.h"
#include "core/link/packed.h"

namespace {

void need(bool holds) {
  if (!holds) std::abort();
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  if (size == 0) return 0;
  static const auto filter = ph::filter::Filter::make({{.drop = "debug"}, {.mask = "7+"}}).value();
  static const auto multiline = ph::agent::Multiline::make({.start = "\\S"}).value();
  const ph::ByteView all(reinterpret_cast<const char*>(data) + 1, size - 1);
  if (const auto rules = ph::agent::decode_rules(all)) need(ph::agent::decode_rules(encode(*rules)).value() == *rules);
  if (const auto record = ph::agent::decode_reading(all))
    need(ph::agent::decode_reading(encode(*record)).value() == *record);
  for (size_t at = 0; at < all.size();) {
    const ph::agent::SourceBytes source{.bytes = all.substr(at),
                                        .position = at,
                                        .encoding = static_cast<ph::agent::Encoding>(data[0] & 3),
                                        .format = static_cast<ph::agent::LogFormat>((data[0] >> 2 & 3) % 3),
                                        .line_max = 200,
                                        .before = all.substr(0, at),
                                        .ends = true};
    const bool joins = (data[0] & 16) != 0;
    ph::agent::DecodedLines lines = ph::agent::decode_lines(source);
    if (joins) multiline->join(lines, source, true);
    ph::event::Block head;
    head.id.first = at;
    ph::agent::PackedEvents out = ph::agent::pack_events(
        lines, head, {.filter = filter.get(), .multiline = joins, .bytes_max = 100, .time_key = "t"});
    if (out.source_bytes == 0) {
      need(lines.oversize);
      break;
    }
    uint64_t events = 0;
    need(ph::link::for_each_block(ph::Slice(std::move(out.packed)), at, at + out.source_bytes,
                                  [&](uint64_t first, uint64_t last, const ph::Slice& encoded) {
                                    const auto block = ph::event::decode(encoded);
                                    need(block && block->id.first == first && block->id.last == last &&
                                         !block->payload.view().contains('7'));
                                    events += block->events;
                                  }));
    need(events == out.events);
    at += out.source_bytes;
  }
  return 0;
}
