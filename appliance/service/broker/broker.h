// Broker: an MQTT broker with one worker for each loop. It constructs the workers (worker.h), restores their sessions,
// and passes them the messages of the event plane.
//
// Life: construct, start() before the loops run, stop() at any time, destroy after the loops have stopped. The tap must
// outlive the loops, because it answers on them.
#pragma once

#include <atomic>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <unordered_map>
#include <vector>

#include "port/exclusive_claims.h"
#include "port/loop.h"
#include "port/message_sink.h"
#include "port/network.h"
#include "service/broker/login_guard.h"
#include "service/broker/message_query.h"
#include "service/broker/options.h"
#include "service/broker/packet_trace.h"
#include "service/broker/session_query.h"
#include "service/broker/throttle.h"
#include "service/broker/user_budgets.h"

namespace ph::broker {

class ClientLog;
class ClusterState;
class HubPort;
class Journal;
class LinkMessages;
struct NodeIndexes;
class QueueEviction;
class Worker;

class EventPublisher;

/// The loop of a worker, and the network on this loop.
struct WorkerPlace {
  port::Loop* loop = nullptr;
  port::Network* network = nullptr;
};

class Broker final : public port::MessageSink {
 public:
  /// At most 64 workers. `tap` may be null. `event_loop`: loop of the event plane, on which the callbacks of publish()
  /// run. `journal`: stores durable sessions; null: sessions end with the process. `clustered`: attach() follows.
  Broker(BrokerOptions options, const std::vector<WorkerPlace>& places, port::MessageTap* tap, port::Loop* event_loop,
         Journal* journal = nullptr, bool clustered = false);
  ~Broker() override;

  /// Connects the workers with the hub of a cluster, before recover(). The broker starts and stops the hub.
  void attach(HubPort& hub);
  /// Makes exclusive filters exclusive in the whole cluster, before recover().
  void attach(port::ExclusiveClaims& claims);
  ClusterState& cluster_state() { return *cluster_; }
  DropLedger* drops() const { return options_.drops; }
  NodeIndexes& indexes() const { return *indexes_; }
  uint32_t workers() const { return static_cast<uint32_t>(workers_.size()); }

  /// Restores the sessions and messages of the journal, before the loops run. Errors: of the store, if it cannot be
  /// read; then nothing was changed, and a new broker may try again.
  Result<> recover();
  /// Calls recover() if that has not happened, then listens on every worker. Called once, before the loops run or from
  /// the only loop that does.
  Result<> start();
  /// Before start(): keeps the listeners closed until open_listeners(), which runs on the event loop and has the errors
  /// of prepare().
  void hold_listeners() { held_ = true; }
  Result<> open_listeners(port::Network& network);
  bool listeners_held() const { return held_; }
  /// Event loop, after start(): prepares a change of all options. Call the result to put them to use, which cannot
  /// fail. Connections stay, except for those of removed listeners, whose name and address are both gone. New addresses
  /// are reserved now with `network`; old ones are closed when the new ones are open. Errors: net.* with the name of
  /// the listener.
  Result<port::Task> prepare(BrokerOptions fresh, port::Network& network);
  /// Event loop: begins a stop while the routes still run. Disconnects the clients with wills, and from now on refuses
  /// messages from links, which these clients would miss. `tapped` runs on the event loop when the tap has the wills.
  void publish_wills(port::Task tapped);
  /// Any thread: stops accepting and closes every connection, version 5 with 0x8B, which publishes the remaining wills.
  void stop();

  /// Returns the addresses that the broker listens on, in the order of options.listeners. Valid after start().
  const std::vector<port::Endpoint>& endpoints() const { return endpoints_; }
  /// Any thread: applies a policy. Clients that it does not permit are disconnected.
  void set_policy(const security::PolicyPtr& policy);
  /// Any thread: sets how tokens are checked. Connected clients are not checked again.
  void set_tokens(const TokenOptionsPtr& tokens);
  /// Any thread.
  session::Counters stats() const;
  const ClientLog& client_log() const;

