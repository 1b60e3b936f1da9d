// Reads records of a log again that a target has sent, beside its cursor: to compare them with those of a receiver, or
// because a receiver has lost them. For LogSource, on the event plane's loop.
#pragma once

#include <cstdint>
#include <optional>

#include "port/event_source.h"
#include "store/spool/segment_log.h"

namespace ph::spool {

/// Continues the *chain*, a checksum of all records that a cursor has handed out.
///
/// A relay returns to a snapshot, and its senders repeat their events in another order. One of them gets its former
/// position, and that is the receiver's checkpoint. By that record alone, the relay would take the receiver's earlier
/// events for those that it has at these positions now, and never send them.
uint32_t chain_after(uint32_t chain, const Record& record);
/// Returns port::Batch::fingerprint for a batch that ends with this block; never 0. `chain` includes the block, or is
/// 0.
uint32_t fingerprint_of(ByteView block, uint64_t events_before, uint32_t chain);

struct ChainAt {
  uint64_t position = 0;
  uint32_t chain = 0;
};
/// See port::EventSource::compare(). Without `from`, it compares only the last record.
port::Content compare_record(SegmentLog& log, uint64_t end, uint32_t fingerprint, std::optional<ChainAt> from);
/// Returns the number of events before the record at a position; after a read error, that of all events.
uint64_t events_before(SegmentLog& log, uint64_t position);
/// Returns nullopt after a read error.
std::optional<port::Batch> read_records(SegmentLog& log, StreamId stream, uint64_t from, uint64_t until,
                                        size_t bytes_max);

}  // namespace ph::spool
