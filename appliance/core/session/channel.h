// Channel: the protocol state of one connection, from its first byte to its last. A pure core: bytes, `now` and the
// broker's answers go in; packets to send and questions to the broker come out through ChannelHost, at once and with
// views into the read buffer (a QoS 0 PUBLISH allocates nothing here).
//
//   waiting (for CONNECT) -> opening (the broker looks for the session) -> open -> closed
//   Enhanced authentication: opening -> authenticating (for AUTH) -> opening, as often as the broker calls challenge();
//   AUTH while open authenticates again (section 4.12).
//
// While opening, reading is paused, and packets that were read already are held. PUBACK and PUBREC leave in the order
// of their PUBLISHes [MQTT-4.6.0-2, MQTT-4.6.0-3], although the answers may come in another order: each waits in acks_
// for those before it. A Channel stays on the worker of its connection. It has a session between accept() and on_end().
//
// Some devices repeat their unacknowledged messages each second. A copy of a message in acks_ is ignored, because that
// acknowledgement answers both; a second one could arrive when the client uses the packet id for its next message.
//
// Version 3.x has no negative acknowledgement, so a refusal closes the connection, and the client sends all its
// unacknowledged messages again. Those that are stored would then arrive twice. So after a refusal the channel takes
// no further message with QoS 1 or 2, and closes only when it has acknowledged all that were stored.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "codec/mqtt/text.h"
#include "core/session/limits.h"
#include "core/session/packet_observer.h"
#include "core/session/session.h"

namespace ph::session {

struct ChannelLimits : ConnectionLimits {
  bool asks_first = false;     // ready_for() is called
  bool enhanced_auth = false;  // a CONNECT with an authentication method is accepted, and on_auth() is called
};

/// The end of a connection, for its session.
struct ChannelEnd {
  enum class By : uint8_t { broker, client, network };  // the client: with DISCONNECT
  By by = By::broker;
  bool publish_will = true;                  // false after a normal DISCONNECT
  std::optional<uint32_t> session_expiry{};  // new value from DISCONNECT
  ReasonCode reason = ReasonCode::success;
  bool after_refusal = false;  // of version 3.x: the last acknowledgements have to reach the client
};

/// A packet that is refused, because it is malformed, breaks the protocol or exceeds a limit.
struct BadPacket {
  ReasonCode reason = ReasonCode::malformed_packet;
  mqtt::Frame frame;          // its body may be incomplete; type and size are 0 if unknown
  std::string_view detail{};  // empty: the reason says all that the channel knows
};

class ChannelHost : public Output {
 public:
  /// Sends the answer to a packet of the client. Unlike messages, no queue or window bounds answers: the connection
  /// does (port/network.h).
  virtual void send_answer(ByteView bytes) { send_copy(bytes); }
  /// Answer, now or later, with Channel::accept() or refuse(). Views are valid during the call.
  virtual void on_connect(const mqtt::Connect& connect) = 0;
  /// Routes a message. Its topic is resolved and valid, and it is no repetition. Returns the reason code of the
  /// acknowledgement; nullopt: Channel::answer() follows (QoS 1 and 2 only).
  virtual std::optional<ReasonCode> on_publish(const mqtt::Publish& publish) = 0;
  /// Returns whether a PUBLISH or SUBSCRIBE can be handled now. If not, the channel handles no packet until
  /// Channel::go_on(), which begins with this packet and calls ready_for() again.
  virtual bool ready_for(const mqtt::Publish&) { return true; }
  virtual bool ready_for(const mqtt::Subscribe&) { return true; }
  /// Answer, now or later, with Channel::suback() or unsuback().
  virtual void on_subscribe(const mqtt::Subscribe& subscribe) = 0;
  virtual void on_unsubscribe(const mqtt::Unsubscribe& unsubscribe) = 0;
  /// AUTH of the method that CONNECT named. Answer, now or later, with challenge(), and at last accept() or refuse();
  /// for a client that is in, reauthenticated() or kick(). Views are valid during the call.
  virtual void on_auth(const mqtt::Auth& auth) { (void)auth; }
  /// A QoS 2 message was released. True: PUBCOMP has to wait, Channel::pubcomp() sends it.
  virtual bool delays_pubcomp(uint16_t packet_id, ReasonCode reason) = 0;
  /// Is called in any state, before the packet is refused or ends the connection. Views are valid during the call.
  virtual void on_bad_packet(const BadPacket& /*packet*/) {}
  /// Is called before the connection is closed at Channel::deadline().
  virtual void on_timeout() {}
  /// Returns the time since the last bytes, which may be those of an incomplete packet; nullopt: unknown.
  virtual std::optional<Duration> quiet_time() const { return std::nullopt; }
  /// The last call about the session: detach it. Made once for each accept(), never without.
  virtual void on_end(const ChannelEnd& end) = 0;
  /// Between packets: true, and others have waited long enough. Nothing is taken any more until
  /// Channel::resume_slice().
  virtual bool time_slice_expired() { return false; }
  virtual void pause_reading(bool paused) = 0;
  /// Close the socket once everything is sent. The channel takes no more input.
  virtual void close() = 0;
};

/// The content of CONNACK.
struct Acceptance {
  bool session_present = false;
  ByteView assigned_client_id;             // empty: the client chose its own
  std::optional<uint32_t> session_expiry;  // if it differs from the client's value
  ByteView authentication_data;            // last message of an enhanced authentication
  ByteView response_information;           // for clients that request it; empty: none
  ByteView mountpoint;                     // prefix that the broker adds to the client's topics
};

class Channel {  // Large class: one protocol state machine
 public:
  Channel(ChannelHost& host, const ChannelLimits& limits, Counters& counters, Instant now)
      : host_(host), limits_(limits), counters_(counters), asks_first_(limits.asks_first), last_input_(now) {}

