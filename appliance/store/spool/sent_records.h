// Reads records of a log again that a target has sent, beside its cursor: to compare them with those of a receiver, or
// because a receiver has lost them. For LogSource, on the event plane's loop.
#pragma once

#include <cstdint>
#include <optional>

#include "port/event_source.h"
#include "store/spool/segment_log.h"

namespace ph::spool {

/// Returns port::Batch::fingerprint for a batch that ends with this block; never 0.
uint32_t fingerprint_of(ByteView block, uint64_t events_before);
/// See port::EventSource::compare().
port::Content compare_record(SegmentLog& log, uint64_t end, uint32_t fingerprint);
/// Returns the number of events before the record at a position; after a read error, that of all events.
uint64_t events_before(SegmentLog& log, uint64_t position);
/// Returns nullopt after a read error.
std::optional<port::Batch> read_records(SegmentLog& log, StreamId stream, uint64_t from, uint64_t until,
                                        size_t bytes_max);

}  // namespace ph::spool
