// `posthouse publish` and `subscribe`: MQTT clients of the broker on this machine. They connect to its Unix socket, so
// they need no password and work with every configuration of listeners and rules.
#include <fmt/core.h>
#include <poll.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <boost/json.hpp>
#include <cstdio>
#include <filesystem>
#include <memory>
#include <span>

#include "base/base64.h"
#include "base/counted.h"
#include "base/printable.h"
#include "cli/cli.h"
#include "cli/node.h"
#include "cli/verbs.h"
#include "codec/mqtt/packet.h"
#include "codec/mqtt/text.h"
#include "core/settings/paths.h"
#include "io/input_lines.h"
#include "io/loop.h"
#include "io/text_file.h"
#include "service/admin/json_text.h"

namespace ph::cli {
namespace {

constexpr ErrorCode kNoBroker{"mqtt.unreachable"};
constexpr ErrorCode kRefusedByBroker{"mqtt.refused"};
constexpr ErrorCode kNoResponse{"mqtt.timeout"};
constexpr ErrorCode kBadMessage{"cli.bad_input"};
constexpr Duration kResponseTimeout = 10s;
constexpr uint16_t kKeepAliveSeconds = 60;
constexpr size_t kPacketMax = 256UL * 1024 * 1024;  // of the protocol

struct MessageOptions : NodeOptions {
  std::string topic;
  std::optional<std::string> payload;
  std::vector<std::string> filters;
  int qos = 1;
  bool retain = false;
  bool lines = false;
  std::optional<uint64_t> count;
};

/// One MQTT 5 connection. The calling thread runs the loop while it waits.
class LocalClient final : public port::ConnectionHandler {
 public:
  using OnMessage = std::function<void(const mqtt::Publish&)>;

  explicit LocalClient(OnMessage on_message = {}) : on_message_(std::move(on_message)), ping_(loop_.make_timer()) {}

  Result<> connect(const std::string& socket) {
    connection_ = loop_.connect({socket, 0}, {}, *this);
    PH_ASSIGN(const mqtt::ReasonCode reason, response());
    return accepted(reason, "connection");
  }

  /// Sends at most window() messages at once, and returns the reason code of each acknowledgement.
  Result<std::vector<mqtt::ReasonCode>> publish(mqtt::Publish message, std::span<const ByteView> payloads) {
    PH_ASSERT(payloads.size() <= window_, "the broker accepts all messages without an answer");
    reasons_.assign(payloads.size(), mqtt::ReasonCode::success);
    unanswered_ = message.qos > 0 ? payloads.size() : 0;
    std::string out;
    for (const ByteView payload : payloads) {
      message.payload = payload;
      if (message.qos > 0) ++message.packet_id;
      encode(message, mqtt::Version::v5, out);
    }
    connection_->send(Slice(std::move(out)));
    // A broker that refuses a message with QoS 0 disconnects, which the response to a ping would show.
    if (unanswered_ == 0) PH_TRY(ping());
    while (const size_t before = unanswered_) PH_TRY(wait_for([&] { return unanswered_ < before; }));
    return reasons_;
  }

  Result<> ping() {
    send(mqtt::Pingreq{});
    PH_TRY(response());
    return {};
  }

  Result<> subscribe(const std::vector<std::string>& filters, uint8_t qos) {
    mqtt::Subscribe request{.packet_id = 1};
    for (const std::string& filter : filters) request.filters.push_back({.filter = filter, .qos = qos});
    send(request);
    PH_ASSIGN(const mqtt::ReasonCode reason, response());
    return accepted(reason, "subscription");
  }

  /// Passes messages on until `done` returns true. Errors: the connection ended.
  Result<> receive(const std::function<bool()>& done) {
    pings_ = true;
    keep_alive();
    while (!ended_ && !done()) loop_.run_until([&] { return ended_ || done(); }, std::chrono::hours(1));
    if (!ended_) return {};
    return std::unexpected(*ended_);
  }

  size_t packet_max() const { return packet_max_; }
  size_t window() const { return window_; }

  void disconnect() {
    send(mqtt::Disconnect{});
    connection_->close();
    loop_.run_until([&] { return ended_.has_value(); }, kResponseTimeout);
  }