  struct Consumed {
    size_t bytes = 0;
    size_t wanted = 0;  // as port::Consumed
  };
  Consumed input(ByteView bytes, Instant now);
  /// The socket is gone.
  void lost();
  /// To be called at deadline() or later.
  void tick(Instant now);
  Instant deadline() const;

  // --- the broker's answers
  void accept(Session& session, const Acceptance& acceptance, Instant now);
  void refuse(ReasonCode reason, ByteView server_reference = {});
  /// The next step of an enhanced authentication: AUTH with the data; on_auth() has the client's answer.
  void challenge(ByteView data);
  /// The client has authenticated again.
  void reauthenticated(ByteView data);
  /// Sends the acknowledgement of a message for which on_publish() returned nullopt. Call Session::taken() before.
  void answer(uint16_t packet_id, uint8_t qos, ReasonCode reason);
  void pubcomp(uint16_t packet_id, ReasonCode reason);
  void suback(uint16_t packet_id, std::vector<ReasonCode> reasons);
  void unsuback(uint16_t packet_id, std::vector<ReasonCode> reasons);
  /// The broker ends the connection: takeover, shutdown, a bound. DISCONNECT with the reason in version 5.
  void kick(ReasonCode reason, ByteView server_reference = {});
  /// Back-pressure from where messages go.
  void hold_back(bool on) { set_pause(kPauseTarget, on); }
  bool held_back() const { return (paused_ & kPauseTarget) != 0; }
  /// Packets that were taken and wait for the session, an answer or a turn.
  bool holds_input() const { return state_ != State::closed && paused_ != 0 && !held_.empty(); }
  bool waits_for_turn() const { return paused_ == kPauseSlice; }
  /// Continues after ready_for() returned false.
  void go_on(Instant now);
  /// Changes whether ready_for() is called. The other limits hold for the whole connection, because CONNACK named them.
  void set_asks_first(bool on) { asks_first_ = on; }
  /// After time_slice_expired(): the others had their turn.
  void resume_slice(Instant now) { resume(kPauseSlice, now); }
  /// Takes no further packet until speed_up(), not even one that has been read already.
  void slow_down() { set_pause(kPauseSlow, true); }
  void speed_up(Instant now) { resume(kPauseSlow, now); }
  /// The client has sent more than its rate: reading waits.
  void throttle(bool on) { set_pause(kPauseRate, on); }