  /// port::MessageSink, on the event loop. Messages keep their order. Errors: broker.busy (try again later),
  /// broker.bad_topic. After broker.busy, the messages of the same stream get it too, until the caller has that answer.
  void publish(port::Message message, std::move_only_function<void(Result<>)> done) override;
  void publish_all(std::span<const port::Message> messages, std::move_only_function<void(Refused)> done) override;
  port::CommandSource* commands() override { return commands_.get(); }
  bool remembers() const override { return journal_ != nullptr; }
  void settle(StreamId stream, uint64_t upto, port::WriteBatch cursor, port::Task done, bool synced) override;

  /// Reads the topic filters of all sessions, online and offline, without their groups, at most `max`; `rest`: there
  /// are more. `got` runs on the event loop. Afterwards options.on_filters is called once for any number of changes.
  void filters(size_t max, std::function<void(std::vector<std::string> filters, bool rest)> got);

  /// Lists and removes sessions for operators. Event loop.
  SessionQuery& session_query() { return session_query_; }
  /// Shows the packets of clients to operators. Event loop.
  port::PacketTracer& tracer() { return tracer_; }
  /// Lists topics and retained messages, and publishes for operators. Event loop.
  MessageQuery& message_query() { return messages_; }
  /// Returns the listeners with their present options. Event loop.
  const std::vector<ListenerOptions>& listeners() const { return options_.listeners; }

  /// Returns the budgets of all users. The disk has no limit until set_free() is called for it.
  UserBudgets& budgets() { return budgets_; }

  /// Returns whether everything is on disk, after stop().
  bool drained() const;

 private:
  struct CutShort;
  struct Ending;
  Result<> recover_sessions(std::vector<Ending>& ending, std::vector<CutShort>& cut_short);
  Result<> recover_retained();
  Result<> recover_delayed(std::vector<CutShort>& cut_short);
  Result<> recover_without_cluster();
  void await_far();
  Result<> redo_cut_short(std::vector<CutShort> cut_short);

  BrokerOptions options_;
  SessionQuota sessions_;
  UserBudgets budgets_;
  LoginGuard logins_;
  std::unique_ptr<NodeIndexes> indexes_;
  std::unique_ptr<ClusterState> cluster_;  // both null: the node is in no cluster
  HubPort* hub_ = nullptr;
  bool held_ = false;  // endpoints_ is empty meanwhile
  std::vector<std::unique_ptr<Worker>> workers_;
  port::Loop* event_loop_;
  SessionQuery session_query_;
  BrokerPacketTracer tracer_;
  MessageQuery messages_;
  std::shared_ptr<port::CommandSource> commands_;  // null without a journal
  std::unique_ptr<QueueEviction> eviction_;        // likewise
  Journal* journal_;
  struct {
    std::mutex mutex;
    security::PolicyPtr newest;  // of the last set_policy()
  } policy_;
  bool recovered_ = false;
  std::unique_ptr<LinkMessages> links_;
  std::unique_ptr<EventPublisher> events_;
  /// Found at start: a QoS 2 or delayed message that a crash kept from some of its receivers.
  struct CutShort {
    Worker* worker = nullptr;  // of the publisher's session
    std::string publisher;     // key of its session
    uint64_t uid = 0;
    uint16_t packet_id = 0;
    uint64_t number = 0;
    bool delayed = false;  // a delayed message: has no publisher, uid and packet id
  };
  /// Found at start: a message that remote nodes must have before it is acknowledged.
  struct AwaitsFar {
    CutShort message;
    std::string waits_for;
  };
  std::vector<AwaitsFar> await_far_;
  std::atomic<size_t> stopped_{0};  // workers and hub
  std::vector<port::Endpoint> endpoints_;
};

}  // namespace ph::broker
