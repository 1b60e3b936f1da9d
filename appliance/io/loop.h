// IoLoop: the event loop of a thread with its sockets and timers, on one epoll. Implements port::Loop and
// port::Network. All objects that a loop creates (connections, listeners, timers) belong to its thread, and must be
// destroyed before the loop.
//
// Data path: an iteration processes ready sockets, posted tasks and expired timers. Each readable socket is read once,
// into the loop's one buffer, and its handler parses all complete frames. The output is written at the end of the
// iteration, with one gathered sendmsg per connection. TLS handshakes continue after the handlers, kHandshakesPerTurn
// per iteration, and other threads do their arithmetic, so that thousands of new clients cannot delay existing ones.
//
// Limits: one read buffer per connection and iteration; the mailbox (kMailboxMax tasks: other threads then wait at most
// kMailboxWait, which is counted); an incomplete frame (kTailMax); connections per listener. Without free descriptors,
// accepting pauses for kAcceptPause, which is counted and logged.
//
// Any thread may call post() and stop(); call everything else on the loop's thread, or while no thread runs it.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>

#include "base/metrics.h"
#include "port/loop.h"
#include "port/network.h"

namespace ph::io {

inline constexpr size_t kReadBufferBytes = 256 * 1024;
inline constexpr int kHandshakesPerTurn = 2;
inline constexpr size_t kMailboxMax = 65'536;
inline constexpr Duration kMailboxWait = 100ms;
inline constexpr Duration kAcceptPause = 100ms;
inline constexpr Duration kHandshakeTimeout = 10s;

/// Statistics of a loop. All threads may read them.
struct LoopCounters {  // Large class: one member per metric
  Counter turns;
  Counter bytes_read;     // from the kernel: ciphertext under TLS
  Counter bytes_written;  // to the kernel
  Counter writes;         // sendmsg calls
  Counter accepted;
  Counter refused_full;         // listener at connections_max
  Counter refused_by_handler;   // AcceptFn returned null
  Counter accept_pauses;        // out of descriptors
  Counter refused_descriptors;  // accepted from the reserve, and closed: part of those
  Counter ended_unread;         // the peer went while reading was paused, and was noticed by that alone
  Counter answer_pauses;        // times that reading stopped because the peer did not read answers
  Counter outputs_stalled;      // connections closed because the peer took no output
  Counter refused_peer;         // one peer had too many connections that were not authenticated
  Counter silent_closed;        // accepted, and closed because the peer sent nothing
  Counter refused_input;        // closed because unfinished frames of one peer took too much memory
  Counter refused_handshakes;   // closed because an earlier TLS handshake of the peer took too much CPU time
  Counter connected;
  Counter connect_failures;
  Counter handshakes;        // TLS, completed
  Counter handshakes_begun;  // by the first byte of the peer, or by us
  Counter tls_resumed;
  Counter tls_by_libcrypto;
  Counter tls_by_mbedtls;
  Counter handshake_failures;
  Counter clients_refused_by_tls;  // the part of them on accepted sockets whose peer had sent data
  Counter tls_peers_closed;
  Counter upgrades;  // WebSocket, completed
  Counter upgrade_failures;
  Counter websocket_faults;               // open ones that broke the protocol
  Counter proxy_failures;                 // no acceptable PROXY header
  Counter tasks;                          // posted and run
  std::atomic<uint64_t> mailbox_full{0};  // posts by other threads that had to wait

