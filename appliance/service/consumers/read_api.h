// Sends the stored events of a category (docs/consumers.md).
//
//   GET /api/v5/events/{category}?consumer=&after=&since=&until=&follow=&format=&batch_bytes=&batches=
//
// The format `lines` has only the events. In the format `batches`, each line that is no event is one of these:
//   {"position": text, "events": n, "bytes": n}   `bytes` of events follow. It may also have "missed_bytes", which
//                                                 retention deleted before the consumer confirmed them, and "damaged",
//                                                 the names of chunks with skipped bytes
//   {"note": text}                                for a person, before the first batch
//   {"error": text}                               the response ends here
//   an empty line                                 no event came for kSilenceMax
#pragma once

#include "service/consumers/streams.h"

namespace ph::consumers {

inline constexpr size_t kBatchBytesDefault = 256UL * 1024;
inline constexpr size_t kBatchBytesMax = 1024UL * 1024;
inline constexpr Duration kSilenceMax = 10s;

/// `context` and `streams` must outlive the router's requests.
void add_read_route(http::Router& router, const Context& context, Streams& streams);

}  // namespace ph::consumers
