// Any bytes as a block of records, as a line table, and as the body of a frame of a tail copy: they are refused, or
// survive a round trip.

#include "base/coding.h"
#include "base/result.h"
#include "codec/event/line_table.h"
#include "codec/event/record.h"
#include "core/agent/copy_frame.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const ph::ByteView bytes(reinterpret_cast<const char*>(data), size);
  if (const auto block = ph::event::decode_records(bytes)) {
    const std::string frame = ph::agent::encode(ph::agent::CopyFrame{.block = *block});
    const auto again = ph::agent::decode_copy_frame(frame);
    PH_ASSERT(again && again->block == *block, "records survive a round trip");
    PH_ASSERT(block->last() > block->first, "positions advance");
  }
  if (const auto table = ph::event::LineTable::decode(bytes, "a\n\nbc\n")) {
    const ph::event::Block block{.id = {.last = table->position(3)},
                                 .events = 3,
                                 .payload = ph::Slice(std::string("a\n\nbc\n")),
                                 .table = std::make_shared<ph::event::LineTable>(*table)};
    for (const ph::event::Block& run : cut_into_runs(block))
      PH_ASSERT(ph::event::decode(ph::Slice(encode(run))).value().id == run.id, "events keep their ids");
  }
  std::string framed;
  ph::put_fixed<uint32_t>(framed, static_cast<uint32_t>(size + 8));
  ph::put_fixed<uint32_t>(framed, ph::crc32c(bytes));
  if (const auto frame = ph::agent::decode_copy_frame(framed.append(bytes)))
    PH_ASSERT(frame->window.length <= ph::agent::kWindowMax, "a fingerprint fits the buffer of its reader");
  return 0;
}