  // --- port::ConnectionHandler
  void on_open(port::Connection&) override {
    mqtt::Connect request;
    request.keep_alive = kKeepAliveSeconds;
    send(request);
  }
  port::Consumed on_data(port::Connection&, ByteView bytes) override {
    size_t used = 0;
    for (;;) {
      const auto framed = mqtt::next_frame(bytes.substr(used), kPacketMax);
      if (!framed) return end({kRefusedByBroker, "the response is no MQTT"}), port::Consumed{bytes.size(), 0};
      if (!framed->frame) return {used, framed->wanted};
      const auto packet = mqtt::decode(*framed->frame, mqtt::Version::v5);
      if (!packet) return end({kRefusedByBroker, "the response is no MQTT"}), port::Consumed{bytes.size(), 0};
      std::visit([this](const auto& received) { on(received); }, *packet);
      used += framed->frame->size;
    }
  }
  void on_close(port::Connection&, const Error& why) override { end(why); }

 private:
  template <class Packet>
  void send(const Packet& packet) {
    std::string out;
    if constexpr (std::is_same_v<Packet, mqtt::Connect>)
      encode(packet, out);
    else
      encode(packet, mqtt::Version::v5, out);
    connection_->send(Slice(std::move(out)));
  }

  Result<> wait_for(const std::function<bool()>& answered) {
    loop_.run_until([&] { return ended_ || answered(); }, kResponseTimeout);
    if (answered()) return {};
    if (ended_) return std::unexpected(*ended_);
    return fail(kNoResponse, "the broker does not respond");
  }

  /// Waits for the response to the latest request.
  Result<mqtt::ReasonCode> response() {
    PH_TRY(wait_for([&] { return response_.has_value(); }));
    return *std::exchange(response_, std::nullopt);
  }

  static Result<> accepted(mqtt::ReasonCode reason, std::string_view what) {
    if (!mqtt::is_error(reason)) return {};
    return fail(kRefusedByBroker, fmt::format("{}: {}", what, mqtt::name(reason)));
  }

  void end(const Error& why) {
    if (!ended_) ended_ = why;
  }

  void on(const mqtt::Connack& p) {
    response_ = p.reason;
    packet_max_ = p.properties.maximum_packet_size.value_or(kPacketMax);
    window_ = p.properties.receive_maximum.value_or(UINT16_MAX);
  }
  void on(const mqtt::Suback& p) {
    response_ = mqtt::ReasonCode::success;
    for (const mqtt::ReasonCode reason : p.reasons)
      if (mqtt::is_error(reason)) response_ = reason;
  }
  void on(const mqtt::Pingresp&) {
    if (!pings_) response_ = mqtt::ReasonCode::success;
  }
  void on(const mqtt::Disconnect& p) {
    end({kRefusedByBroker, fmt::format("the broker disconnected: {}", mqtt::name(p.reason))});
  }
  void on(const mqtt::Ack& p) {
    using mqtt::PacketType;
    if (p.type == PacketType::pubrel) return send(mqtt::Ack{.type = PacketType::pubcomp, .packet_id = p.packet_id});
    if (unanswered_ == 0 || p.packet_id == 0 || p.packet_id > reasons_.size()) return;
    if (p.type != PacketType::pubcomp) reasons_[p.packet_id - 1] = p.reason;
    if (p.type == PacketType::pubrec && !mqtt::is_error(p.reason))
      return send(mqtt::Ack{.type = PacketType::pubrel, .packet_id = p.packet_id});
    --unanswered_;
  }
  void on(const mqtt::Publish& p) {
    on_message_(p);
    if (p.qos == 0) return;
    const auto type = p.qos == 1 ? mqtt::PacketType::puback : mqtt::PacketType::pubrec;
    send(mqtt::Ack{.type = type, .packet_id = p.packet_id});
  }
  template <class Other>
  void on(const Other&) {}

  void keep_alive() {
    ping_->start(std::chrono::seconds(kKeepAliveSeconds / 3), [this] {
      if (ended_) return;
      send(mqtt::Pingreq{});
      keep_alive();
    });
  }

