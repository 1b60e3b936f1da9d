#include "core/delivery/request.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>

#include "base/coding.h"
#include "base/hash.h"
#include "base/result.h"
#include "codec/event/time_stride.h"

namespace ph::post {
namespace {

constexpr int64_t kMillisecond = 1'000'000;

std::string hash_of(ByteView text) {
  return fmt::format("{:016x}", fnv1a(text));
}

void append(Request& to, const Piece& piece) {
  to.pieces.push_back(piece);
  to.events += piece.events;
  to.bytes += piece.size;
}

/// Names a part of a request after its first and its last event.
std::string id_of_part(const std::string& whole, const Request& part) {
  std::string bounds;
  for (const Piece* piece : {&part.pieces.front(), &part.pieces.back()}) {
    bounds.append(piece->entry->block.id.origin.bytes());
    for (const uint64_t n : {piece->entry->block.id.stream.value, piece->position(), uint64_t{piece->size}})
      put_key(bounds, n);
  }
  return whole.substr(0, 32) + "-" + hash_of(bounds);
}

/// Gives each event a time of its own. Loki drops an event that has the time and the text of another one.
class Times {
 public:
  explicit Times(WallTime batch) : batch_(batch) {}

  /// Returns the time of the first event of an entry.
  int64_t next(const Entry& entry) {
    const event::Block& block = entry.block;
    const bool lines = block.kind == event::BlockKind::lines, keeps_time = batch_ == WallTime{};
    const int64_t ms = to_unix_ms(lines && block.hops.empty() && !keeps_time ? batch_ : block.accepted_at);
    // Batches with the same millisecond begin at different nanoseconds, and so do two files with the same lines.
    if (ms != last_ms_) {
      constexpr uint64_t kStreamOffsets = 400'000;
      const uint64_t shift = event::first_shift(block.id.origin, block.id.stream) % event::kShiftsOfMillisecond;
      const uint64_t offset = lines && keeps_time ? shift % kStreamOffsets + block.id.first % event::kTimeStride
                                                  : entry.first % 1000 * 1000;
      next_ns_ = ms * kMillisecond + static_cast<int64_t>(offset);
    }
    last_ms_ = ms;
    return std::exchange(next_ns_, next_ns_ + static_cast<int64_t>(entry.block.events));
  }

 private:
  const WallTime batch_;
  int64_t last_ms_ = -1;
  int64_t next_ns_ = 0;
};

}  // namespace

ByteView Piece::line() const {
  ByteView text = entry->text.view().substr(offset, size);
  if (entry->block.kind == event::BlockKind::lines) text.remove_suffix(1);
  return text;
}

std::vector<Request> requests_of(const Batch& batch,
                                 const std::function<std::string(const event::Block&)>& destination_of) {
  std::vector<Request> out;
  std::map<std::string, size_t> places;
  Times times(batch.at);
  for (const Entry& entry : batch.entries) {
    const auto [place, fresh] = places.try_emplace(destination_of ? destination_of(entry.block) : "", out.size());
    if (fresh) out.push_back({place->first.empty() ? batch.id : batch.id + "-" + hash_of(place->first), place->first});
    append(out[place->second], {&entry, 0, entry.text.size(), entry.block.events, times.next(entry)});
  }
  return out;
}

Request joined(const std::vector<const Request*>& parts) {
  Request out;
  std::set<ByteView> ids;  // a retry may have the parts in another order
  for (const Request* part : parts) {
    ids.insert(part->id);
    for (const Piece& piece : part->pieces) append(out, piece);
  }
  for (const ByteView id : ids) out.id += id;
  out.id = out.id.substr(0, 32) + "-" + hash_of(out.id);
  return out;
}

Request extract(Request& from, StreamId stream) {
  Request out{from.id.substr(0, 32) + "-" + hash_of(from.id + std::to_string(stream.value)), from.destination};
  const Request all = std::exchange(from, {from.id, from.destination});
  for (const Piece& piece : all.pieces) append(piece.entry->stream == stream ? out : from, piece);
  return out;
}

Request slice(const Request& request, uint64_t first, uint64_t last) {
  if (last - first == request.events) return request;
  Request out;
  out.destination = request.destination;
  uint64_t place = 0;
  for (Piece piece : request.pieces) {
    const uint64_t begin = std::exchange(place, place + piece.events);
    if (place <= first) continue;
    if (begin >= last) break;
    const uint64_t skipped = first - std::min(first, begin), kept = std::min(place, last) - begin - skipped;
    if (kept < piece.events) {
      const ByteView text = piece.entry->text.view();
      for (uint64_t n = skipped; n > 0; --n) piece.offset = text.find('\n', piece.offset) + 1;
      size_t end = piece.offset;
      for (uint64_t n = kept; n > 0; --n) end = text.find('\n', end) + 1;
      piece.size = end - piece.offset;
      piece.events = kept;
      piece.time_ns += static_cast<int64_t>(skipped);
    }
    append(out, piece);
  }
  out.id = id_of_part(request.id, out);
  return out;
}

std::pair<Request, Request> halves(const Request& request) {
  PH_ASSERT(request.events > 1, "one event cannot be divided");
  return {slice(request, 0, request.events / 2), slice(request, request.events / 2, request.events)};
}

std::set<ByteView> categories_of(const Request& request) {
  std::set<ByteView> out;
  for (const Piece& piece : request.pieces) out.insert(piece.entry->block.category);
  return out;
}

std::pair<Request, Request> partition(const Request& request, const std::set<ByteView>& categories) {
  std::pair<Request, Request> out;
  for (const Piece& piece : request.pieces)
    append(categories.contains(piece.entry->block.category) ? out.first : out.second, piece);
  for (Request* part : {&out.first, &out.second}) {
    part->destination = request.destination;
    std::string names = request.id;
    for (const ByteView category : categories_of(*part)) put_sized(names, category);
    part->id = request.id.substr(0, 32) + "-" + hash_of(names);
  }
  return out;
}

Request selection(const Request& request, const std::vector<uint64_t>& places) {
  Request out;
  out.id = request.id;
  out.destination = request.destination;
  uint64_t place = 0;
  auto next = places.begin();
  for_each_event(request, [&](const Piece& one) {
    if (next == places.end() || place++ != *next) return;
    append(out, one);
    ++next;
  });
  return out;
}

Request without(const Request& request, const std::vector<uint64_t>& places) {
  std::vector<uint64_t> others;
  for (uint64_t place = 0; place < request.events; ++place)
    if (!std::ranges::binary_search(places, place)) others.push_back(place);
  return selection(request, others);
}

RefusedBlock refused_block(const Piece& piece) {
  const Entry& entry = *piece.entry;
  const event::Block& block = entry.block;
  if (piece.events == block.events) return {entry.first, entry.last, entry.encoded};
  return event::locate_lines(block, entry.first, entry.last, piece.offset, piece.size);
}

}  // namespace ph::post
