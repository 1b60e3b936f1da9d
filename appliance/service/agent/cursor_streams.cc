#include "service/agent/cursor_streams.h"

#include <algorithm>
#include <utility>

namespace ph::agent {
namespace {

constexpr size_t kPastStreamsMax = 1024;  // of a cursor; each power cut during an outage can add one

/// Returns the end of the positions that can have been returned. If a receiver has a higher one, the disk of this node
/// was restored from an older copy. For a file that was not found yet, only an old size is known.
uint64_t assigned(const Cursor& c) {
  if (c.end) return c.lost ? std::max(*c.end, c.reservation.durable) : *c.end;
  if (!c.generation->seen.verified) return std::max(c.reservation.durable, c.read);
  return std::max(c.reservation.durable == 0 ? c.generation->size : std::min(c.generation->size, c.reservation.durable),
                  c.read);
}

}  // namespace

void CursorStreams::add(Cursor& c) {
  streams_[c.stream] = &c;
  for (const Past& p : c.streams.past) streams_[p.record.stream] = &c;
}

void CursorStreams::remove(const Cursor& c) {
  streams_.erase(c.stream);
  for (const Past& p : c.streams.past) streams_.erase(p.record.stream);
}

Cursor* CursorStreams::find(StreamId stream) const {
  Cursor* c = find_any(stream);
  return c && c->stream == stream ? c : nullptr;
}

Cursor* CursorStreams::find_any(StreamId stream) const {
  auto it = streams_.find(stream);
  return it == streams_.end() ? nullptr : it->second;
}

std::vector<port::OpenStream> CursorStreams::open() const {
  std::vector<const Cursor*> cursors;
  each([&](const Cursor& c) { cursors.push_back(&c); });
  std::ranges::sort(cursors, {}, [](const Cursor* c) { return std::pair(c->generation->order, c->stream); });
  std::vector<port::OpenStream> out;
  for (const Cursor* const cursor : cursors) {
    const Cursor& c = *cursor;
    for (const Past& p : c.streams.past)
      out.push_back({p.record.stream, p.record.until, p.far, UINT64_MAX, p.record.receivers});
    // No receiver has a stream that was never sent, unless the disk is an old copy.
    if (c.receivers.empty() && c.settled == 0 && c.sent_before == 0 && c.generation->record.stored)
      out.push_back({c.stream, 0, 0, 0, {}});
    else if (!c.receivers.empty() || (wants_far_ && c.far < c.settled))
      out.push_back({c.stream, c.settled, std::max(c.far, c.streams.far_own), assigned(c), c.receivers});
  }
  return out;
}

void CursorStreams::renew(Cursor& c, Random& random) {
  give_up(c);
  do c.stream = random.stream_id();
  while (streams_.contains(c.stream));
  streams_[c.stream] = &c;
}

/// The present stream becomes a past one, if far acknowledgements of it are still to come.
void CursorStreams::give_up(Cursor& c) {
  uint64_t begun = 0;
  std::vector<Past> kept;
  for (Past& p : c.streams.past) {
    p.record.until = std::min(p.record.until, c.settled);  // the file may have become shorter
    if (p.record.until <= begun) {
      streams_.erase(p.record.stream);
      continue;
    }
    begun = p.record.until;
    kept.push_back(std::move(p));
  }
  c.streams.past = std::move(kept);
  if (std::vector<Past>& past = c.streams.past; past.size() >= kPastStreamsMax) {
    // No receiver owes the positions of the last stream under the id of the one before, so they are sent again.
    streams_.erase(past.back().record.stream);
    past.pop_back();
    past.back().record.until = begun;
  }
  if (wants_far_ && !c.receivers.empty() && c.settled > std::max(c.far, begun))
    c.streams.past.push_back({{c.stream, c.settled, c.receivers}, std::max(c.streams.far_own, begun)});
  else
    streams_.erase(c.stream);
  c.streams.far_own = c.settled;
}

std::vector<StreamId> CursorStreams::far_advanced(Cursor& c, StreamId stream, uint64_t far) {
  if (c.stream == stream) c.streams.far_own = std::max(c.streams.far_own, std::min(far, c.read));
  for (Past& p : c.streams.past)
    if (p.record.stream == stream) p.far = std::max(p.far, std::min(far, p.record.until));
  // Past streams first: the present one begins where the last of them ended.
  std::vector<StreamId> ended;
  while (!c.streams.past.empty() && c.streams.past.front().far >= c.streams.past.front().record.until) {
    ended.push_back(c.streams.past.front().record.stream);
    c.far = std::max(c.far, c.streams.past.front().record.until);
    c.streams.past.erase(c.streams.past.begin());
    streams_.erase(ended.back());
  }
  c.far = std::max(c.far, c.streams.past.empty() ? c.streams.far_own : c.streams.past.front().far);
  return ended;
}

}  // namespace ph::agent
