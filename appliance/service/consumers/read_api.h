// Sends the stored events of a category (docs/consumers.md).
//
//   GET /api/v5/events/{category}
//
// The format `lines` has only the events; header fields have the notes and losses of its first batch. In the format
// `batches`, each line that is no event is one of these:
//   {"position": text, "events": n, "bytes": n}   `bytes` of events follow. For optional fields see add_losses()
//   {"note": text}                                for a person
//   {"error": text, "code": text}                 the response ends here
//   an empty line                                 no event came for kSilenceMax
// With `context`, each event is a line of chunk::EventForm::json, and the line before a batch has "context": true.
#pragma once

#include "service/consumers/streams.h"

namespace ph::consumers {

inline constexpr size_t kBatchBytesDefault = 256UL * 1024;
inline constexpr size_t kBatchBytesMax = 1024UL * 1024;
inline constexpr Duration kSilenceMax = 10s;
inline constexpr Duration kLeaseTimeMin = 1s, kLeaseTimeMax = 24h;

/// `context` and `streams` must outlive the router's requests.
void add_read_route(http::Router& router, const Context& context, Streams& streams);

}  // namespace ph::consumers
