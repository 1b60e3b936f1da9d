// Client: the state of this node as a client of an MQTT broker. Pure: events, bytes and the time go in, effects come
// out.
//
// The driver (service/bridge/mqtt_upstream.cc) carries out the effects in their order. It writes record() whenever
// record_due() returns true, and calls record_written() when that is on disk. Messages wait for it (outbox.h).
//
// The session at the broker survives connections: the client id is fixed, and clean start is used only until the record
// has a session. If the broker has lost it, all messages that it did not complete are sent again, and
// counted as possible duplicates.
//
// The broker has `response_timeout` for each answer. The client then connects again, because MQTT repeats packets only
// on a new connection. Greeting, Pace and Suspects adapt the client to the limits that a broker does not announce.
//
// Received messages get their PUBACK or PUBREC when the driver calls stored(). Packet ids of QoS 2 stay in the inbox
// until the broker releases them; the driver stores them with the message, and deletes them before PUBCOMP.
//
// Record: u8 version 1, u8 1 if the broker has a session, varint number of filters, each sized; then the outbox.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <variant>
#include <vector>

#include "base/limits.h"
#include "base/metrics.h"
#include "base/random.h"
#include "base/time.h"
#include "codec/mqtt/packet.h"
#include "core/bridge/bridge_flag.h"
#include "core/bridge/greeting.h"
#include "core/bridge/outbox.h"
#include "core/bridge/pace.h"
#include "core/bridge/suspects.h"

namespace ph::bridge {

struct Subscription {
  std::string filter;
  uint8_t qos = 1;
};

struct ClientOptions {
  mqtt::Version version = mqtt::Version::v5;
  bool bridge_flag = false;  // 3.1.1: bit 7 of the protocol level, which means "no local" to some brokers
  std::string client_id;
  Duration keep_alive = 60s;
  uint32_t session_expiry = UINT32_MAX;  // seconds; this value means never
  Duration response_timeout = limits::kRequestTimeout;
  size_t packet_max = limits::kRecordMax - 128UL * 1024;  // received ones; a record adds its header and a longer topic
  std::vector<Subscription> subscriptions;
  bool clean_session = false;
  std::string state_topic{};  // gets "1" while the client is connected, and "0" as its will; empty: none
  // Limits of the broker, in addition to those that it announces.
  std::optional<size_t> in_flight_max{};
  size_t send_packet_max = SIZE_MAX;
  bool retain = true;
};

/// Credentials, which are read again for each connection.
struct Login {
  std::optional<std::string> username;
  std::optional<std::string> password;
};

struct Received {
  uint64_t connection = 0;  // on which it came
  uint16_t packet_id = 0;   // 0 for QoS 0
  uint8_t qos = 0;
  bool retain = false;
  std::string topic;
  Slice payload;
  std::optional<uint32_t> expiry;
  std::string properties;  // forwarded ones (mqtt::forwarded())
};

namespace effect {
struct Connect {};   // call opened() or closed()
struct Disconnect {  // closed() must not follow
  std::string reason;
  bool login_refused = false;
};
struct Send {
  std::string bytes;
  Slice payload;        // behind them
  bool answer = false;  // to a packet of the broker, which must not cause unlimited output (port::Connection::answer())
};
struct Store {  // the message, with the packet id for QoS 2 in the same commit; then call stored()
  Received message;
};
struct Release {  // delete the stored packet id, then call released()
  uint16_t packet_id = 0;
};
/// The broker has begun a new session. Delete all stored packet ids, then call reset_done().
struct Reset {
  bool retains = false;  // it takes retained messages
};
}  // namespace effect
using Effect =
    std::variant<effect::Connect, effect::Disconnect, effect::Send, effect::Store, effect::Release, effect::Reset>;

struct ClientStats {
  uint64_t published = 0;
  uint64_t refused = 0;
  uint64_t received = 0;
  uint64_t repeated = 0;
  uint64_t sessions_lost = 0;
  uint64_t timeouts = 0;
  uint64_t unreadable = 0;

