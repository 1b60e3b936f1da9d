// Request: events of a batch that are posted together. A batch has one request for each destination: a topic,
// table or index. A server that refuses a request refuses perhaps a single event: the request is then divided,
// until the event is found. Pure.
#pragma once

#include <cstdint>
#include <functional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "core/delivery/batch.h"

namespace ph::post {

/// Consecutive events of an entry.
struct Piece {
  const Entry* entry = nullptr;
  size_t offset = 0;  // in the text
  size_t size = 0;
  uint64_t events = 0;
  int64_t time_ns = 0;  // of the first event; each further one is a nanosecond later

  /// Returns the text of a single event.
  ByteView line() const;
  /// Returns the position of the first event in its origin's stream.
  uint64_t position() const { return event::position_at(entry->block, offset); }
};

struct Request {
  std::string id;           // the same events have the same id, also after a restart
  std::string destination;  // of all events; empty: the server has only one
  std::vector<Piece> pieces;
  uint64_t events = 0;
  size_t bytes = 0;  // of the text
};

/// Returns the requests of a complete batch, which must outlive them.
std::vector<Request> requests_of(const Batch& batch,
                                 const std::function<std::string(const event::Block&)>& destination_of = {});
/// Returns one request with the events of all parts.
Request joined(const std::vector<const Request*>& parts);
/// Removes the events of a stream, and returns them with an id of their own.
Request extract(Request& from, StreamId stream);

/// Returns the events at the places [first, last) of a request, with an id of their own unless these are all.
Request slice(const Request& request, uint64_t first, uint64_t last);

/// Returns the categories of the events.
std::set<ByteView> categories_of(const Request& request);
/// Divides a request into the events of `categories` and the others, with ids of their own. Both must exist.
std::pair<Request, Request> partition(const Request& request, const std::set<ByteView>& categories);

/// Divides a request with at least two events into two with ids of their own.
std::pair<Request, Request> halves(const Request& request);

/// Returns a request with some of the events, by their ascending places. It keeps its id.
Request selection(const Request& request, const std::vector<uint64_t>& places);
/// Returns a request with the other events.
Request without(const Request& request, const std::vector<uint64_t>& places);

/// An event or several as a block, for the dead letters of their source.
using RefusedBlock = event::Located;
RefusedBlock refused_block(const Piece& piece);

/// Calls visit(piece) for each event, in order; the piece has one event.
template <class Visit>
void for_each_event(const Piece& piece, Visit&& visit) {
  Piece one = piece;
  one.events = 1;
  if (piece.events == 1) return visit(one);
  const ByteView text = piece.entry->text.view();
  for (size_t at = piece.offset; at < piece.offset + piece.size; ++one.time_ns) {
    const size_t end = text.find('\n', at) + 1;
    one.offset = at;
    one.size = end - at;
    visit(one);
    at = end;
  }
}
template <class Visit>
void for_each_event(const Request& request, Visit&& visit) {
  for (const Piece& piece : request.pieces) for_each_event(piece, visit);
}

}  // namespace ph::post
