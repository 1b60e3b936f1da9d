#include "store/spool/sent_records.h"

#include <algorithm>
#include <string>
#include <utility>

#include "store/spool/late_delivery.h"
#include "store/spool/reserved_sequences.h"

namespace ph::spool {

uint32_t fingerprint_of(ByteView block, uint64_t events_before) {
  constexpr size_t kHashedMax = 4096;  // includes the id and the time of the events
  return std::max(crc32c(block.substr(0, kHashedMax), static_cast<uint32_t>(events_before)), 1U);
}

port::Content compare_record(SegmentLog& log, uint64_t end, uint32_t fingerprint) {
  if (end > log.durable_end()) return port::Content::different;
  if (end <= log.first_sequence() || log.released(end - 1, end)) return port::Content::unknown;
  const auto cursor = log.read_from(end - 1);
  const auto record = cursor->next();
  if (!record || !*record || (*record)->damaged) return port::Content::unknown;
  // Within a filler, the receiver may have events that a power cut has removed here. No event ever had its last
  // position, though. Another filler that ends there is that of a clone, and covers events that only this node has.
  if (is_filler(**record) && end <= (*record)->sequence) return port::Content::cut_off;
  const bool same = fingerprint_of((*record)->block.view(), (*record)->events_before) == fingerprint;
  // An equal record proves nothing about the earlier ones: a restored relay gets its events again, in another order.
  return same ? port::Content::unknown : port::Content::different;
}

uint64_t events_before(SegmentLog& log, uint64_t position) {
  const auto record = log.read_from(position)->next();
  return record && *record ? (*record)->events_before : log.durable_events();
}

std::optional<port::Batch> read_records(SegmentLog& log, StreamId stream, uint64_t from, uint64_t until,
                                        size_t bytes_max) {
  port::Batch batch{stream, from, from};
  std::string packed;
  for (const auto cursor = log.read_from(from); batch.last < until;) {
    const auto read = cursor->next();
    if (!read || !*read) break;
    const Record& record = **read;
    if (!packed.empty() && packed.size() + record.block.size() > bytes_max) break;
    pack(packed, record.sequence + 1 - batch.last, record.block.view());
    batch.last = record.sequence + 1;
    if (!record.damaged) batch.events += record.events;
  }
  if (packed.empty()) return std::nullopt;
  batch.packed = Slice(std::move(packed));
  return batch;
}

}  // namespace ph::spool
