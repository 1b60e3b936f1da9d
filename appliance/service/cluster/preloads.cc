#include "service/cluster/preloads.h"

#include <utility>

#include "service/broker/publish_completion.h"
#include "service/cluster/transport.h"

namespace ph::cluster {
namespace {

constexpr size_t kKeptPayloadsMax = 8;
constexpr size_t kKeptPayloadBytesMax = size_t{32} << 20;  // one payload may exceed it
constexpr size_t kReceivedPayloadsMax = 4096;              // of one peer, including those that one channel has ended

}  // namespace

void Preloads::on_connected(uint32_t node) {
  connections_.try_emplace(node, std::bind_front(send_, node));
}

void Preloads::on_disconnected(uint32_t node) {
  if (const auto ended = connections_.extract(node)) ended.mapped().sender.clear();
}

void Preloads::tick() {
  while (!kept_.empty() && kept_.front().first <= loop_.now()) kept_.pop_front();
  for (auto& [node, connection] : connections_) connection.sender.expire(loop_.now());
}

// --- to peers

void Preloads::add(Slice payload, PreloadTargets to, port::Task done) {
  if (to.storing & 1) to.nodes |= replicas_;
  const auto owner = std::make_shared<const Slice>(std::move(payload));
  distribute(owner, to, [this, owner, then = std::move(done)]() mutable {
    keep(owner);
    then();
  });
}

void Preloads::distribute(const PayloadPtr& payload, PreloadTargets to, port::Task done) {
  const auto all = std::make_shared<broker::PublishCompletion>(std::move(done));
  for (auto& [node, connection] : connections_) {
    if ((to.nodes >> node & 1) == 0) continue;
    all->hold();
    connection.sender.add(payload, (to.storing >> node & 1) != 0, loop_.now(), [this, all](bool completed) {
      ++(completed ? completed_ : failed_);
      all->release();
    });
  }
  all->release();
}

void Preloads::keep(PayloadPtr payload) {
  kept_.emplace_back(loop_.now() + kKeptFor, std::move(payload));
  size_t bytes = 0;
  for (const auto& [until, kept] : kept_) bytes += kept->size();
  for (; kept_.size() > (bytes > kKeptPayloadBytesMax ? 1 : kKeptPayloadsMax); kept_.pop_front())
    bytes -= kept_.front().second->size();
}

std::optional<peer::Abridged> Preloads::abridge(uint32_t node, ByteView packet) const {
  const auto it = connections_.find(node);
  return it == connections_.end() ? std::nullopt : it->second.sender.abridge(packet);
}

bool Preloads::on(uint32_t node, const peer::PayloadAck& ack) {
  return connections_.contains(node) && connections_.at(node).sender.on(ack, loop_.now());
}

// --- from peers

size_t Preloads::received_bytes() const {
  size_t out = 0;
  for (const auto& [node, connection] : connections_)
    for (const auto& [id, payload] : connection.received) out += payload.size;
  return out;
}

Preloads::Received* Preloads::find_or_add(uint32_t node, uint64_t id) {
  const auto it = connections_.find(node);
  return it == connections_.end() || it->second.received.size() > kReceivedPayloadsMax ? nullptr
                                                                                       : &it->second.received[id];
}

bool Preloads::on(uint32_t node, const peer::PayloadPiece& piece) {
  using Kind = peer::PayloadAck::Kind;
  Received* const payload = find_or_add(node, piece.id);
  if (!payload || payload->whole || (piece.size != 0 && payload->size != 0)) return false;
  if (piece.size != 0 && piece.size <= kReceivedBytesMax - received_bytes()) {
    payload->size = piece.size;
    payload->pieces.reserve(piece.size);
  }
  send_(node, Channel::metadata, peer::PayloadAck{piece.id, payload->size == 0 ? Kind::refused : Kind::piece});
  if (payload->size == 0) return true;
  if (piece.bytes.size() > payload->size - payload->pieces.size()) return false;
  payload->pieces += piece.bytes;
  if (payload->pieces.size() < payload->size) return true;
  payload->whole = std::make_shared<const Slice>(std::move(payload->pieces));
  // The payload ends with its connection, so the answer cannot reach a later one with the same id.
  distribute(payload->whole, {piece.stored ? replicas_ : 0},
             [this, node, id = piece.id, alive = std::weak_ptr(payload->whole)] {
               if (!alive.expired()) send_(node, Channel::metadata, peer::PayloadAck{id, Kind::ready});
             });
  return true;
}

/// Either channel can be ahead, so the first end can precede a reference, or even the first piece.
bool Preloads::on(uint32_t node, const peer::PayloadEnd& end) {
  Received* const payload = find_or_add(node, end.id);
  if (!payload) return false;
  if (std::exchange(payload->ended_once, true)) connections_.at(node).received.erase(end.id);
  return true;
}

std::optional<std::string> Preloads::expand(uint32_t node, const peer::Abridged& packet) const {
  if (!connections_.contains(node)) return std::nullopt;
  const auto& received = connections_.at(node).received;
  std::vector<ByteView> parts;
  size_t size = 0;
  for (const auto& [bytes, id] : packet.parts) {
    size += parts.emplace_back(bytes).size();
    if (id == 0) continue;
    const auto it = received.find(id);
    if (it == received.end() || !it->second.whole) return std::nullopt;
    size += parts.emplace_back(it->second.whole->view()).size();
  }
  if (size > Transport::kPacketMax) return std::nullopt;
  std::string out;
  out.reserve(size);
  for (const ByteView part : parts) out += part;
  return out;
}

}  // namespace ph::cluster
