// WorkerContext: the state that the objects of one worker share: its index, loop, mailboxes, journal, counters and
// sessions. Owned by the Worker and used on its loop; other threads may read the counters.
#pragma once

#include <atomic>
#include <boost/unordered/unordered_flat_map.hpp>
#include <cstdint>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "core/session/session.h"
#include "port/loop.h"
#include "port/message_sink.h"
#include "service/broker/client.h"
#include "service/broker/client_log.h"
#include "service/broker/command_refusals.h"
#include "service/broker/durable_sessions.h"
#include "service/broker/hub_link.h"
#include "service/broker/options.h"
#include "service/broker/topic_names.h"
#include "service/broker/user_budgets.h"
#include "service/broker/worker_mail.h"

namespace ph::broker {

struct WorkerContext {
  /// `message_tap` and `journal` may be null.
  WorkerContext(uint32_t worker, const BrokerOptions& broker_options, port::Loop& worker_loop,
                port::MessageTap* message_tap, Journal* journal, UserBudgets& user_budgets, WorkerMail::Owner& owner)
      : index(worker),
        options_(broker_options),
        loop(worker_loop),
        tap(message_tap),
        budgets(user_budgets),
        mail(worker, broker_options.mailbox_bytes_max, worker_loop, owner),
        names(options_) {
    set_options(broker_options);
    sessions.book.set_ledger(broker_options.drops);
    sessions.command_refused = [this](const session::Message& message, ByteView client_id) {
      report_refused_command(counters.commands_denied, message, client_id);
    };
    if (!journal) return;
    durable = std::make_unique<DurableSessions>(index, *journal, loop, [this] { mail.schedule_push(); });
    sessions.keeper = durable.get();
  }
  WorkerContext(const WorkerContext&) = delete;
  WorkerContext& operator=(const WorkerContext&) = delete;

  /// Changes `options` in place. References to it stay valid.
  void set_options(const BrokerOptions& fresh) {
    options_ = fresh;
    sessions.limits = options.session;
    channel_limits = std::make_shared<const session::ChannelLimits>(options.channel);
    names.set_rules();
  }
  /// Records the drop of messages that are in no session.
  void turn_away(session::SessionDrop why, const DroppedMessages& messages) {
    sessions.book.turn_away(counters, why, messages);
  }
  /// Logs a decision against a client. ClientConnection and report() have shorter ways.
  void log(Cause cause, ClientLog::Subject who, Notes notes = {}) const {
    client_log->write(cause, who, notes, loop.now());
  }
  /// Returns null if this worker does not have the session.
  Client* find_client(const std::string& key) const {
    const auto it = clients.find(key);
    return it == clients.end() ? nullptr : it->second.get();
  }
  /// Runs `then` when the changes of this turn to the session are on disk; at once if it is not durable.
  void when_stored(const Client& client, port::Task then) const {
    if (!client.session->durable()) return then();
    durable->after(durable->turn(), std::move(then));
  }
  /// Runs `then` when the other nodes have the reports of this worker; at once without a cluster.
  void when_cluster_informed(port::Task then) const { hub ? hub->when_known(std::move(then)) : then(); }
  /// Returns whether the worker may act for its durable sessions: not while another node may have them.
  bool owns_sessions() const { return !hub || hub->state.owns_sessions(loop.now()); }
  /// Returns false for a stand-in, too: it has no tap, so it leaves wills to the next node of their session.
  bool publishes_wills() const { return owns_sessions() && !(hub && hub->state.stand_in); }
  /// Returns whether the hub routes the topic to durable sessions and shared groups, also to those of this node.
  bool hub_routes(ByteView topic) const { return hub && !node_local(topic); }
  /// Returns how many records of durable sessions this worker has changed.
  uint64_t durable_changes() const { return durable ? durable->changes() : 0; }
  /// Returns the sum of a counter over all workers.
  uint64_t sum(Counter session::Counters::* counter) const {
    uint64_t out = 0;
    for (const session::Counters* c : counters_of_all) out += (c->*counter).get();
    return out;
  }

  const uint32_t index;

 private:
  BrokerOptions options_;

 public:
  const BrokerOptions& options = options_;
  std::shared_ptr<const session::ChannelLimits> channel_limits;  // of new connections
  port::Loop& loop;
  port::MessageTap* const tap;  // null: no message becomes an event
  UserBudgets& budgets;         // of all workers
  WorkerMail mail;
  TopicNames names;
  std::unique_ptr<DurableSessions> durable;                               // null: sessions end with the process
  std::unique_ptr<HubLink> hub;                                           // null: the node is in no cluster
  std::shared_ptr<ClientLog> client_log = std::make_shared<ClientLog>();  // that of the first worker, once connected
  session::SessionContext sessions;
  session::Counters& counters = sessions.counters;
  DropBook commands{MessageHolder::commands, options.drops};  // between the sessions of gateways and their links
  std::vector<const session::Counters*> counters_of_all;      // of the workers and NodeIndexes
  boost::unordered_flat_map<std::string, std::unique_ptr<Client>> clients;  // by key of the session
  std::set<const Client*, ClientOrder> sorted_clients;                      // the same, for lists in pages
  bool overloaded = false;                                                  // CONNECT is refused and QoS 0 is dropped
  bool memory_full = false;                                                 // in addition, QoS 1 and 2 are refused
  std::optional<std::string> redirect;  // CONNECT is refused with this Server Reference
  bool stopping = false;
  std::atomic<uint32_t> last_wills{0};  // published at the stop, and not on disk yet; other threads may read it
};

}  // namespace ph::broker
