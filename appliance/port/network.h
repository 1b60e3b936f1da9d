// Network: byte streams with limits. Links, MQTT and the simulator use the same Connection interface.
//
// A loop reads all readable sockets into one shared buffer and passes the bytes to the handler. The output of a
// connection is written once, gathered, at the end of each loop iteration.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"
#include "base/time.h"

namespace ph {
struct PathAttempt;
}

namespace ph::port {

/// "host:port" or "[v6]:port". Port 0 lets the kernel choose when listening. A host that begins with '/' is the path of
/// a Unix socket, whose port is 0. Its mode decides which users can connect; TLS is not used there.
struct Endpoint {
  std::string host;
  uint16_t port = 0;
  bool is_local() const { return host.starts_with('/'); }
  std::string to_string() const {
    if (is_local()) return host;
    return (host.find(':') == host.npos ? host : "[" + host + "]") + ":" + std::to_string(port);
  }
  auto operator<=>(const Endpoint&) const = default;
};

/// Parses "host:port", "127.0.0.1:1883" or "[::1]:3706". An empty host, from ":0" or "*:0", means all addresses. IPv6
/// addresses need brackets. Errors: "net.bad_address" with the reason.
Result<Endpoint> parse_endpoint(std::string_view text);

/// Error codes of on_close() and listen(). The detail has the address and the system's error message.
/// With `tls` and `proxy`, os_error is set if the network is the cause: ETIMEDOUT after a timeout.
namespace net_errors {
inline constexpr ErrorCode closed{"net.closed"};            // orderly close by the peer
inline constexpr ErrorCode closed_here{"net.closed_here"};  // after close()
inline constexpr ErrorCode refused{"net.refused"};          // no listener at the address
inline constexpr ErrorCode reset{"net.reset"};              // the peer or the network broke the connection
inline constexpr ErrorCode timeout{"net.timeout"};          // not connected within connect_timeout
inline constexpr ErrorCode name{"net.name"};                // the name could not be resolved
inline constexpr ErrorCode in_use{"net.in_use"};            // listen: the port is in use
inline constexpr ErrorCode too_long{"net.too_long"};  // the handler did not consume a frame that exceeds the maximum
inline constexpr ErrorCode failed{"net.failed"};      // other system errors
inline constexpr ErrorCode bad_address{"net.bad_address"};  // parse_endpoint
inline constexpr ErrorCode tls{"net.tls"};                  // handshake or record refused; reason in the detail
inline constexpr ErrorCode websocket{"net.websocket"};      // upgrade or frame refused; reason in the detail
inline constexpr ErrorCode proxy{"net.proxy"};      // no acceptable PROXY header, or the proxy made no connection
inline constexpr ErrorCode stalled{"net.stalled"};  // the peer took no output for kOutputStallTimeout
}  // namespace net_errors

/// Returns the cause of a failed connection for operators: "connection refused". The detail of the error begins with an
/// address, which the caller shows anyway.
std::string connection_cause(const Error& why);

/// Permitted use of a certificate, from its subject: O=posthouse with OU=node or OU=client. Only nodes can open links.
/// Each certificate of a fleet's issuer has the role edge: a node that only sends its own events.
enum class CertificateRole : uint8_t { none, node, client, edge };
inline constexpr size_t kAnswersMax = 1024 * 1024;    // unsent responses; above it, requests of the peer are not read
inline constexpr Duration kOutputStallTimeout = 30s;  // without an acknowledged output byte: closed and counted

/// Properties of the other end of a connection.
struct Peer {
  std::string address;  // "127.0.0.1:52114", "uid 1000"; the client's address if a PROXY header contains it
  Instant accepted{};  // accepted connections: time of the connect plus delays caused by this node; otherwise Instant{}
  bool encrypted = false;
  std::string certificate_name;  // of the peer's verified certificate; empty without one
  CertificateRole certificate_role = CertificateRole::none;
  std::string psk_identity;      // of the pre-shared key that the client used; empty without one
  std::optional<uint32_t> user;  // of the process at the other end of a Unix socket
  std::string certificate_key;   // fingerprint; only with the role edge
  std::string origin{};          // of the web page that has opened a WebSocket; empty for other clients
};

/// Result of a handler for the bytes it received.
struct Consumed {
  size_t bytes = 0;   // consumed from the front; the rest is passed again together with new bytes
  size_t wanted = 0;  // minimum number of bytes, including the rest, for the next call; 0: any
};

/// State of the output that the kernel has taken, and of its input.
struct Transmission {
  uint64_t acked = 0;               // see Connection::bytes_acked()
  bool pending = false;             // the peer's kernel has not acknowledged all of it
  unsigned repeats = 0;             // retransmissions or probes in a row without an answer
  std::optional<Duration> quiet{};  // since the peer's last bytes, also those of an incomplete frame; nullopt: unknown
};

class Connection;

class ConnectionHandler {
 public:
  virtual ~ConnectionHandler() = default;
  /// Connected, and verified if TLS is used. Always the first call, also for accepted sockets.
  virtual void on_open(Connection& connection) = 0;
  virtual Consumed on_data(Connection& connection, ByteView bytes) = 0;
  /// Runs once when unsent_bytes() falls to the mark of notify_below().
  virtual void on_drained(Connection&) {}
  /// If the peer resets while reading is paused: return true to receive the bytes already in the kernel buffer (at most
  /// one read buffer). Otherwise they are lost.
  virtual bool reads_after_reset() const { return false; }
  /// Return true if consumed bytes are processed only after reading resumes. An orderly close is then reported after
  /// them.
  virtual bool holds_input() const { return false; }
  /// Return true if reading is paused only to let other connections run, and resumes without an external event. A close
  /// by the peer is then reported after that.
  virtual bool waits_for_turn() const { return false; }
  /// Return how many bytes the next read should bring at most, at least 1. The rest waits in the kernel. With TLS, a
  /// read can bring one record more.
  virtual size_t read_max() const { return SIZE_MAX; }
  /// The last call; do not use the connection after it. If connecting fails, it is the only call. An orderly close by
  /// the peer has the code "net.closed".
  virtual void on_close(Connection& connection, const Error& why) = 0;
};

class Connection {
 public:
  /// Closes the socket immediately, without callbacks.
  virtual ~Connection() = default;
  /// Appends to the output, which is written at the end of the loop iteration. Never fails: errors are reported by
  /// on_close().
  virtual void send(Slice bytes) = 0;
  /// Copies small data (frame headers, acknowledgements) into an output buffer, without an allocation for each call.
  virtual void send_copy(ByteView bytes) = 0;
  /// Sends a response to a request of the peer. While more than kAnswersMax bytes of responses are unsent, the
  /// connection is not read, so a peer that does not read cannot cause unlimited output. Use send() for data that is
  /// limited by a window or queue; it does not count, otherwise two busy peers could both stop reading.
  virtual void answer(ByteView bytes) { send_copy(bytes); }
  /// Returns true if reading is stopped because of unsent responses. A handler that finds several requests in one
  /// on_data() checks this between them and returns; the remaining requests are passed again when the peer has read.
  virtual bool answers_full() const { return false; }
  /// Reports that the peer is authenticated as `name`: a certificate, pre-shared key or user. Empty: no credentials are
  /// required. Until this call the connection counts for the peer's address, which may have only few such connections
  /// (ListenOptions). Returns false if the listener is full and this peer has most of its connections; the handler must
  /// refuse the peer.
  virtual bool authenticated(ByteView /*name*/) { return true; }
  /// Reports that the server has refused this node for a reason that only an operator can remove. Call it before
  /// close(). The network of an upstream then pauses its attempts (service/events/upstream_network.h).
  virtual void refused(const std::string& /*reason*/) {}
  /// Reports that the server has taken events, or has answered a request as only the right one can. If a connection of
  /// an upstream ends without this call, the next one prefers another address.
  virtual void delivered() {}
  /// Returns true if the next connection of an upstream could have another address of the same name.
  virtual bool has_other_address() const { return false; }
  /// Returns the bytes that send() accepted and the kernel has not yet taken.
  virtual size_t unsent_bytes() const = 0;
  /// Requests on_drained() when unsent_bytes() <= mark.
  virtual void notify_below(size_t mark) = 0;
  /// Stops or resumes reading (back-pressure). A connection that is not read still ends if the peer resets it, or
  /// closes it without unread input; otherwise the close is reported after the unread input.
  virtual void pause_reading(bool paused) = 0;
  /// Sends queued output for at most `linger`, then closes. on_close() follows, but never inside this call.
  virtual void close(Duration linger = std::chrono::seconds(1)) = 0;
  virtual const Peer& peer() const = 0;
  /// Returns the bytes that the peer's kernel has acknowledged (Linux: tcpi_bytes_acked): progress on a slow link.
  virtual uint64_t bytes_acked() const = 0;
  virtual Transmission transmission() const { return {.acked = bytes_acked()}; }
};

/// Source of Peer::certificate_name: the CN of the subject, or the first alternative name of a type (RFC 5280 4.2.1.6).
enum class CertificateField : uint8_t { common_name, dns, email, uri };

/// Credentials of a connection; io/ defines it. Null: plain TCP.
class TlsContext;

/// An HTTP proxy that connects to the peer on request (CONNECT). It also looks up the name of the peer.
struct Proxy {
  Endpoint at;
  std::string authorization;  // the value of the field Proxy-Authorization; empty: none
  bool operator==(const Proxy&) const = default;
};

inline constexpr Duration kLookupTimeout = 15s;  // of a name; enough for two dead name servers

/// Enough for TLS over a round trip of 6 s with a few lost packets.
inline constexpr Duration kSlowHandshakeTimeout = 60s;

struct ConnectOptions {
  std::shared_ptr<TlsContext> tls;
  std::string server_name;                             // name that the peer's certificate must have; default: the host
  Duration connect_timeout = std::chrono::seconds(1);  // for each address of a name, without its lookup
  std::optional<Proxy> proxy{};
  Duration handshake_timeout{};  // for TLS, and for the response of a proxy; zero: the default of the loop
  // Not zero: while an attempt has no answer, a further one begins after this time, and the first answer wins. TCP
  // doubles the time between its SYNs, so a long connect_timeout alone would delay the end of an outage.
  Duration redial_after{};
  bool tcp_keepalive = true;            // false: the protocol has a heartbeat of its own
  std::shared_ptr<PathAttempt> path{};  // orders the addresses and limits the segments; null: as the system does
};

struct ListenOptions {
  std::shared_ptr<TlsContext> tls;
  // Further connections are closed immediately and counted. A peer with few connections may exceed the maximum by a
  // tenth. Connections of one address that are not authenticated may use at most a quarter.
  size_t connections_max = 10'000;
  std::shared_ptr<std::atomic<size_t>> live;  // open connections, shared with other listeners; may be null
  bool reuse_port = false;                    // one listening socket per worker
  bool joins = false;  // with reuse_port: another listener of this process already uses the address
  // Only binds the address, so that no other process can take it and later listeners of this process can join it. The
  // result may be destroyed on any thread.
  bool reserves = false;
  // Maximum number of new connections per second. Addresses take turns, and a connection is served only after its first
  // byte. 0: no limit.
  size_t accepts_a_second = 0;
  size_t idle_accepts_a_second = 0;  // a higher maximum for the time in which few TLS handshakes wait for a thread
  // The kernel keeps a new TCP connection until its first bytes arrive, for about a second at most. This saves a wakeup
  // if the protocol begins with a message of the client. Timeouts begin afterwards.
  bool defer_accept = false;
  bool proxy_protocol = false;  // each connection begins with a PROXY header (version 1 or 2), before TLS
  std::string websocket_path;   // not empty: accept WebSocket with the MQTT subprotocol at this path
  std::vector<std::string> websocket_origins;  // not empty: web origins that may connect; "*" matches within a label
  // From accept to on_open(), for PROXY header, TLS and WebSocket together. Waits for this node do not count.
  Duration open_timeout = kSlowHandshakeTimeout;
  CertificateField certificate_field = CertificateField::common_name;
  bool tcp_keepalive = true;           // false: the protocol has a heartbeat of its own
  std::vector<std::string> proxies{};  // with proxy_protocol, only these networks may connect; empty: all
};

class Listener {
 public:
  virtual ~Listener() = default;  // stops listening
  virtual Endpoint local() const = 0;
  /// Changes how connections are accepted from now on. `live`, `reuse_port`, `defer_accept` and the rate do not change.
  virtual void set_options(ListenOptions options) { (void)options; }
};

/// Creates the handler of an accepted connection and takes ownership of the connection. Runs before on_open(). Return
/// null to refuse the connection.
using AcceptFn = std::move_only_function<ConnectionHandler*(std::unique_ptr<Connection>&& connection)>;

/// Receives a datagram, and the address of its sender with the port.
using DatagramFn = std::move_only_function<void(ByteView datagram, const std::string& from)>;

class DatagramSocket {
 public:
  virtual ~DatagramSocket() = default;  // closes the socket; not inside its DatagramFn
  virtual Endpoint local() const = 0;
  /// Passes on the datagrams that the kernel holds now.
  virtual void drain() = 0;
  /// Returns the number of datagrams that the kernel has dropped because they were not read in time.
  virtual uint64_t dropped() = 0;
};

class Network {
 public:
  virtual ~Network() = default;
  /// Starts to connect; names are resolved off the loop. Calls the handler later, never inside this call.
  virtual std::unique_ptr<Connection> connect(const Endpoint& to, ConnectOptions options,
                                              ConnectionHandler& handler) = 0;
  /// Listens at all addresses of the host. An absent address or an unknown name is no error: the listener waits for it.
  virtual Result<std::unique_ptr<Listener>> listen(const Endpoint& at, ListenOptions options, AcceptFn accept) = 0;
  /// Receives UDP datagrams, and waits for an address as listen() does. Errors: net.*.
  virtual Result<std::unique_ptr<DatagramSocket>> receive_datagrams(const Endpoint& at, DatagramFn /*receive*/) {
    return fail(net_errors::failed, at.to_string() + ": this network has no datagrams");
  }
};

}  // namespace ph::port
