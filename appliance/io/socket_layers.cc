// Socket: the layers between TCP and the user's bytes besides TLS: a PROXY header before all other bytes, and
// WebSocket. See also socket.cc and socket_open.cc.
#include <poll.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

#include "base/ascii.h"
#include "base/log.h"
#include "codec/proxy/header.h"
#include "io/clock.h"
#include "io/descriptor_limit.h"
#include "io/net_error.h"
#include "io/socket.h"

namespace ph::io {
namespace {

constexpr Duration kRefusalLinger = 1s;  // for the peer to read why, and to close

/// Returns the place behind the first empty line from `at` on, or npos. A line may end without CR.
size_t end_of_head(ByteView text, size_t at) {
  const size_t full = text.find("\n\r\n", at), bare = text.find("\n\n", at);
  if (full == bare) return ByteView::npos;
  return full < bare ? full + 3 : bare + 2;
}

}  // namespace

// --- PROXY header

void Socket::read_announcement() {
  ssize_t got = ::recv(descriptor_, loop_.read_buffer.get(), kReadBufferBytes, MSG_DONTWAIT);
  if (got < 0 && !is_transient(errno)) return finish(net_error(peer_.address, errno));
  if (got == 0)
    return finish(Error{port::net_errors::proxy, peer_.address + ": closed before its PROXY header was whole", 0});
  if (got > 0) {
    place_.heard();
    loop_.counters.bytes_read.add(static_cast<size_t>(got));
    tail_.append(loop_.read_buffer.get(), static_cast<size_t>(got));
    auto header = proxy::decode(tail_);
    if (!header) {
      log_info("proxy_header_refused", {{"peer", peer_.address}, {"reason", header.error()}});
      return finish(Error{port::net_errors::proxy, peer_.address + ": " + std::string(header.error()), 0});
    }
    if (*header) {
      if ((*header)->source) peer_.address = *(*header)->source;
      return announced(std::exchange(tail_, {}).substr((*header)->size));
    }
  }
  wait_readable();
}

/// The address of the peer is known; `rest` came behind it.
void Socket::announced(std::string rest) {
  const size_t most = std::min(listener_->options.connections_max, descriptor_ceiling(peer_.user.has_value()));
  if (!place_.enter(loop_.peers, *this, peer_.address, most)) {
    over_budget(loop_.counters.refused_peer, "too many connections that are not authenticated");
    return finish(Error{port::net_errors::closed_here, peer_.address, 0});
  }
  if (!rest.empty()) place_.heard();
  if (Socket* oldest = place_.surplus(most)) oldest->make_room();
  if (!listener_->admission) return serve(std::move(rest));
  phase_ = Phase::waiting;
  tail_ = std::move(rest);
  if (!tail_.empty()) return listener_->admission->enter(place_.owner(), shared_from_this());
  set_opening_deadline();
  wait_readable();
}

bool Socket::admitted() {
  if (phase_ != Phase::waiting) return false;
  pollfd end{descriptor_, POLLRDHUP, 0};
  if (listener_->stopped || ::poll(&end, 1, 0) != 0) {
    finish(Error{port::net_errors::closed, peer_.address, 0});
    return false;
  }
  peer_.accepted = steady_now();
  open_by_ = peer_.accepted + listener_->options.open_timeout;
  serve(std::exchange(tail_, {}));
  return true;
}

void Socket::make_room() {
  int waiting = 0;
  if (::ioctl(descriptor_, FIONREAD, &waiting) == 0 && waiting > 0) return place_.heard();  // not read yet
  over_budget(loop_.counters.silent_closed, "too many connections that have sent nothing");
  finish_later(Error{port::net_errors::timeout, peer_.address + ": sent nothing", 0});
}

void Socket::over_budget(Counter& counter, std::string_view why) {
  counter.add();
  log_warn("peer_over_budget", {{"peer", peer_.address}, {"reason", why}});
}

bool Socket::authenticated(ByteView name) {
  return place_.authenticated(
      name, listener_ && listener_->options.live->load(std::memory_order_relaxed) > listener_->options.connections_max);
}

void Socket::serve(std::string rest) {
  if (!listener_->options.tls) return stream_ready(std::move(rest));
  secure(listener_->options.tls, true, {});
  if (phase_ != Phase::handshaking || rest.empty()) return;
  has_input_ = true;
  tls_->feed(rest);
  tls_->stash();
  handshake_soon();
}

/// The bytes of the stream can flow; `rest` of them is here already.
void Socket::stream_ready(std::string rest) {
  if (listener_ && !listener_->options.websocket_path.empty()) {
    phase_ = Phase::upgrading;
    set_opening_deadline();
    if (!rest.empty()) upgrade_input(rest);
    if (phase_ == Phase::upgrading) wait_readable();
    return;
  }
  opened(listener_ && listener_->options.defer_accept && !tls_ && rest.empty());
  if (phase_ == Phase::open && !rest.empty()) received(rest);
}

// --- WebSocket

void Socket::ingest(char* bytes, size_t size) {
  if (phase_ == Phase::upgrading) return upgrade_input({bytes, size});
  if (!websocket_) return received({bytes, size});
  received({bytes, websocket_->decoder.decode(bytes, size)});
  if (phase_ != Phase::open) return;
  ws::FrameDecoder& decoder = websocket_->decoder;
  if (auto ping = decoder.take_ping()) {
    websocket_->pong = std::move(ping);
    mark_dirty();
  }
  if (decoder.failed() || decoder.closed()) stream_ended();
}

void Socket::stream_ended() {
  if (phase_ == Phase::open && paused_ && (!tail_.empty() || handler_->holds_input())) {
    end_due_ = true;
    return;
  }
  const ws::FrameDecoder* frames = websocket_ ? &websocket_->decoder : nullptr;
  if (frames && frames->failed()) {
    loop_.counters.websocket_faults.add();
    end_websocket(frames->failed(),
                  {port::net_errors::websocket, peer_.address + ": " + std::string(frames->fault()), 0});
  } else if (frames && frames->closed()) {
    // Its code comes back to it (RFC 6455 5.5.1).
    end_websocket(*frames->closed(), {port::net_errors::closed,
                                      peer_.address + ": closed with code " + std::to_string(*frames->closed()), 0});
  } else {
    end_of_input(tls_->failure());
  }
}

/// Sends queued output and a Close frame. on_close() follows when the peer has closed, or after a timeout.
void Socket::end_websocket(uint16_t code, Error why) {
  websocket_->close_code = code;
  why_ = std::make_unique<Error>(std::move(why));
  begin_flushing(kRefusalLinger);
}

void Socket::upgrade_input(ByteView fresh) {
  const size_t before = tail_.size();
  const size_t room = std::min(kUpgradeHeadMax - before, fresh.size());
  tail_.append(fresh.substr(0, room));
  if (const char first = tail_.empty() ? '\n' : tail_[0]; !is_letter(first) && first != '\r' && first != '\n')
    return refuse(refuse_upgrade(400, "the first bytes are no HTTP request; is it MQTT or TLS?"));
  const size_t end = end_of_head(tail_, before < 2 ? 0 : before - 2);
  if (end == tail_.npos) {
    if (tail_.size() >= kUpgradeHeadMax) refuse(refuse_upgrade(431, "the request is too long"));
    return;
  }
  std::string head = std::exchange(tail_, {});
  std::string rest = head.substr(end);
  rest.append(fresh.substr(room));
  head.resize(end);
  UpgradeAnswer answer = answer_upgrade(head, listener_->options.websocket_path, listener_->options.websocket_origins,
                                        listener_->options.tls != nullptr);
  if (answer.status != 101) return refuse(answer);
  peer_.origin = std::move(answer.origin);
  websocket_ = std::make_unique<WebSocketState>();
  output().push_copy(answer.response);
  opened();
  if (phase_ == Phase::closed) return;
  loop_.counters.upgrades.add();
  if (phase_ == Phase::open && !rest.empty()) ingest(rest.data(), rest.size());
}

void Socket::refuse(const UpgradeAnswer& answer) {
  loop_.counters.upgrade_failures.add();
  log_info("websocket_refused", {{"peer", peer_.address}, {"status", answer.status}, {"reason", answer.why}});
  why_ = std::make_unique<Error>(Error{port::net_errors::websocket, peer_.address + ": " + answer.why, 0});
  output().push_copy(answer.response);
  begin_flushing(kRefusalLinger);
}

/// Makes frames of the user's output, and of pending control frames.
void Socket::frame_output() {
  WebSocketState& state = *websocket_;
  if (state.pong && state.pong_ahead == 0 && !state.close_sent) {
    output().push_copy(ws::control_frame(ws::Opcode::pong, *state.pong));
    state.pong.reset();
    state.pong_ahead = output().bytes();
  }
  if (state.staged) {
    while (!state.staged->empty()) {
      const size_t size = std::min(state.staged->bytes(), ws::kDataFrameMax);
      output().push_copy(ws::frame_header(ws::Opcode::binary, size));
      output().take_from(*state.staged, size);
    }
    loop_.return_output(std::move(state.staged));
  }
  if (phase_ == Phase::flushing && !std::exchange(state.close_sent, true))
    output().push_copy(ws::close_frame(state.close_code));
}

}  // namespace ph::io
