// ClientHistory: the connections of one MqttClient, and the messages that it has sent and received, with their times.
// The checks of a run compare the histories of all clients.
#pragma once

#include <optional>
#include <set>
#include <string>
#include <vector>

#include "base/time.h"
#include "codec/mqtt/reason.h"

namespace ph::sim {

inline constexpr Instant kNever = Instant{} + std::chrono::hours(1'000'000);

struct ClientOptions {
  std::string name;    // host and client id
  std::string filter;  // empty: no subscription
  uint8_t qos = 1;     // of the subscription
  bool durable = true;
  Duration pace{};          // that the client needs for each message before it acknowledges it
  std::string will_topic;   // empty: no will. The payload is will_token(), the QoS 2
  uint32_t will_delay = 0;  // seconds
  uint16_t keep_alive = 0;  // seconds
  Duration timeout = 6s;    // if the broker is silent for longer, the client drops the connection
  bool repeats_refused = false;
  uint32_t session_expiry = 86'400;  // seconds, of a durable session
  bool names_visits = false;         // the user name is will_token()
};

enum class Ending : uint8_t {
  none,
  dropped,        // the client closes the socket without DISCONNECT
  abandoned,      // the client leaves the socket open, so its next connection is a takeover
  disconnected,   // the client sends DISCONNECT
  session_ended,  // the same, with a session expiry of 0
  timeout,
  closed,  // by the broker or the network
};

/// One connection of a client, or an attempt.
struct Visit {
  std::string host;
  bool clean = false;
  bool sent_connect = false;
  bool session_present = false;
  Instant began{};
  Instant accepted = kNever;
  Instant subscribed = kNever;  // SUBACK
  Instant ended = kNever;
  Ending ending = Ending::none;
  bool reset = false;  // the connection ended with a TCP reset, which discards the bytes that were not read yet
  mqtt::ReasonCode reason = mqtt::ReasonCode::success;  // of the broker's CONNACK or DISCONNECT
};

struct Publication {
  std::string topic;
  std::string token;  // unique; the payload is the token, '|' and the filler. Empty: no payload
  size_t filler = 0;  // bytes
  uint8_t qos = 1;
  bool retain = false;
  std::optional<uint32_t> expiry{};  // seconds
  std::string correlation{};         // empty: none

  uint64_t sent = 0;  // times
  size_t first_visit = 0;
  size_t last_visit = 0;
  Instant first_sent = kNever;
  Instant acknowledged = kNever;
  bool refused = false;
};

/// A message for the application: a QoS 2 PUBLISH with a packet id that awaits PUBREL is not one.
struct Receipt {
  std::string topic;
  std::string token;
  uint8_t qos = 0;
  bool dup = false;
  size_t visit = 0;
  Instant at{};
  bool retain = false;
  std::string correlation{};
};

struct ClientHistory {
  ClientOptions options;
  std::vector<Visit> visits;
  std::vector<Publication> published;
  std::vector<Receipt> received;
  std::set<uint16_t> awaiting_release;       // packet ids
  std::set<uint16_t> of_ended_session;       // those among them that were open when the client ended its session
  std::vector<std::string> protocol_errors;  // of the broker

  std::string will_token(size_t visit) const { return options.name + ".will" + std::to_string(visit); }
};

}  // namespace ph::sim
