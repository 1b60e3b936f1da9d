// MqttUpstream: a bridge to an MQTT broker of another product. It connects the protocol state (core/bridge) with the
// network, the store, the sources of events (OutboxFeeder) and the queue of received messages. Event plane's loop.
//
// Out: messages are published in the order of their streams. QoS 1 loses nothing, QoS 2 delivers once: packet ids and
// their places are on disk before a message leaves (core/bridge/outbox.h).
// docs/bridge.md lists what a broker can lose. In: received messages are appended to a
// queue on disk (BridgeQueue), then acknowledged. An MqttTarget publishes them from there.
//
// Store: u/mqtt/<name>/out: the record of bridge::Client.
// Limits: window_bytes of messages in memory; those of Outbox and BridgeQueue.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "core/bridge/client.h"
#include "port/crypto.h"
#include "port/event_source.h"
#include "port/keyed_store.h"
#include "port/loop.h"
#include "port/network.h"
#include "service/bridge/bridge_queue.h"
#include "service/bridge/outbox_feeder.h"
#include "service/events/pump.h"
#include "store/commit/committer.h"

namespace ph::relay {

struct MqttUpstreamOptions {
  std::string name;
  struct Broker {
    std::string url;  // for people
    port::Endpoint endpoint;
    bool tls = false;
    std::string websocket_path;  // empty: TCP
  };
  std::vector<Broker> brokers;  // of one broker or cluster; tried in turn
  std::shared_ptr<port::TlsContext> tls;
  std::string server_name;
  Duration connect_timeout = 1s;
  std::optional<port::Proxy> proxy;
  size_t window_bytes = limits::kWindowDefault;
  bridge::ClientOptions client;
  /// Returns the credentials for the next connection. Errors: file.*
  std::function<Result<bridge::Login>()> login = [] { return bridge::Login{}; };
  std::map<std::string, MessageOptions> messages;  // by route
  /// Returns the present rate; it is asked at least once a second. Null: no limit.
  std::function<bridge::Rate(WallTime)> rate;
  /// Runs at the start, and when the bridge has connected or disconnected. May be null.
  std::function<void(bool connected)> on_state;
};

class MqttUpstream final : public UpstreamOutput, private port::ConnectionHandler {
 public:
  /// `queue` is for received messages; null if there are no subscriptions.
  MqttUpstream(MqttUpstreamOptions options, port::Loop& loop, port::Network& network, port::KeyedStore& store,
               commit::Committer& committer, const port::Crypto& crypto, std::vector<port::EventSource*> sources,
               std::unique_ptr<BridgeQueue> queue);
  /// Reads the state of an earlier process. Call it before start(). Errors: of the store.
  Result<> load();

  void start() override;
  void finish() override;
  bool drained() const override;
  void stop() override;
  UpstreamStatus status() const override;
  std::vector<MetricValue> metrics() const override;

 private:
  // port::ConnectionHandler
  void on_open(port::Connection& connection) override;
  port::Consumed on_data(port::Connection& connection, ByteView bytes) override;
  void on_close(port::Connection& connection, const Error& why) override;

  void pump();
  void apply(bridge::Effect& effect);
  void write_record();
  void connect();
  void connection_failed(const std::string& reason);
  void note_state();

  MqttUpstreamOptions options_;
  port::Loop& loop_;
  port::Network& network_;
  port::KeyedStore& store_;
  commit::Committer& committer_;
  const port::Crypto& crypto_;
  std::vector<port::EventSource*> sources_;
  std::unique_ptr<BridgeQueue> queue_;
  bridge::Client client_;
  OutboxFeeder feeder_;
  uint64_t unreadable_logged_ = 0;
  std::optional<bool> announced_;  // to on_state

  size_t broker_ = 0;  // the present one
  Result<bridge::Login> login_;
  std::unique_ptr<port::Connection> connection_;
  std::unique_ptr<port::Connection> dead_;  // not destroyed inside its own callback
  Pump pump_{loop_, [this] { pump(); }};
  bool awaits_connack_ = false;
  bool finishing_ = false;
  std::shared_ptr<void> token_ = std::make_shared<bool>();
};

}  // namespace ph::relay
