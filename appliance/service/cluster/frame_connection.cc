#include "service/cluster/frame_connection.h"

#include <utility>

namespace ph::cluster {
namespace {

constexpr size_t kCopiedPacketMax = 2048;  // a copy of this size costs less than a shared buffer
constexpr Duration kRefusalLinger = 1s;

}  // namespace

void FrameConnection::send_frame(const peer::ControlFrame& frame) {
  // A peer that sends probes and does not read must not cause unlimited output.
  if (std::holds_alternative<peer::Probed>(frame)) return socket_->answer(peer::encode_frame(frame));
  socket_->send_copy(peer::encode_frame(frame));
}

void FrameConnection::send_packet(std::string packet) {
  PH_ASSERT(packet.size() <= Transport::kPacketMax, "the hub limits the size of its packets");
  const auto send_head = [this](peer::Fragment fragment) {
    const auto head = peer::fragment_head(fragment);
    socket_->send_copy({head.data(), head.size()});
  };
  if (packet.size() <= kCopiedPacketMax) {
    send_head({packet});
    return socket_->send_copy(packet);
  }
  const Slice whole(std::move(packet));
  for (size_t offset = 0; offset < whole.size(); offset += peer::kFrameBodyMax) {
    Slice part = whole.sub(offset, peer::kFrameBodyMax);
    send_head({part.view(), offset + part.size() == whole.size()});
    socket_->send(std::move(part));
  }
}

void FrameConnection::close(Duration linger) {
  if (phase_ >= Phase::closing) return;
  phase_ = Phase::closing;
  socket_->close(linger);
}

void FrameConnection::refuse(const peer::Refuse& refusal) {
  if (is_open()) send_frame(refusal);
  close(kRefusalLinger);
}

Duration FrameConnection::extend_handshake(Duration elapsed) {
  if (allows_packets_ || phase_ >= Phase::closing) return {};
  return handshake_ += elapsed;
}

void FrameConnection::on_open(port::Connection&) {
  if (phase_ != Phase::opening) return;
  phase_ = Phase::open;
  owner_.on_open(*this);
}

port::Consumed FrameConnection::on_data(port::Connection&, ByteView bytes) {
  if (is_open()) owner_.on_bytes(*this);
  for (ByteView rest = bytes; is_open() && !rest.empty();) {
    const auto frame = peer::decode_frame(rest);
    if (!frame) {
      owner_.on_fault(*this, frame.error().detail);
      break;
    }
    // No minimum for the next call: on a slow network, the detector needs the bytes of an incomplete frame.
    if (frame->size > rest.size()) return {bytes.size() - rest.size()};
    rest.remove_prefix(frame->size);
    if (const auto* fragment = std::get_if<peer::Fragment>(&frame->content)) on_fragment(*fragment);
    if (const auto* control = std::get_if<peer::ControlFrame>(&frame->content)) owner_.on_frame(*this, *control);
  }
  return {bytes.size()};
}

void FrameConnection::on_fragment(peer::Fragment fragment) {
  if (!allows_packets_) return owner_.on_fault(*this, "packet before the end of the handshake");
  if (fragment.last && parts_.empty()) return owner_.on_packet(*this, fragment.bytes);
  if (parts_.size() + fragment.bytes.size() > Transport::kPacketMax) return owner_.on_fault(*this, "packet too long");
  parts_ += fragment.bytes;
  if (fragment.last) owner_.on_packet(*this, std::exchange(parts_, {}));
}

void FrameConnection::on_close(port::Connection&, const Error& why) {
  if (std::exchange(phase_, Phase::ended) < Phase::closing) owner_.on_close(*this, why);
}

}  // namespace ph::cluster
