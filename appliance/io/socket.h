// Socket: one connection of a loop, over TCP or a Unix socket, with or without a PROXY header, TLS and WebSocket. The
// user has a ConnectionHandle. The socket lives as long as the handle, or until the loop releases it if there is no
// handle yet. Private to this room.
//
// Phases: connecting or [announcing ->], [waiting ->], [handshaking ->] [upgrading ->] open -> flushing -> draining ->
// closed, and from a failed handshake directly to draining. Announcing waits for a PROXY header, waiting for the peer's
// first bytes and its turn (admission.h), upgrading for a WebSocket request.
// The AcceptFn of an accepted socket is called when it is open, so a failed handshake needs no handler. Flushing writes
// queued output after close(). Draining has sent FIN and discards input until the peer's FIN, because the kernel would
// respond to late input with a reset that could destroy the last output. All phases except for open and closed have a
// deadline; an open socket has one while the kernel takes no more output.
//
// Handlers are called only from the loop: never inside connect(), send(), close() or a destructor. The loop's epoll
// watches the descriptor, level-triggered, from the first wait on. Waiting again needs no system call; an event without
// a waiting socket ends the watch until the next wait. If reading is paused, only the end of the peer is watched: a
// reset ends the connection at once. An idle plain connection uses only the memory of this object, without a buffer.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "base/limits.h"
#include "core/security/address.h"
#include "io/admission.h"
#include "io/loop_state.h"
#include "io/tls/tls_session.h"
#include "io/websocket.h"
#include "port/network.h"

namespace ph::io {

class Socket;

/// A listener's part that its accepted sockets share with it.
struct ListenerState {
  port::ListenOptions options;             // `live` is always there: accepted and not yet closed
  std::vector<security::Network> proxies;  // those of `options`, parsed
  port::AcceptFn accept;
  std::unique_ptr<Admission> admission;  // null: connections are served at once
  bool stopped = false;
};

/// Maximum of unconsumed input, unless the handler requested a longer frame (Consumed::wanted), whose length is then
/// the maximum. Exceeding it is an error of the handler: "net.too_long".
inline constexpr size_t kTailMax = limits::kFrameMax + kReadBufferBytes;

class ConnectionHandle final : public port::Connection {
 public:
  explicit ConnectionHandle(std::shared_ptr<Socket> socket) : socket_(std::move(socket)) {}
  ~ConnectionHandle() override;
  void send(Slice bytes) override;
  void send_copy(ByteView bytes) override;
  void answer(ByteView bytes) override;
  bool answers_full() const override;
  bool authenticated(ByteView name) override;
  size_t unsent_bytes() const override;
  void notify_below(size_t mark) override;
  void pause_reading(bool paused) override;
  void close(Duration linger) override;
  const port::Peer& peer() const override;
  uint64_t bytes_acked() const override;
  port::Transmission transmission() const override;

 private:
  std::shared_ptr<Socket> socket_;
};

// Large class: all layers of a connection share its buffers and its end.
class Socket final : public EventTarget, public std::enable_shared_from_this<Socket> {
 public:
  explicit Socket(LoopState& loop);
  ~Socket();

  // How it begins: one of the two. Neither calls a handler before the loop's next turn (connect) or before it returns
  // from AcceptFn (accepted).
  std::unique_ptr<port::Connection> connect(const port::Endpoint& to, port::ConnectOptions options,
                                            port::ConnectionHandler& handler);
  void accepted(int descriptor, port::Peer from, std::shared_ptr<ListenerState> listener);

  // For the handle.
  void send(Slice bytes);
  void send_copy(ByteView bytes);
  void answer(ByteView bytes);
  bool answers_full() const { return answers_full_; }
  bool authenticated(ByteView name);
  size_t unsent_bytes() const;
  void notify_below(size_t mark);
  void pause_reading(bool paused);
  void close(Duration linger);
  void abandon();
  const port::Peer& peer() const { return peer_; }
  port::Transmission transmission() const;

  // For the loop.
  void on_event(uint32_t events) override;
  void write_now();
  void handshake_now();
  /// Closes the connection if its context would refuse the peer now.
  void check_tls_peer(const port::TlsContext& context);
  /// The listener's Admission serves this connection now. False: the peer has gone.
  bool admitted();

 private:
  enum class Phase : uint8_t {
    connecting,
    announcing,
    waiting,
    handshaking,
    upgrading,
    open,
    flushing,
    draining,
    closed
  };
  struct Attempt;

  bool can_send() const { return phase_ <= Phase::open; }
  OutputQueue& output();
  /// Returns the queue for the user's output: the socket's output, or the content of WebSocket frames.
  OutputQueue& user_output();
  void mark_dirty();
  size_t unsent_answers() const;
  void set_paused(bool paused);
  /// Closes the connection when the peer acknowledges no output for LoopState::output_timeout.
  void watch_output();
  void look_at_output();
  uint64_t output_progress() const;