  /// Shows each received packet to an observer, until this is called with null.
  void observe(PacketObserver* observer) { observer_ = observer; }

  Session* session() { return session_; }
  Version version() const { return version_; }
  bool open() const { return state_ == State::open; }
  bool opening() const { return state_ == State::opening; }
  bool closed() const { return state_ == State::closed; }
  /// Returns the keep-alive in seconds; 0: none.
  uint16_t keep_alive() const { return keep_alive_; }

 private:
  enum class State : uint8_t { waiting, opening, authenticating, open, closed };
  enum Pause : uint8_t {
    kPauseOpening = 1,
    kPauseAcks = 2,
    kPauseTarget = 4,
    kPauseRate = 8,
    kPauseAsking = 16,
    kPauseSlice = 32,
    kPauseSlow = 64
  };
  static constexpr uint8_t kBetweenPackets = kPauseSlice | kPauseSlow;  // these also stop packets that have been read
  struct PendingAck {
    uint16_t packet_id = 0;
    uint8_t qos = 0;
    bool ready = false;
    ReasonCode reason = ReasonCode::success;
  };

  Consumed take_packets(ByteView bytes, Instant now);
  Consumed take_held(ByteView more, Instant now);
  void on_frame(const mqtt::Frame& frame, Instant now);
  void on_first(const mqtt::Frame& frame);
  ReasonCode on_connect(const mqtt::Connect& connect);
  ReasonCode on_publish(mqtt::Publish& publish);
  ReasonCode resolve_alias(mqtt::Publish& publish);
  Counter& refused_for(ReasonCode reason) const;
  bool format_broken(const mqtt::Properties& properties, ByteView payload) const;
  ReasonCode on_ack(mqtt::PacketType type, uint16_t packet_id, ReasonCode reason, Instant now);
  ReasonCode on_other(const mqtt::Frame& frame);
  void on_authenticating(const mqtt::Frame& frame);
  ReasonCode on_auth(const mqtt::Auth& auth);
  void send_auth(ReasonCode reason, ByteView data);
  ReasonCode on_disconnect(const mqtt::Disconnect& disconnect);
  template <class P>
  bool taken_now(const P& packet);
  void send_ack(mqtt::PacketType type, uint16_t packet_id, ReasonCode reason);
  void push_ack(PendingAck ack);
  void flush_acks();
  void fail(const BadPacket& packet);
  void finish(const ChannelEnd& end);
  void set_pause(Pause why, bool on);
  void resume(Pause why, Instant now);
  /// False if the client has no room for it: then it is not sent [MQTT-3.1.2-24], and an open connection ends.
  template <class P>
  bool send(const P& packet);
  /// Sends CONNACK or DISCONNECT, with the Server Reference if the client has room for it.
  template <class P>
  void send_last(const P& packet, ByteView server_reference);

  ChannelHost& host_;
  const ChannelLimits& limits_;
  Counters& counters_;
  Session* session_ = nullptr;
  PacketObserver* observer_ = nullptr;
  State state_ = State::waiting;
  Version version_ = Version::v5;
  uint8_t paused_ = 0;
  bool asks_first_ = false;
  bool asking_ = false;                       // the packet at the front of held_ waits for ready_for()
  ReasonCode refusal_ = ReasonCode::success;  // an error: the connection closes for it once acks_ is empty
  bool bridge_ = false;                       // mqtt::Connect::bridge
  bool response_information_asked_ = false;
  uint16_t keep_alive_ = 0;  // seconds, as the server counts it
  uint16_t keep_alive_asked_ = 0;
  uint32_t session_expiry_ = 0;  // as asked in CONNECT
  std::string auth_method_;      // named in CONNECT; empty: none
  bool auth_asked_ = false;      // a challenge awaits the client's answer
  Attachment attachment_;
  Instant last_input_;
  std::string held_;        // input that came while opening or asking, and the rest of a packet
  size_t held_wanted_ = 0;  // held_ has no whole packet before it is so long
  std::vector<std::string> aliases_;
  size_t alias_bytes_ = 0;
  Ring<PendingAck> acks_;
};

}  // namespace ph::session