  using Self = ClientStats;
  static constexpr Metric<Self> kMetrics[] = {
      PH_METRIC(published, {"bridge_published_total", "PUBLISH packets sent to the broker."}),
      PH_METRIC(refused, {"bridge_refused_total", "Messages that the broker refused."}),
      PH_METRIC(received, {"bridge_received_total", "Messages received from the broker."}),
      PH_METRIC(repeated, {"bridge_repeated_total", "Messages with QoS 2 that were received again and not stored."}),
      PH_METRIC(sessions_lost,
                {"bridge_sessions_lost_total", "Connections for which the broker had lost the session."}),
      PH_METRIC(timeouts, {"bridge_acknowledgement_timeouts_total",
                           "Connections that ended because the broker did not acknowledge a message."}),
      PH_METRIC(unreadable, {"bridge_unreadable_total",
                             "Messages of the broker that were dropped because they were too long or invalid."}),
  };
};
static_assert(all_declared<ClientStats>());

class Client {  // Large class: each input and effect of a connection is a function
 public:
  enum class State : uint8_t { idle, connecting, handshaking, preparing, ready };
  static constexpr uint16_t kReceiveMax = 100;  // messages that the broker may send before an acknowledgement
  static constexpr size_t kInFlightMax = 1000;  // of our messages; a broker of version 5 may have a smaller maximum
  static constexpr size_t kInFlightMaxV3 = 16;  // with QoS 1: the limit of Azure IoT Hub
  static constexpr size_t kAliasesMax = 32;
  static constexpr Duration kStableAfter = 10s;  // a connection that lasts so long resets the back-off

  /// `random` must outlive the client.
  Client(ClientOptions options, Random& random);
  /// Continues with the state of an earlier process. `packet_ids`: stored ones of received messages. Returns false if
  /// the record is damaged; the client then begins with a new session.
  bool load(ByteView record, const std::vector<uint16_t>& packet_ids);

  void start(Instant now);
  /// Sends no further messages. Acknowledgements are still processed.
  void finish() { finishing_ = true; }
  /// Ends the connection in order. Call it last.
  void stop();

  /// Returns true if record() is to be written. One write is under way at a time.
  bool record_due() const { return !writing_ && (revision_ != saving_ || outbox_.changed()); }
  std::string record(bool clean = false);
  void record_written(Instant now);

  // --- the connection
  void opened(const Login& login, Instant now);
  /// `by_peer`: the peer has closed or reset the connection.
  void closed(const std::string& reason, Instant now, bool by_peer = false);
  /// The peer's kernel has acknowledged `bytes` of this connection. Call it before tick(), for slow links.
  void transmitted(uint64_t bytes, Instant now);
  void set_rate(const Rate& rate) { pace_.configure(rate); }
  /// Returns the processed bytes, and the size of an incomplete packet.
  std::pair<size_t, size_t> receive(ByteView bytes, Instant now);
  Instant deadline() const;
  void tick(Instant now);

  // --- received messages
  void stored(const Received& message);
  void released(uint16_t packet_id);
  void reset_done(Instant now);

  /// Sends the messages of the outbox; call it after changes of the outbox.
  void pump(Instant now);
  Outbox& outbox() { return outbox_; }
  const Outbox& outbox() const { return outbox_; }

  std::vector<Effect> take_effects() { return std::exchange(effects_, {}); }
  State state() const { return state_; }
  /// Returns a problem that does not end the connection, such as a refused subscription; empty if there is none.
  std::string trouble() const;
  const ClientStats& stats() const { return stats_; }

 private:
  enum class Inbox : uint8_t { storing, stored, releasing };
  struct InboxEntry {
    Inbox state = Inbox::storing;
    uint64_t connection = 0;  // on which the message came; 0: of an earlier process
  };
  /// A PUBLISH or PUBREL of this connection.
  struct Awaited {
    uint16_t id = 0;
    uint64_t bytes = 0;  // that may still be on their way
  };
  /// The possible cause of the end of a connection.
  enum class Cause : uint8_t { other, packet, message, silence };