  OnMessage on_message_;
  io::IoLoop loop_;
  std::unique_ptr<port::Timer> ping_;
  std::unique_ptr<port::Connection> connection_;
  std::optional<mqtt::ReasonCode> response_;
  std::vector<mqtt::ReasonCode> reasons_;  // of the messages that were sent last, by packet id
  size_t unanswered_ = 0;
  size_t window_ = 1;
  std::optional<Error> ended_;
  size_t packet_max_ = kPacketMax;  // of the broker
  bool pings_ = false;
};

/// Connects to the broker of the node. Errors: mqtt.*
Result<> connect_to(LocalClient& client, const std::string& api_socket) {
  // The path in node.data_dir may be a symbolic link to the socket of the service.
  std::error_code missing;
  const std::filesystem::path real = std::filesystem::canonical(api_socket, missing);
  const std::string socket = settings::mqtt_socket(missing ? api_socket : real.string());
  if (socket.empty()) return fail(kNoBroker, "the path of the API socket is too long for another socket in its folder");
  const auto connected = client.connect(socket);
  if (connected || connected.error().os_error == 0) return connected;
  if (connected.error().os_error == EACCES)
    return fail(kNoBroker, socket + ": Permission denied: run as root or as a member of group `posthouse`");
  return fail(kNoBroker, socket + ": no MQTT broker listens there; is posthouse running, with a [[listener]]?");
}

/// Returns whether the reader of standard output is gone, such as an SSH client that was disconnected.
bool output_closed() {
  pollfd output{STDOUT_FILENO, 0, 0};
  return ::poll(&output, 1, 0) > 0 && (output.revents & (POLLERR | POLLHUP)) != 0;
}

/// The messages of one `publish` that the broker has accepted.
struct Published {
  uint64_t count = 0;
  bool matched = true;  // the last one had a subscriber

