#include "service/cluster/preload_sender.h"

#include <algorithm>
#include <ranges>
#include <utility>

namespace ph::cluster {
namespace {

constexpr Duration kQueueingTarget = 5ms;  // that pieces may add to the round trip
constexpr size_t kWindowPiecesMin = 2, kWindowPiecesMax = 128;

/// Returns the offset of the payload, or npos. It gives up after some false starts, because a client could choose
/// payloads for which a complete search takes quadratic time.
size_t find_payload(ByteView bytes, ByteView payload) {
  constexpr size_t kPrefixBytes = 32, kStartsMax = 16;
  if (bytes.size() < payload.size()) return ByteView::npos;
  const ByteView prefix = payload.substr(0, kPrefixBytes);
  const ByteView starts = bytes.substr(0, bytes.size() - payload.size() + prefix.size());
  size_t at = starts.find(prefix);
  for (size_t i = 0; i < kStartsMax && at != ByteView::npos; ++i, at = starts.find(prefix, at + 1))
    if (bytes.substr(at).starts_with(payload)) return at;
  return ByteView::npos;
}

}  // namespace

void PreloadSender::add(const PayloadPtr& payload, bool stored, Instant now, Done done) {
  expire(now);
  if (stalled(now) || transfers_.size() >= kPayloadsMax) return done(false);
  transfers_[++last_id_] = {payload, payload->size(), stored, now + kTimeout, std::move(done)};
  pump(now);
}

bool PreloadSender::stalled(Instant now) const {
  return !pieces_.empty() && now - pieces_.front() >= kStallTimeout;
}

/// Sends the shortest rest first, so that a payload does not wait for a much larger one.
void PreloadSender::pump(Instant now) {
  const auto rest = [](const auto& one) {
    return one.second.unsent == 0 || one.second.payload.expired() ? SIZE_MAX : one.second.unsent;
  };
  while (pieces_.size() < window_) {
    const auto next = std::ranges::min_element(transfers_, {}, rest);
    if (next == transfers_.end() || rest(*next) == SIZE_MAX) return;
    Transfer& transfer = next->second;
    const ByteView whole = transfer.payload.lock()->view();
    const size_t offset = whole.size() - transfer.unsent;
    const ByteView piece = whole.substr(offset, kPieceBytes);
    transfer.unsent -= piece.size();
    pieces_.push_back(now);
    send_(Channel::messages,
          peer::PayloadPiece{next->first, offset == 0 ? whole.size() : 0, transfer.stored, std::string(piece)});
  }
}

bool PreloadSender::on(const peer::PayloadAck& ack, Instant now) {
  const auto it = transfers_.find(ack.id);
  if (ack.kind == peer::PayloadAck::Kind::ready) {
    if (it != transfers_.end() && it->second.done) std::exchange(it->second.done, nullptr)(true);
    return true;
  }
  if (pieces_.empty()) return false;
  // TCP alone would fill the queues of the path, in which all other packets then wait.
  const Duration round_trip = now - pieces_.front();
  round_trip_min_ = std::min(round_trip_min_, round_trip);
  if (round_trip - round_trip_min_ > kQueueingTarget)
    window_ = std::max(window_ - 1, kWindowPiecesMin);
  else if (pieces_.size() >= window_)
    window_ = std::min(window_ + 1, kWindowPiecesMax);
  pieces_.pop_front();
  if (ack.kind != peer::PayloadAck::Kind::piece && it != transfers_.end()) end(it);
  pump(now);
  return true;
}

void PreloadSender::expire(Instant now) {
  for (auto it = transfers_.begin(); it != transfers_.end();) {
    const bool late = it->second.done && (stalled(now) || now >= it->second.deadline);
    it = late || it->second.payload.expired() ? end(it) : std::next(it);
  }
  if (!transfers_.empty()) return;
  round_trip_min_ = Duration::max();  // the path may change
  window_ = kWindowPiecesMin;
}

void PreloadSender::clear() {
  while (!transfers_.empty()) end(transfers_.begin());
}

PreloadSender::Transfers::iterator PreloadSender::end(Transfers::iterator it) {
  for (const Channel channel : {Channel::metadata, Channel::messages}) send_(channel, peer::PayloadEnd{it->first});
  if (it->second.done) it->second.done(false);
  return transfers_.erase(it);
}

std::optional<peer::Abridged> PreloadSender::abridge(ByteView packet) const {
  std::vector<std::pair<ByteView, uint64_t>> parts{{packet, 0}};
  for (const auto& [id, transfer] : std::views::reverse(transfers_)) {
    const PayloadPtr payload = transfer.done ? nullptr : transfer.payload.lock();
    for (auto part = parts.begin(); payload && part != parts.end(); ++part) {
      const ByteView bytes = part->first;
      const size_t at = find_payload(bytes, payload->view());
      if (at == ByteView::npos) continue;
      part->first = bytes.substr(at + payload->size());
      part = parts.emplace(part, bytes.substr(0, at), id);
    }
  }
  if (parts.size() == 1) return std::nullopt;
  peer::Abridged out;
  for (const auto& [bytes, id] : parts) out.parts.push_back({std::string(bytes), id});
  return out;
}

}  // namespace ph::cluster
