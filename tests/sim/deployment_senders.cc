// Producers that send over the network: MQTT, HTTP, OTLP and syslog.
#include <fmt/core.h>

#include <list>

#include "sim/deployment_producers.h"
#include "sim/mqtt_client.h"

namespace ph::sim {
namespace {

class MqttSender final : public EventProducer {
 public:
  MqttSender(Stage& stage, size_t host)
      : stage_(stage),
        host_(host),
        client_(stage.world, stage.fabric, {.name = stage.plan.hosts[host].name + "-publisher", .durable = false},
                [name = stage.plan.hosts[host].name] { return name; }) {
    client_.start();
  }
  void produce() override {
    const size_t event = stage_.produce(host_, InputKind::mqtt);
    open_[client_.history().published.size()] = event;
    client_.publish({.topic = "in/hall", .token = stage_.ledger.text(event)});
  }
  void each_second() override {
    std::erase_if(open_, [this](const auto& entry) {
      const Publication& message = client_.history().published[entry.first];
      if (message.acknowledged == kNever) return message.refused;
      stage_.ledger.acknowledge(entry.second);
      stage_.ledger.offer_again(host_, InputKind::mqtt, message.sent - 1);
      if (client_.history().visits[message.last_visit].accepted > stage_.hosts[host_].disk_since)
        stage_.ledger.move_to_present_life(entry.second);
      return true;
    });
  }
  bool waits() const override { return !open_.empty(); }

 private:
  Stage& stage_;
  const size_t host_;
  MqttClient client_;
  std::map<size_t, size_t> open_;  // events, by their index in the client's history
};

/// Sends each event once, on a connection of its own or in a datagram.
class LineSender final : public EventProducer {
 public:
  LineSender(Stage& stage, size_t host, InputKind kind)
      : stage_(stage),
        host_(host),
        kind_(kind),
        to_{stage.plan.hosts[host].name, port_of(kind)},
        loop_(stage.world, std::make_shared<Process>(), stage.world.random().next()),
        network_(stage.fabric, to_.host + "-sender", loop_) {}
  ~LineSender() override { loop_.process()->alive = false; }

  void produce() override {
    if (!stage_.hosts[host_].node->up()) return;
    Exchange& exchange = exchanges_.emplace_back();
    exchange.event = stage_.produce(host_, kind_);
    exchange.request = request(stage_.ledger.text(exchange.event));
    if (kind_ == InputKind::syslog && loop_.random().chance(0.5))
      stage_.fabric.send_datagram(to_, exchange.request);
    else
      exchange.connection = network_.connect(to_, {}, exchange);
  }
  void each_second() override {
    exchanges_.remove_if([this](const Exchange& exchange) {
      const Instant began = stage_.ledger.events()[exchange.event].at;
      const bool over = loop_.now() - began >= kPatience;
      const bool taken = kind_ == InputKind::syslog ? over && stage_.hosts[host_].running_since < began
                                                    : exchange.response.starts_with("HTTP/1.1 200");
      if (taken) stage_.ledger.acknowledge(exchange.event);
      return taken || over;
    });
  }
  bool waits() const override { return !exchanges_.empty(); }

 private:
  static constexpr Duration kPatience = 4s;

  struct Exchange final : port::ConnectionHandler {
    void on_open(port::Connection& opened) override { opened.send_copy(request); }
    port::Consumed on_data(port::Connection&, ByteView bytes) override {
      response += bytes;
      return {bytes.size(), 0};
    }
    void on_close(port::Connection&, const Error&) override {}

    size_t event = 0;
    std::string request;
    std::string response;
    std::unique_ptr<port::Connection> connection;
  };

  std::string request(const std::string& text) const {
    if (kind_ == InputKind::syslog) return "<14>1 - till app - - - " + text + "\n";
    const bool otlp = kind_ == InputKind::otlp;
    const std::string body =
        otlp ? R"({"resourceLogs":[{"scopeLogs":[{"logRecords":[{"body":{"stringValue":")" + text + R"("}}]}]}]})"
             : text;
    return fmt::format("POST {} HTTP/1.1\r\nHost: {}\r\nContent-Type: {}\r\nContent-Length: {}\r\n\r\n{}",
                       otlp ? "/v1/logs" : "/events/http", to_.host, otlp ? "application/json" : "text/plain",
                       body.size(), body);
  }

  Stage& stage_;
  const size_t host_;
  const InputKind kind_;
  const port::Endpoint to_;
  Loop loop_;
  Network network_;
  std::list<Exchange> exchanges_;
};

}  // namespace

std::unique_ptr<EventProducer> make_sender(Stage& stage, size_t host, InputKind kind) {
  if (kind == InputKind::mqtt) return std::make_unique<MqttSender>(stage, host);
  return std::make_unique<LineSender>(stage, host, kind);
}

}  // namespace ph::sim
