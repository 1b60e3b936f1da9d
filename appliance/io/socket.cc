#include "io/socket.h"

#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/uio.h>

#include <algorithm>
#include <cerrno>

#include "base/log.h"
#include "io/clock.h"
#include "io/net_error.h"
#include "io/tcp_info.h"

namespace ph::io {
namespace {

constexpr uint32_t kAwaited = EPOLLIN | EPOLLOUT;
constexpr uint32_t kPeersEnd = EPOLLRDHUP | EPOLLET;  // reported once; EPOLLHUP and EPOLLERR are always reported
constexpr size_t kVectorsPerWrite = 64;
constexpr int kOutputLooks = 6;    // in output_timeout
constexpr int kWritesPerTurn = 8;  // sendmsg calls for one connection in one turn
constexpr size_t kTlsRecordBytes = 16 * 1024;
constexpr size_t kTailGrowth = 64 * 1024;  // a tail grows by its own size, at least by this

/// Returns the memory after the `have` bytes of an incomplete frame of `wanted` bytes. It depends on the received
/// bytes, not on the announced length: a header that announces 16 MiB uses 64 KiB until the bytes arrive.
size_t tail_room(size_t have, size_t wanted) {
  if (wanted <= have) return 0;
  return std::min({wanted - have, std::max(have, kTailGrowth), kReadBufferBytes});
}

}  // namespace

bool is_transient(int os_error) {
  return os_error == EAGAIN || os_error == EWOULDBLOCK || os_error == EINTR;
}

ConnectionHandle::~ConnectionHandle() {
  socket_->abandon();
}
void ConnectionHandle::send(Slice bytes) {
  socket_->send(std::move(bytes));
}
void ConnectionHandle::send_copy(ByteView bytes) {
  socket_->send_copy(bytes);
}
void ConnectionHandle::answer(ByteView bytes) {
  socket_->answer(bytes);
}
bool ConnectionHandle::answers_full() const {
  return socket_->answers_full();
}
bool ConnectionHandle::authenticated(ByteView name) {
  return socket_->authenticated(name);
}
size_t ConnectionHandle::unsent_bytes() const {
  return socket_->unsent_bytes();
}
void ConnectionHandle::notify_below(size_t mark) {
  socket_->notify_below(mark);
}
void ConnectionHandle::pause_reading(bool paused) {
  socket_->pause_reading(paused);
}
void ConnectionHandle::close(Duration linger) {
  socket_->close(linger);
}
const port::Peer& ConnectionHandle::peer() const {
  return socket_->peer();
}
uint64_t ConnectionHandle::bytes_acked() const {
  return socket_->transmission().acked;
}
port::Transmission ConnectionHandle::transmission() const {
  return socket_->transmission();
}

// --- port::Connection

OutputQueue& Socket::output() {
  if (!output_) output_ = loop_.take_output();
  return *output_;
}

OutputQueue& Socket::user_output() {
  if (!websocket_) return output();
  if (!websocket_->staged) websocket_->staged = loop_.take_output();
  return *websocket_->staged;
}

size_t Socket::unsent_bytes() const {
  size_t bytes = output_ ? output_->bytes() : 0;
  if (websocket_ && websocket_->staged) bytes += websocket_->staged->bytes();
  return bytes;
}

void Socket::mark_dirty() {
  if (dirty_) return;
  dirty_ = true;
  loop_.write_later(shared_from_this(), showing_);
}

void Socket::send(Slice bytes) {
  if (!can_send() || bytes.empty()) return;
  user_output().push(std::move(bytes));
  if (phase_ == Phase::open) mark_dirty();
}

[[gnu::flatten]] void Socket::send_copy(ByteView bytes) {
  if (!can_send() || bytes.empty()) return;
  user_output().push_copy(bytes);
  if (phase_ == Phase::open) mark_dirty();
}

void Socket::answer(ByteView bytes) {
  if (!can_send() || bytes.empty()) return;
  user_output().push_answer(bytes);
  if (phase_ == Phase::open) mark_dirty();
  if (answers_full_ || unsent_answers() <= port::kAnswersMax) return;
  answers_full_ = true;
  loop_.counters.answer_pauses.add();
  set_paused(true);
}

size_t Socket::unsent_answers() const {
  size_t bytes = output_ ? output_->answer_bytes() : 0;
  if (websocket_ && websocket_->staged) bytes += websocket_->staged->answer_bytes();
  return bytes;
}

void Socket::notify_below(size_t mark) {
  low_mark_ = mark;
  notify_armed_ = true;
  if (phase_ == Phase::open && unsent_bytes() <= mark) mark_dirty();
}

void Socket::pause_reading(bool paused) {
  paused_here_ = paused;
  set_paused(paused_here_ || answers_full_);
}

void Socket::set_paused(bool paused) {
  if (paused_ == paused) return;
  paused_ = paused;
  if (phase_ != Phase::open) return;
  if (paused) {  // a socket without an earlier wait has no watch that could be changed
    if (unread() && (watched_ & (EPOLLIN | EPOLLRDHUP)) == 0) set_watched(wanted_events());
    return;
  }
  // Bytes that the handler left when it paused are passed again without waiting for more. If it resumes inside
  // on_data(), received() continues by itself.
  if (!showing_ && (end_due_ || (!tail_.empty() && tail_.size() >= requested_))) {
    if (reshow_posted_) return;
    reshow_posted_ = true;
    loop_.post([self = shared_from_this()] { self->show_tail_again(); });
    return;
  }
  wait_readable();
}

void Socket::close(Duration linger) {
  if (!can_send()) return;
  if (phase_ != Phase::open || linger <= Duration::zero()) return finish_later(closed_here());
  begin_flushing(linger);
}

void Socket::begin_flushing(Duration linger) {
  phase_ = Phase::flushing;
  paused_ = false;
  set_deadline(linger);
  mark_dirty();
  if (!showing_) {
    drop_tail(tail_.size());
    wait_readable();
  }
}

port::Transmission Socket::transmission() const {
  return descriptor_ >= 0 ? tcp_transmission(descriptor_) : port::Transmission{};
}

// --- reading

void Socket::wait_readable() {
  if (waiting_readable_ || input_ended_) return;
  waiting_readable_ = true;
  if ((phase_ == Phase::open || phase_ == Phase::upgrading) && tls_ && tls_->stashed()) {
    loop_.post([self = shared_from_this()] {
      if (std::exchange(self->waiting_readable_, false)) self->readable();
    });
    return;
  }
  watch();
}

uint32_t Socket::wanted_events() const {
  return (waiting_readable_ ? EPOLLIN : 0U) | (waiting_writable_ ? EPOLLOUT : 0U) | (unread() ? kPeersEnd : 0U);
}

/// Watches the events that are needed now. Other watched events stay, because on_event() removes them.
void Socket::watch() {
  const uint32_t wanted = wanted_events();
  if ((wanted & kAwaited & ~watched_) == 0) return;
  // Edge-triggered only for sockets that are not read: never EPOLLIN.
  set_watched(unread() ? wanted : wanted | (watched_ & kAwaited));
}

void Socket::set_watched(uint32_t events) {
  if (const int os_error = loop_.watch(descriptor_, *this, watched_, events); os_error != 0)
    finish_later(net_error(peer_.address, os_error));
}

/// Ignores events for a socket that another event closed in this iteration; the loop keeps the object until its end.
void Socket::on_event(uint32_t events) {
  constexpr uint32_t kFailed = EPOLLERR | EPOLLHUP;
  const bool was_queued = handshake_queued_;
  if (waiting_readable_ && (events & (EPOLLIN | kFailed)) != 0) {
    waiting_readable_ = false;
    readable();
  }
  if (waiting_writable_ && (events & (EPOLLOUT | kFailed)) != 0) {
    waiting_writable_ = false;
    writable();
  }
  if (phase_ == Phase::closed) return;
  // A queued handshake usually reads in this turn and waits again. If it does not, the next event ends the watch.
  if (handshake_queued_ && !was_queued) return;
  const uint32_t wanted = wanted_events();
  if ((events & ~wanted) != 0) set_watched(wanted);  // it would be reported again at once
  if (unread()) peer_seen_to_end(events);
}

/// The kernel reported the end of the peer while reading is paused. After a reset the connection ends at once. After an
/// orderly close, the bytes before it are read when reading resumes.
void Socket::peer_seen_to_end(uint32_t events) {
  if ((events & (EPOLLERR | EPOLLHUP)) != 0) {
    if (handler_->waits_for_turn()) return set_watched(0);  // it would come again at once; then reading finds out
    loop_.counters.ended_unread.add();
    if (handler_->reads_after_reset()) {
      paused_ = false;
      received({});
      if (phase_ == Phase::open) read_once();
      if (phase_ != Phase::open) return;
    }
    int os_error = 0;
    socklen_t size = sizeof os_error;
    if (::getsockopt(descriptor_, SOL_SOCKET, SO_ERROR, &os_error, &size) != 0 || os_error == 0) os_error = ECONNRESET;
    finish(net_error(peer_.address, os_error));
  } else if ((events & EPOLLRDHUP) != 0 && !input_waits()) {
    loop_.counters.ended_unread.add();
    end_of_input({});
  }
}

/// Returns true if there is input that was not processed yet. A lone close_notify alert does not count as unread input.
bool Socket::input_waits() const {
  if (!tail_.empty() || handler_->holds_input() || (tls_ && tls_->stashed())) return true;
  int waiting = 0;
  if (::ioctl(descriptor_, FIONREAD, &waiting) != 0 || waiting <= 0) return false;
  char record[128];
  return !tls_ || ::recv(descriptor_, record, sizeof record, MSG_PEEK | MSG_DONTWAIT) != waiting ||
         !tls_->is_alert({record, static_cast<size_t>(waiting)});
}

void Socket::readable() {
  switch (phase_) {
    case Phase::announcing:
      read_announcement();
      break;
    case Phase::waiting:
      place_.heard();
      deadline_.reset();
      listener_->admission->enter(place_.owner(), shared_from_this());
      break;
    case Phase::handshaking:
      handshake_soon();
      break;
    case Phase::upgrading:
    case Phase::open:
      if (!paused_) read_once();
      break;
    case Phase::flushing:
    case Phase::draining:
      discard_input();
      break;
    default:
      break;
  }
}

void Socket::read_once() {
  if (tls_)
    read_tls();
  else
    read_plain();
  if (phase_ == Phase::open && tail_.size() > std::max(kTailMax, requested_))
    return finish(Error{port::net_errors::too_long,
                        peer_.address + ": " + std::to_string(tail_.size()) + " bytes without a whole frame", 0});
  if (phase_ == Phase::open && !place_.hold_input(tail_.size() > kTailGrowth ? tail_.size() : 0)) {
    over_budget(loop_.counters.refused_input, "unfinished frames take too much memory");
    return finish(Error{port::net_errors::too_long, peer_.address + ": unfinished frames take too much memory", 0});
  }
  if ((phase_ == Phase::open && !paused_) || phase_ == Phase::flushing || phase_ == Phase::upgrading) wait_readable();
}

void Socket::read_plain() {
  size_t before = tail_.size();
  bool as_it_comes = phase_ == Phase::open && !websocket_;  // the user gets the bytes as they are read
  const size_t most = as_it_comes ? std::min(kReadBufferBytes, handler_->read_max()) : kReadBufferBytes;
  size_t room = as_it_comes ? std::min(most, tail_room(before, requested_)) : 0;
  iovec into[2] = {{nullptr, 0}, {loop_.read_buffer.get(), most - room}};
  if (room > 0) {
    tail_.resize_and_overwrite(before + room, [](char*, size_t size) { return size; });
    into[0] = {tail_.data() + before, room};
  }
  // While the tail still grows, nothing may land behind its gap.
  bool all_wanted = room == 0 || before + room >= requested_;
  ssize_t got = room == 0 ? ::recv(descriptor_, into[1].iov_base, into[1].iov_len, 0)  // cheaper than readv()
                          : ::readv(descriptor_, into, all_wanted ? 2 : 1);
  int os_error = errno;
  size_t size = got > 0 ? static_cast<size_t>(got) : 0;
  if (room > 0) tail_.resize(before + std::min(size, room));
  if (got < 0) {
    if (!is_transient(os_error)) read_failed(os_error);
    return;
  }
  if (got == 0) return end_of_input({});
  place_.heard();
  loop_.counters.bytes_read.add(size);
  ingest(loop_.read_buffer.get(), size > room ? size - room : 0);
}

void Socket::read_tls() {
  if (!tls_->stashed()) {
    const size_t most = phase_ == Phase::open ? handler_->read_max() : SIZE_MAX;
    ssize_t got =
        ::recv(descriptor_, loop_.read_buffer.get(), std::clamp(most, kTlsRecordBytes, kReadBufferBytes), MSG_DONTWAIT);
    if (got < 0) {
      if (!is_transient(errno)) read_failed(errno);
      return;
    }
    if (got == 0) tls_->end_input();
    tls_->feed({loop_.read_buffer.get(), static_cast<size_t>(got)});
    loop_.counters.bytes_read.add(static_cast<size_t>(got));
  }
  size_t have = 0;
  const auto outcome = tls_->read(loop_.plain_buffer.get(), kPlainBufferBytes, have);
  tls_->stash();
  if (have > 0) ingest(loop_.plain_buffer.get(), have);
  if (phase_ != Phase::open && phase_ != Phase::upgrading) return;
  if (outcome == TlsSession::Outcome::closed) return stream_ended();
  if (outcome == TlsSession::Outcome::failed)
    return finish(Error{port::net_errors::tls, peer_.address + ": " + tls_->failure(), 0});
}

void Socket::received(ByteView fresh) {
  while (!tail_.empty()) {
    if (requested_ > tail_.size()) {
      size_t missing = std::min(requested_ - tail_.size(), fresh.size());
      tail_.append(fresh.substr(0, missing));
      fresh.remove_prefix(missing);
      if (tail_.size() < requested_) return;
    } else if (requested_ == 0) {
      tail_.append(fresh);
      fresh = {};
    }
    if (paused_) {
      tail_.append(fresh);
      return;
    }
    port::Consumed took = show(tail_);
    if (phase_ != Phase::open) return;
    requested_ = took.wanted;
    drop_tail(took.bytes);
    if (tail_.empty()) break;
    if (fresh.empty()) return;
    if (requested_ <= tail_.size()) requested_ = 0;  // join with fresh and show once more
  }
  if (fresh.empty()) return;
  if (paused_) {
    tail_.assign(fresh);
    requested_ = 0;
    return;
  }
  port::Consumed took = show(fresh);
  if (phase_ != Phase::open || took.bytes == fresh.size()) return;
  tail_.assign(fresh.substr(took.bytes));
  requested_ = took.wanted;
}

port::Consumed Socket::show(ByteView bytes) {
  showing_ = true;
  port::Consumed took = handler_->on_data(*handle_, bytes);
  showing_ = false;
  PH_ASSERT(took.bytes <= bytes.size(), "a handler consumed more than it was shown");
  if (phase_ != Phase::open) drop_tail(tail_.size());
  return took;
}

/// Removes consumed bytes from the front of the tail, and releases its memory if it is much larger than needed.
/// Assigning an empty string would keep the memory of the largest frame.
void Socket::drop_tail(size_t size) {
  if (tail_.size() - size < tail_.capacity() / 4)
    std::string(tail_, size).swap(tail_);
  else
    tail_.erase(0, size);
}

void Socket::show_tail_again() {
  reshow_posted_ = false;
  if (phase_ != Phase::open || paused_) return;
  received({});
  if (phase_ == Phase::open && paused_) return;
  if (phase_ == Phase::open && std::exchange(end_due_, false)) return stream_ended();
  if (phase_ == Phase::open || phase_ == Phase::flushing) wait_readable();
}

void Socket::discard_input() {
  ssize_t got = ::recv(descriptor_, loop_.read_buffer.get(), kReadBufferBytes, MSG_DONTWAIT);
  if (got > 0 || (got < 0 && is_transient(errno))) return wait_readable();
  input_ended_ = true;
  // The peer's end while we still write: it may have closed one half only and wait for our last bytes.
  if (phase_ == Phase::draining || got < 0) finish(closed_here());
}

void Socket::end_of_input(std::string_view how) {
  if (write_error_) return finish(net_error(peer_.address, write_error_));
  std::string detail = peer_.address;
  if (!how.empty()) detail += ": " + std::string(how);
  if (!tail_.empty()) detail += ": closed with " + std::to_string(tail_.size()) + " bytes of an unfinished frame";
  finish(Error{port::net_errors::closed, std::move(detail), 0});
}

void Socket::read_failed(int os_error) {
  finish(net_error(peer_.address, os_error));
}

// --- writing

void Socket::wait_writable() {
  if (waiting_writable_) return;
  waiting_writable_ = true;
  if (phase_ == Phase::open && !deadline_) watch_output();
  watch();
}

/// Returns a number that increases while the peer takes output. A Unix socket has a small kernel buffer, so the bytes
/// that it took are a good measure. A server that closes its window and keeps talking has asked this node to wait, as
/// a receiver without memory does; the timeouts of the protocol decide then.
uint64_t Socket::output_progress() const {
  if (peer_.user) return output_->consumed();
  return transmission().acked + (listener_ ? 0 : tcp_bytes_received_at_rest(descriptor_));
}

void Socket::watch_output() {
  OutputQueue::Progress& progress = output().progress;
  progress = {output_progress(), steady_now()};
  set_deadline(loop_.output_timeout / kOutputLooks);
}

/// Bytes that the kernel takes are no progress: its buffer may hold megabytes that the peer does not read. Bytes that
/// the peer's kernel acknowledges are, so that a slow link is not taken for a peer that does not read.
void Socket::look_at_output() {
  if (!waiting_writable_ || !output_) return deadline_.reset();
  const Instant now = steady_now();
  OutputQueue::Progress& progress = output_->progress;
  const uint64_t acked = output_progress();
  if (acked != progress.acked || progress.since == Instant{}) progress = {acked, now};  // Instant{}: was empty since
  if (now - progress.since < loop_.output_timeout) return set_deadline(loop_.output_timeout / kOutputLooks);
  loop_.counters.outputs_stalled.add();
  log_info("connection_stalled", {{"peer", peer_.address}, {"unsent_bytes", unsent_bytes()}});
  finish(Error{port::net_errors::stalled,
               peer_.address + ": took nothing of " + std::to_string(unsent_bytes()) + " bytes of output", 0});
}

void Socket::writable() {
  if (phase_ == Phase::handshaking) return handshake_soon();
  mark_dirty();
}

void Socket::write_now() {
  dirty_ = false;
  if ((phase_ != Phase::open && phase_ != Phase::flushing) || write_error_) return;
  if (websocket_) frame_output();
  for (int writes = 0; unsent_bytes() > 0 && !waiting_writable_; ++writes) {
    if (writes == kWritesPerTurn) {
      mark_dirty();
      break;
    }
    loop_.counters.writes.add();
    if (!(tls_ ? write_tls() : write_plain())) return;
  }
  if (websocket_ && phase_ == Phase::open && websocket_->pong && websocket_->pong_ahead == 0) mark_dirty();
  if (answers_full_ && phase_ == Phase::open && unsent_answers() <= port::kAnswersMax / 2) {
    answers_full_ = false;
    set_paused(paused_here_);
  }
  if (unsent_bytes() == 0) output_written();
  if (phase_ == Phase::open && notify_armed_ && unsent_bytes() <= low_mark_) {
    notify_armed_ = false;
    handler_->on_drained(*handle_);
  }
}

bool Socket::write_plain() {
  iovec vectors[kVectorsPerWrite];
  msghdr message{};
  message.msg_iov = vectors;
  message.msg_iovlen = output_->gather(vectors, kVectorsPerWrite);
  size_t offered = 0;
  for (size_t i = 0; i < message.msg_iovlen; ++i) offered += vectors[i].iov_len;
  ssize_t sent = message.msg_iovlen == 1  // send() is cheaper
                     ? ::send(descriptor_, vectors[0].iov_base, offered, MSG_NOSIGNAL | MSG_DONTWAIT)
                     : ::sendmsg(descriptor_, &message, MSG_NOSIGNAL | MSG_DONTWAIT);
  if (sent < 0 && !is_transient(errno)) {
    write_failed(errno);
    return false;
  }
  size_t size = sent > 0 ? static_cast<size_t>(sent) : 0;
  loop_.counters.bytes_written.add(size);
  written(size);
  if (size < offered) wait_writable();
  return true;
}

bool Socket::write_tls() {
  static_assert(kReadBufferBytes >= 2 * kTlsWriteMax);  // the loop's buffers hold no input while it writes
  // Short slices are gathered, so that many small sends are one record.
  iovec front{};
  output_->gather(&front, 1);
  ByteView bytes(static_cast<const char*>(front.iov_base), front.iov_len);
  if (bytes.size() < std::min(kTlsWriteMax, output_->bytes()))
    bytes = {loop_.plain_buffer.get(), output_->peek(loop_.plain_buffer.get(), kTlsWriteMax)};
  size_t taken = 0;
  const auto outcome = tls_->write(bytes, loop_.read_buffer.get(), taken);
  loop_.counters.bytes_written.add(tls_->take_sent());
  switch (outcome) {
    case TlsSession::Outcome::ok:
      written(taken);
      return true;
    case TlsSession::Outcome::want_write:
      wait_writable();
      return true;
    default:
      if (tls_->os_error() != 0)
        write_failed(tls_->os_error());
      else
        finish(Error{port::net_errors::tls, peer_.address + ": " + tls_->failure(), 0});
      return false;
  }
}

void Socket::written(size_t size) {
  output_->consume(size);
  if (websocket_) websocket_->pong_ahead -= std::min(websocket_->pong_ahead, size);
}

void Socket::output_written() {
  if (output_) loop_.return_output(std::move(output_));
  if (phase_ != Phase::flushing) return;
  phase_ = Phase::draining;
  if (tls_) tls_->close_notify();
  ::shutdown(descriptor_, SHUT_WR);
  if (input_ended_) return finish(closed_here());
  wait_readable();
}

void Socket::write_failed(int os_error) {
  // The peer may have sent a reason before it closed: read that first. The socket is dead, so its input ends soon.
  bool dead = os_error == EPIPE || os_error == ECONNRESET;
  if (!dead || phase_ != Phase::open || paused_) return finish(net_error(peer_.address, os_error));
  write_error_ = os_error;
  output_->clear();
  wait_readable();
}

}  // namespace ph::io