  using Self = LoopCounters;
  static constexpr Metric<Self, Counter> kMetrics[] = {
      PH_METRIC(turns, {"loop_iterations_total", "Iterations of the event loop."}),
      PH_METRIC(bytes_read, {"network_received_bytes_total", "Bytes read from sockets, with TLS."}),
      PH_METRIC(bytes_written, {"network_sent_bytes_total", "Bytes written to sockets, with TLS."}),
      PH_METRIC(writes, {"network_writes_total", "Calls of sendmsg."}),
      PH_METRIC(accepted, {"network_accepted_total", "Accepted connections."}),
      PH_METRIC(refused_full,
                {"network_refused_full_total", "Connections refused because a listener had its maximum."}),
      PH_METRIC(refused_by_handler, {"network_refused_total", "Accepted connections that were closed at once."}),
      PH_METRIC(accept_pauses, {"network_accept_pauses_total", "Pauses of accepting because no descriptor was free."}),
      PH_METRIC(refused_descriptors,
                {"network_refused_descriptors_total", "Connections closed because no descriptor was free."}),
      PH_METRIC(ended_unread, {"network_ended_unread_total", "Peers that disconnected while reading was paused."}),
      PH_METRIC(answer_pauses,
                {"network_answer_pauses_total", "Pauses of reading because the peer did not read answers."}),
      PH_METRIC(outputs_stalled,
                {"network_outputs_stalled_total", "Connections closed because the peer did not read."}),
      PH_METRIC(refused_peer,
                {"network_refused_peer_total", "Connections refused because one peer had too many without a login."}),
      PH_METRIC(silent_closed,
                {"network_silent_closed_total", "Accepted connections closed because the peer sent nothing."}),
      PH_METRIC(refused_input, {"network_refused_input_total",
                                "Connections closed because incomplete frames of one peer used too much memory."}),
      PH_METRIC(refused_handshakes,
                {"network_refused_handshakes_total",
                 "Connections closed because an earlier TLS handshake of the peer used too much CPU time."}),
      PH_METRIC(connected, {"network_connected_total", "Outgoing connections."}),
      PH_METRIC(connect_failures, {"network_connect_failures_total", "Outgoing connections that failed."}),
      {&Self::handshakes, "tls_handshakes", {"tls_handshakes_total", "Completed TLS handshakes."}},
      PH_METRIC(handshakes_begun, {"tls_handshakes_begun_total", "TLS handshakes begun."}),
      PH_METRIC(tls_resumed, {"tls_resumed_total", "Completed TLS handshakes that resumed a session."}),
      PH_METRIC(tls_by_libcrypto,
                {"tls_by_libcrypto_total", "TLS connections encrypted by libcrypto: AES-GCM, ChaCha20."}),
      PH_METRIC(tls_by_mbedtls,
                {"tls_by_mbedtls_total", "TLS connections encrypted by mbedTLS: other, slower ciphers."}),
      {&Self::handshake_failures, "tls_failures", {"tls_handshake_failures_total", "Failed TLS handshakes."}},
      PH_METRIC(clients_refused_by_tls, {"tls_clients_refused_total",
                                         "Failed TLS handshakes of accepted connections whose peer had sent data."}),
      PH_METRIC(tls_peers_closed,
                {"tls_peers_closed_total", "TLS connections closed because a reload refuses their peer."}),
      {&Self::upgrades, "websocket_upgrades", {"websocket_upgrades_total", "Accepted WebSocket connections."}},
      {&Self::upgrade_failures,
       "websocket_refused",
       {"websocket_refused_total", "Requests that were no WebSocket upgrade."}},
      PH_METRIC(websocket_faults,
                {"websocket_faults_total", "WebSocket connections closed because of invalid frames."}),
      {&Self::proxy_failures,
       "proxy_refused",
       {"proxy_refused_total", "Connections without an acceptable PROXY header."}},
      PH_METRIC(tasks, {"loop_tasks_total", "Tasks run by the event loop."}),
  };
};
static_assert(all_declared<LoopCounters>(sizeof(LoopCounters::mailbox_full)));

struct LoopState;

class IoLoop final : public port::Loop, public port::Network {
 public:
  IoLoop();
  ~IoLoop() override;
  IoLoop(const IoLoop&) = delete;
  IoLoop& operator=(const IoLoop&) = delete;

  /// Runs the loop on the calling thread until stop(). Earlier output is still passed to the kernel.
  void run();
  /// Ends run(), from any thread, for good.
  void stop();
  /// Runs iterations until `done` returns true; returns false after `bound`. For start, shutdown and tests.
  bool run_until(const std::function<bool()>& done, Duration bound);

  Instant now() const override;
  Instant exact_now() const override;
  WallTime wall_now() const override;
  std::unique_ptr<port::Timer> make_timer() override;
  void post(port::Task task) override;
  Random& random() override;

  std::unique_ptr<port::Connection> connect(const port::Endpoint& to, port::ConnectOptions options,
                                            port::ConnectionHandler& handler) override;
  /// Host: empty (every address, IPv6 and IPv4), an address, or a name. listen_address.h has the rules.
  Result<std::unique_ptr<port::Listener>> listen(const port::Endpoint& at, port::ListenOptions options,
                                                 port::AcceptFn accept) override;
  Result<std::unique_ptr<port::DatagramSocket>> receive_datagrams(const port::Endpoint& at,
                                                                  port::DatagramFn receive) override;

  /// Sets the timeout for the TLS handshake of an outgoing connection, and for the first byte at a listener with
  /// `accepts_a_second`; default 10 s. Applies to steps that begin later.
  void set_handshake_timeout(Duration timeout);

  /// Time after which a connection is closed if its peer takes no output; default port::kOutputStallTimeout.
  void set_output_timeout(Duration timeout);

  /// Closes the TLS connections that the present files of their contexts would refuse. Call it on the loop.
  void check_tls_peers();

  const LoopCounters& counters() const;
  /// For this room's other files.
  LoopState& state();

 private:
  std::unique_ptr<LoopState> state_;
};

}  // namespace ph::io