  /// Stops at the first refusal. The broker may have accepted later ones of these messages.
  Result<> add(LocalClient& client, const MessageOptions& o, std::span<const ByteView> payloads) {
    PH_ASSIGN(const auto reasons,
              client.publish({.topic = o.topic, .qos = static_cast<uint8_t>(o.qos), .retain = o.retain}, payloads));
    for (const mqtt::ReasonCode reason : reasons) {
      if (mqtt::is_error(reason)) return fail(kRefusedByBroker, fmt::format("'{}': {}", o.topic, mqtt::name(reason)));
      matched = reason != mqtt::ReasonCode::no_matching_subscribers;
      ++count;
    }
    return {};
  }
};

/// An empty line is no message: with --retain, it would delete the retained one.
Result<> publish_lines(LocalClient& client, const MessageOptions& o, Published& published) {
  io::InputLines input(client.packet_max());
  for (;;) {
    PH_ASSIGN(auto lines, input.next(std::chrono::seconds(kKeepAliveSeconds / 3)));
    if (!lines) return {};
    std::erase(*lines, "");
    if (lines->empty()) PH_TRY(client.ping());
    for (size_t at = 0; at < lines->size(); at += client.window())
      PH_TRY(published.add(client, o, std::span(*lines).subspan(at, std::min(client.window(), lines->size() - at))));
  }
}

int publish(const MessageOptions& o) {
  if (!mqtt::topic_valid(o.topic) || !mqtt::utf8_valid(o.topic))
    return report_error(kInvalid, {kBadMessage, fmt::format("'{}' is not a valid topic", o.topic)});
  const auto socket = socket_of(o.socket, o.config);
  if (!socket) return kInvalid;
  // The broker names its limit in CONNACK, and the input may take longer than a connection may be silent.
  size_t payload_max = kPacketMax;
  if (!o.payload && !o.lines) {
    LocalClient probe;
    if (const auto connected = connect_to(probe, *socket); !connected) return report_failure(o, connected.error());
    payload_max = probe.packet_max();
    probe.disconnect();
  }
  const Result<std::string> payload = o.payload || o.lines ? o.payload.value_or("") : io::read_bytes("-", payload_max);
  if (!payload) return report_error(kInvalid, {payload.error().code, payload.error().detail + " (broker.packet_max)"});
  LocalClient client;
  if (const auto connected = connect_to(client, *socket); !connected) return report_failure(o, connected.error());
  Published published;
  if (!o.lines) {
    for (const ByteView once = *payload; published.count < o.count.value_or(1);)
      if (const auto sent = published.add(client, o, {&once, 1}); !sent) return report_failure(o, sent.error());
  } else if (const auto sent = publish_lines(client, o, published); !sent) {
    return report_failure(
        o, {sent.error().code, fmt::format("{}; the broker has accepted the first {}", sent.error().detail,
                                           counted(published.count, "message"))});
  }
  client.disconnect();
  const bool nobody = !published.matched;
  boost::json::object document{{"topic", o.topic}, {"count", published.count}, {"subscribers", !nobody}};
  if (o.qos == 0) document["subscribers"] = nullptr;  // only an acknowledgement tells
  return print_done(o, admin::json_text(document),
                    fmt::format("published {}to {}{}", o.lines ? counted(published.count, "message") + " " : "",
                                o.topic, nobody ? "; no client subscribes to it now" : ""));
}

void print_message(const MessageOptions& o, const mqtt::Publish& message) {
  if (o.json) {
    boost::json::object out{{"topic", message.topic}, {"qos", message.qos}, {"retain", message.retain}};
    if (mqtt::utf8_valid(message.payload, true))
      out["payload"] = message.payload;
    else
      out["payload_base64"] = security::base64_encode(message.payload);
    print_json(admin::json_text(out));
  } else if (is_terminal()) {
    fmt::print("{} {}\n", printable(message.topic), printable(message.payload));
  } else {
    fmt::print("{} {}\n", printable(message.topic), message.payload);
  }
}

int subscribe(const MessageOptions& o) {
  for (const std::string& filter : o.filters)
    if (!mqtt::filter_valid(filter) || !mqtt::utf8_valid(filter))
      return report_error(
          kInvalid, {kBadMessage, fmt::format("'{}' is not a valid topic filter: {}", filter, filter_fault(filter))});
  const auto socket = socket_of(o.socket, o.config);
  if (!socket) return kInvalid;
  uint64_t received = 0;
  bool closed = false;  // standard output
  const auto done = [&] { return closed || (o.count && received >= *o.count) || output_closed(); };
  LocalClient client([&](const mqtt::Publish& message) {
    if (done()) return;
    print_message(o, message);
    closed = std::fflush(stdout) != 0;
    ++received;
  });
  auto result = connect_to(client, *socket);
  if (result) result = client.subscribe(o.filters, static_cast<uint8_t>(o.qos));
  if (result && !o.json && is_terminal()) fmt::print(stderr, "subscribed; Ctrl-C ends\n");
  if (result) result = client.receive(done);
  if (!result) return report_failure(o, result.error());
  client.disconnect();
  return kDone;
}

}  // namespace

void add_message_verbs(CLI::App& app, int& code) {
  const auto o = std::make_shared<MessageOptions>();
  CLI::App* pub = app.add_subcommand("publish", "publish an MQTT message");
  pub->add_option("TOPIC", o->topic, "topic of the message")->required();
  pub->add_option("PAYLOAD", o->payload, "payload; default: standard input");
  pub->add_flag("--retain", o->retain, "keep the message for later subscribers");
  pub->footer(
      "Exit: 0 the broker has accepted the message; 1 it refused it, or is not reachable; 2 invalid arguments.");
  pub->callback([o, &code] { code = publish(*o); });
  CLI::App* sub = app.add_subcommand("subscribe", "print MQTT messages: topic, space, payload");
  sub->add_option("FILTER", o->filters, "topic filters, such as 'plant/#'")->required();
  sub->callback([o, &code] { code = subscribe(*o); });
  pub->add_option("--count", o->count, "publish it that many times");
  pub->add_flag("-l,--lines", o->lines, "publish each line of standard input that is not empty, as it arrives")
      ->excludes("PAYLOAD", "--count");
  sub->add_option("--count", o->count, "end after that many messages");
  for (CLI::App* verb : {pub, sub}) {
    verb->add_option("--qos", o->qos, "quality of service")->check(CLI::IsMember({0, 1, 2}))->capture_default_str();
    add_node_options(*verb, *o);
  }
}

}  // namespace ph::cli