  void send(std::string bytes, Slice payload = {});
  template <class Packet>
  void send_packet(const Packet& packet);
  void send_ack(mqtt::PacketType type, uint16_t id, mqtt::ReasonCode reason = mqtt::ReasonCode::success);
  void fail(std::string reason, Instant now, Cause cause = Cause::other);
  void end(const std::string& reason, Cause cause, Instant now);
  void connect_again(Instant now);
  bool blame(const std::string& reason, Cause cause, Instant now);
  void strike(const Suspects::Strike& strike, const std::string& reason, Instant now);
  void await(uint16_t id, size_t bytes, Instant now);
  Instant answer_due() const;
  std::optional<size_t> skip_publish(ByteView bytes);
  void on_disconnect(const mqtt::Disconnect& packet, Instant now);
  void on_refusal(const mqtt::Ack& packet, Instant now);
  Instant ping_due() const;
  void on_packet(const mqtt::Packet& packet, mqtt::PacketType type, Instant now);
  void on_connack(const mqtt::Connack& packet, Instant now);
  void on_publish(const mqtt::Publish& packet, Instant now);
  void on_ack(const mqtt::Ack& packet, Instant now);
  void on_greeted(Greeting::Kind kind, const std::vector<mqtt::ReasonCode>& reasons);
  void prepared(Instant now);
  void greet(Instant now);
  Outbox::Sent publish(const Message& message, uint16_t id, uint8_t qos, bool again, Instant now);

  ClientOptions options_;
  Random& random_;
  Outbox outbox_;
  Suspects suspects_{outbox_};
  Greeting greeting_;
  Pace pace_;
  BridgeFlag bridge_flag_;
  std::map<uint16_t, InboxEntry> inbox_;  // QoS 2, by packet id
  std::set<std::string> filters_;         // that the session at the broker may have
  bool has_session_ = false;
  uint64_t revision_ = 1;  // of the record without the outbox
  uint64_t saving_ = 0;
  uint64_t saved_ = 0;
  bool writing_ = false;
  bool finishing_ = false;

  State state_ = State::idle;
  uint64_t connection_ = 0;
  bool resetting_ = false;
  unsigned unanswered_ = 0;  // CONNECT packets; the broker may have begun a session for each
  bool doubtful_ = false;    // the session may have begun with one of them
  unsigned failures_ = 0;    // consecutive connections
  Instant retry_at_{};
  std::optional<Instant> connected_at_;
  Instant step_by_ = Instant::max();  // while a step of the handshake is awaited
  Instant sent_at_{};
  Instant received_at_{};
  std::deque<Awaited> awaited_;          // oldest first; only the first one is certainly without an answer
  Instant waits_since_{};                // for the first of them
  std::optional<Duration> latency_;      // the longest recent wait
  std::optional<uint64_t> transmitted_;  // at the last look during that wait
  size_t skipped_ = 0;                   // bytes of an unreadable message that are still to come
  std::optional<Instant> ping_at_;
  Instant paused_until_{};  // after a temporary refusal
  Instant pump_at_ = Instant::max();
  std::string trouble_;  // of messages

  // Limits of the broker.
  Duration keep_alive_{};
  size_t in_flight_max_ = kInFlightMax;
  size_t send_packet_max_ = SIZE_MAX;
  uint8_t qos_max_ = 2;
  bool retain_available_ = true;
  size_t aliases_max_ = 0;
  std::map<std::string, uint16_t, std::less<>> aliases_;

  std::vector<Effect> effects_;
  ClientStats stats_;
};

/// Returns the cause for people: name of the reason code, reason string and server reference of the broker.
std::string describe(mqtt::ReasonCode reason, const mqtt::Properties& properties);

}  // namespace ph::bridge
