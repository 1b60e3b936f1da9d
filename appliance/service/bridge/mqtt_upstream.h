// MqttUpstream: a bridge to an MQTT broker of another product. It connects the protocol state (core/bridge) with the
// network, the store, the sources of events and the queue of received messages. Event plane's loop.
//
// Out: messages are published in the order of their streams. QoS 1 loses nothing, QoS 2 delivers once: packet ids and
// their places are on disk before a message leaves (core/bridge/outbox.h). Messages that the broker refuses permanently
// go to the dead letters. docs/bridge.md lists what a broker can lose. In: received messages are appended to a
// queue on disk (BridgeQueue), then acknowledged. An MqttTarget publishes them from there.
//
// Store: u/mqtt/<name>/out: the record of bridge::Client.
// Limits: window_bytes of messages in memory; those of Outbox and BridgeQueue.
#pragma once

#include <deque>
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
#include "service/bridge/message_reader.h"
#include "service/events/output.h"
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
  std::map<std::string, MessageReaderOptions> messages;  // by route
  /// Returns the present rate; it is asked at least once a second. Null: no limit.
  std::function<bridge::Rate(WallTime)> rate;
  /// Runs at the start, and when the bridge has connected or disconnected. May be null.
  std::function<void(bool connected)> on_state;
};

// Large class: one state machine for the sessions of an upstream.
class MqttUpstream final : public UpstreamOutput, private port::ConnectionHandler {
 public:
  static constexpr size_t kBatchBytes = 64 * 1024;

  /// `queue` is for received messages; null if there are no subscriptions.
  MqttUpstream(MqttUpstreamOptions options, port::Loop& loop, port::Network& network, port::KeyedStore& store,
               commit::Committer& committer, const port::Crypto& crypto, std::vector<port::EventSource*> sources,
               std::unique_ptr<BridgeQueue> queue);
  ~MqttUpstream() override;
  /// Reads the state of an earlier process. Call it before start(). Errors: of the store.
  Result<> load();

  void start() override;
  void finish() override;
  bool drained() const override;
  void stop() override;
  UpstreamStatus status() const override;
  std::vector<MetricValue> metrics() const override;

 private:
  /// Consecutive messages, or blocks without messages, whose end moves the cursor.
  struct Passage {
    uint64_t run = 0;  // 0: no message
    bool settled = false;
    bridge::Place next;                                          // place behind it
    uint64_t position = 0;                                       // behind the last block that ends in it; 0: none does
    std::vector<std::shared_ptr<MessageReader::Source>> blocks;  // that end in it
    std::vector<MessageReader::Origin> origins;                  // of the messages
  };
  struct Stream {
    StreamId id;
    size_t source = 0;
    std::unique_ptr<MessageReader> reader;
    std::deque<bridge::Outbox::Restored> restored;  // runs whose messages are to come, in order
    std::deque<Passage> passages;                   // not settled, in order
    bool usable = false;                            // will_use() is durable
    // The passage that is being filled:
    Passage open;
    std::vector<bridge::Message> messages;
    bridge::Place first;  // of the messages
    uint8_t qos = 1;
    size_t missing = 0;  // messages of a restored run that are to come
  };
  struct BrokerState {
    uint64_t connects = 0;
    uint64_t failures = 0;
    std::string last_error;
  };

  // port::ConnectionHandler
  void on_open(port::Connection& connection) override;
  port::Consumed on_data(port::Connection& connection, ByteView bytes) override;
  void on_close(port::Connection& connection, const Error& why) override;

  void soon();
  void pump();
  bool pull();
  Stream& stream_of(StreamId id, size_t source);
  bool fill(Stream& stream);
  void take(Stream& stream, MessageReader::Item item);
  void begin_passage(Stream& stream, const MessageReader::Item& item);
  void close_passage(Stream& stream);
  void refuse(const Stream& stream, const MessageReader::Origin& message, const std::string& reason);
  void apply(bridge::Effect& effect);
  void apply(const bridge::RunEvent& event);
  void settle(Stream& stream);
  void persist(size_t source);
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
  std::map<std::pair<size_t, StreamId>, std::unique_ptr<Stream>> streams_;
  std::map<uint64_t, Stream*> runs_;
  std::vector<Stream*> filling_;                       // streams with messages that wait for room
  std::vector<bool> has_more_;                         // sources that may have events
  std::vector<std::map<StreamId, uint64_t>> cursors_;  // by source: not yet stored
  std::vector<bool> persisting_;
  size_t next_source_ = 0;
  std::map<std::string, uint64_t> returned_;  // by route
  uint64_t unreadable_logged_ = 0;
  std::optional<bool> announced_;  // to on_state

  std::vector<BrokerState> brokers_;
  size_t broker_ = 0;  // the present one
  Result<bridge::Login> login_;
  bool was_ready_ = false;
  std::unique_ptr<port::Connection> connection_;
  std::unique_ptr<port::Connection> dead_;  // not destroyed inside its own callback
  std::unique_ptr<port::Timer> timer_;
  bool pump_posted_ = false;
  bool finishing_ = false;
  bool stopped_ = true;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace ph::relay
