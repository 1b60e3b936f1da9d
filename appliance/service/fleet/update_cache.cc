#include "service/fleet/update_cache.h"

#include <utility>

namespace ph::fleet {
namespace {

struct Cached {
  std::string piece;            // empty: the copy ends before it
  std::optional<uint64_t> end;  // the offset to fetch and keep; nullopt: the copy cannot grow
};

struct Kept {
  bool in_copy = false;
  size_t displaced = 0;  // pieces, also if the write has failed
};

Kept keep_piece(const UpdateFiles& files, PieceLog& pieces, const PieceRequest& piece, ByteView bytes) {
  if (piece.bytes == 0) return {files.append(piece.digest, piece.offset, bytes).has_value()};
  const size_t displaced = pieces.make_room(files);
  return {pieces.keep(files, piece, bytes).has_value(), displaced};
}

Cached find_cached(const UpdateFiles& files, PieceLog& pieces, const PieceRequest& piece) {
  const std::string name = UpdateFiles::partial(piece.digest);
  if (piece.damaged) {
    files.remove(name);
    pieces.drop(files, piece.digest);
  }
  const uint64_t end = files.size(name);
  if (piece.offset < end) return {.piece = files.read(name, piece.offset, piece.update_bytes()).value_or("")};
  if (piece.bytes > 0) return {pieces.find(files, piece), piece.offset};
  return files.make_room(name, kUpdatePiece) ? Cached{.end = end} : Cached{};
}

}  // namespace

void UpdateCache::serve(link::Ask ask, link::OnAnswer done) {
  auto piece = peer::unpack<PieceRequest>(ask.body);
  if (!piece || !is_digest(piece->digest)) return done(link::Answer::refused("the request is damaged"));
  look_up({std::move(ask), std::move(*piece), std::move(done)});
}

void UpdateCache::look_up(const Waiter& waiter) {
  jobs_.run(
      "updates",
      [files = files_(), pieces = pieces_, piece = waiter.piece]() -> Result<Cached> {
        return find_cached(files, *pieces, piece);
      },
      [this, waiter](Result<Cached> found) {
        if (found && !found->piece.empty()) return waiter.done(link::Answer::of(std::move(found->piece)));
        if (!found || waiting_ >= kWaitingMax) return waiter.done(link::Answer::unavailable("the relay is busy"));
        fetch(waiter, found->end.value_or(waiter.piece.offset), found->end.has_value());
      });
}

void UpdateCache::fetch(Waiter waiter, uint64_t offset, bool keep) {
  const PieceRequest piece{waiter.piece.digest, offset, std::exchange(waiter.piece.damaged, false), waiter.piece.bytes};
  const Position position(piece.digest, offset, piece.bytes);
  link::Ask ask = waiter.ask;
  ask.body = peer::pack(piece);
  ++waiting_;
  fetching_[position].push_back(std::move(waiter));
  if (fetching_[position].size() > 1) return;
  forward_(std::move(ask), [this, piece, position, keep](const link::Answer& answer) {
    if (!keep || !answer.ok() || answer.body.empty()) return deliver(position, answer, false);
    jobs_.run(
        "updates",
        [files = files_(), pieces = pieces_, piece, bytes = answer.body]() -> Result<Kept> {
          return keep_piece(files, *pieces, piece, bytes);
        },
        [this, position, answer](const Result<Kept>& kept) {
          if (kept) numbers_.pieces_displaced += kept->displaced;
          deliver(position, answer, kept && kept->in_copy);
        });
  });
}

void UpdateCache::deliver(const Position& position, const link::Answer& answer, bool kept) {
  const std::vector<Waiter> waiters = std::move(fetching_.extract(position).mapped());
  waiting_ -= waiters.size();
  for (const Waiter& waiter : waiters) {
    if (!answer.ok() || answer.body.empty() || waiter.piece.offset == std::get<1>(position))
      waiter.done(answer);
    else if (kept)
      look_up(waiter);  // its gateway has resumed behind the end of the copy
    else
      fetch(waiter, waiter.piece.offset, false);
  }
}

}  // namespace ph::fleet