  void dial();
  void try_local();
  void connect_failed(Error why);
  void connected();
  void secure(const std::shared_ptr<port::TlsContext>& context, bool server, const std::string& server_name);
  void handshake_soon();
  void handshake_computed();
  void handshake_failed(std::string_view why, int os_error);
  void log_failed_handshake(std::string_view why);
  void opened(bool input_expected = false);
  void close_descriptor();

  // socket_layers.cc
  void read_announcement();
  void announced(std::string rest);
  void serve(std::string rest);
  /// Closes this connection if it has sent nothing, because its peer has too many of that kind.
  void make_room();
  void over_budget(Counter& counter, std::string_view why);
  void stream_ready(std::string rest);
  /// Takes bytes of the stream as the peer sent it, under TLS decrypted. Changes them in place.
  void ingest(char* bytes, size_t size);
  void upgrade_input(ByteView fresh);
  void refuse(const UpgradeAnswer& answer);
  void end_websocket(uint16_t code, Error why);
  void frame_output();

  void set_deadline(Duration after);
  /// Sets the deadline of the current step between accepting, or connecting, and open.
  void set_opening_deadline();
  void deadline_passed();

  void wait_readable();
  void wait_writable();
  void watch();
  void set_watched(uint32_t events);
  uint32_t wanted_events() const;
  /// Open, but reading is paused.
  bool unread() const { return phase_ == Phase::open && paused_ && !waiting_readable_; }
  void peer_seen_to_end(uint32_t events);
  bool input_waits() const;
  void readable();
  void writable();
  void read_once();
  void read_plain();
  void read_tls();
  void discard_input();
  /// Processes read bytes: `fresh` follows the content of tail_. Passes them to the handler when there are enough.
  void received(ByteView fresh);
  port::Consumed show(ByteView bytes);
  void show_tail_again();
  void drop_tail(size_t size);
  void end_of_input(std::string_view how);
  /// A layer's own end of the stream, a Close frame or close_notify, was read.
  void stream_ended();
  void read_failed(int os_error);
  bool write_plain();
  bool write_tls();
  void written(size_t size);
  void begin_flushing(Duration linger);
  void write_failed(int os_error);
  void output_written();

  void release();  // closes and lets go of everything; phase closed
  Error closed_here() const;
  void finish(Error why);
  void finish_later(Error why);

  LoopState& loop_;
  int descriptor_ = -1;
  uint32_t watched_ = 0;                // events watched by the loop's epoll; 0: the descriptor is not registered
  ConnectionHandle* handle_ = nullptr;  // null once the user destroyed it
  port::ConnectionHandler* handler_ = nullptr;
  std::unique_ptr<OutputQueue> output_;  // while something waits to be written
  std::string tail_;                     // input not consumed yet
  size_t requested_ = 0;                 // tail_ is not worth showing below this size
  size_t low_mark_ = 0;
  std::unique_ptr<LoopTimer> deadline_;
  std::unique_ptr<Attempt> attempt_;           // while connecting
  std::shared_ptr<TlsSession> tls_;            // null: plain. A thread of the HandshakeQueue may be using it
  std::unique_ptr<WebSocketState> websocket_;  // null: none
  std::unique_ptr<Error> why_;                 // error for on_close() after draining; null: closed_here
  std::shared_ptr<ListenerState> listener_;    // that accepted it
  PeerBudget::Place place_;                    // of an accepted socket
  port::Peer peer_;
  Instant open_by_{};    // if its options have such a bound
  Instant queued_at_{};  // since when its handshake waits for us
  int write_error_ = 0;  // the kernel refused a write; reported after the input is read to its end
  Phase phase_ = Phase::connecting;
  bool paused_ = false;        // by the user, or because of answers_full_
  bool paused_here_ = false;   // by the user
  bool answers_full_ = false;  // over port::kAnswersMax, and not yet below half of it
  bool dirty_ = false;
  bool waiting_readable_ = false;
  bool waiting_writable_ = false;
  bool notify_armed_ = false;
  bool handshake_queued_ = false;  // or on a thread of the HandshakeQueue
  bool handshake_begun_ = false;
  bool has_input_ = false;  // the peer sent a byte of its handshake
  bool showing_ = false;    // inside on_data
  bool reshow_posted_ = false;
  bool input_ended_ = false;
  bool end_due_ = false;  // stream_ended(), and tail_ is to be shown before
};

bool is_transient(int os_error);

/// Of a connection; accepted ones have them from the listening socket.
void set_stream_options(int descriptor);

}  // namespace ph::io
