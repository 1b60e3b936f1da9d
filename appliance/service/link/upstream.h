// Upstream: drives one core/link Sender with real connections. It pulls batches from its sources while the window has
// room, executes the effects of the core in order, and reports progress to the sources. Owned by the event plane's
// loop.
//
// Each address has one or several connections (Link). The sources are those of all routes with this upstream. They are
// pulled in turn (source_turns.h), so a long backlog delays a quiet source by at most one batch.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "base/elapsed_clock.h"
#include "codec/event/passed_nodes.h"
#include "core/link/reports.h"
#include "core/link/sender.h"
#include "port/event_source.h"
#include "port/loop.h"
#include "port/network.h"
#include "port/tallies.h"
#include "service/events/output.h"
#include "service/link/category_parking.h"
#include "service/link/far_check.h"
#include "service/link/inherited_positions.h"
#include "service/link/moved_key_store.h"
#include "service/link/range_owners.h"
#include "service/link/remote_interest.h"
#include "service/link/requester.h"
#include "service/link/resender.h"
#include "service/link/source_turns.h"
#include "service/link/statement_sender.h"

namespace ph::relay {

class CommandInbox;
class CommandSwitch;
struct StateAnnouncements;

struct UpstreamOptions {
  std::string name;
  using Address = UpstreamAddress;
  std::vector<Address> addresses;
  std::shared_ptr<port::TlsContext> tls;
  std::string server_name;  // expected name in the peers' certificates; empty: the host of each address
  size_t connections = 1;   // to each address
  link::Compress compress = link::Compress::none;
  std::optional<link::HashRule> hash;
  size_t window_bytes = limits::kWindowDefault;
  /// Returns the current limit in bytes per second over all receivers. Null or nullopt: no limit. Called every second.
  std::function<std::optional<uint64_t>(WallTime)> rate;
  Duration request_timeout = limits::kRequestTimeout;
  Duration resume_timeout = limits::kResumeTimeout;
  Duration connect_timeout = 1s;
  std::optional<port::Proxy> proxy;
  std::unique_ptr<RangeOwners> range_owners;  // dedup = "strict"; loaded
  Duration strict_give_up = Duration::max();
  NodeId self;
  std::string node_name;
  std::string site;
  uint64_t incarnation = 0;
  RemoteInterest* remote_interest = nullptr;  // Receives the subscription filters that the remote node announces.
  std::set<std::string> asks;                 // categories for which filters are requested
  /// The stored state for far acknowledgements; loaded.
  struct Far {
    InheritedPositions inherited;
    AwayTimes away;
    MovedKeyStore moved_keys;
    std::unique_ptr<LetterCopies> letters;  // null: none are stored
  };
  Far far;
  RenewedIds* renewed_ids = nullptr;
  port::TallySource* tallies = nullptr;
  struct Schedule {
    bool metered = false;
    std::map<std::string, uint32_t> priorities;  // by route; missing ones are 0
    std::set<std::string> unbatched{};           // routes whose events would expire while they wait for a batch
    bool round_robin = false;
    Duration lines_timeout = link::kLinesTimeout;
  };
  Schedule schedule;
  const ElapsedClock* clock = nullptr;  // null: no CLOCK is sent
};

class Upstream final : public UpstreamOutput {
 public:
  Upstream(UpstreamOptions options, port::Loop& loop, port::Network& network, std::vector<port::EventSource*> sources);
  ~Upstream() override;
  void start() override;
  /// Pulls no more events. Events in flight can still be acknowledged: wait for drained() if there is time, so that no
  /// event is uncertain after the next start.
  void finish() override { finishing_ = true; }
  bool drained() const override;
  /// Closes the connections. Unacknowledged events are checked with RESUME after the next start.
  void stop() override;
  void hurry(const port::EventSource& source) override { turns_.hurry(source); }
  const std::string& name() const { return options_.name; }
  UpstreamStatus status() const override;
  std::vector<MetricValue> metrics() const override;
  void add_conditions(const UpstreamStatus& now, Conditions& to) const override;
  /// Strict: stops waiting for receivers at this address, unless they are connected. `done` gets the number of batches
  /// that now go elsewhere, after that is on disk.
  void give_up(const std::string& receiver, std::move_only_function<void(uint64_t batches)> done);
  /// Requests the filters for these categories as well.
  void ask(const std::set<std::string>& categories);
  /// Sends reports on one connection to each receiver. Call it each link::kReportInterval.
  void report(const link::Reports& reports);
  /// Sends each receiver the announcements that it lacks.
  void announce(const StateAnnouncements& all);
  /// Returns true if a receiver has answered on an open connection.
  bool connected() const;
  /// Call it before spare copies of the sources are freed. Returns false while they are sent to another address,
  /// because their relay is unreachable or has lost them.
  bool may_free_spares();
  /// Runs when a connection has ended while another address is connected.
  std::function<void()> on_failover = [] {};
  /// Returns the longest heartbeat that the receivers permit for the senders of this node.
  link::RelayLimit relay_limit() const;
  /// Call it before start(). `tallies` must outlive the upstream.
  void use_tallies(port::TallySource& tallies) { options_.tallies = &tallies; }
  /// Call it before start(). Both must outlive the connections. `inbox` is null without subscriptions.
  void use_commands(CommandSwitch& commands, const CommandInbox* inbox) {
    commands_ = &commands;
    inbox_ = inbox;
  }
  /// Call it before start(). `statements` must outlive the upstream.
  void use_statements(Statements& statements, StatementSender::Options options) {
    statements_ = std::make_unique<StatementSender>(statements, std::move(options), options_.window_bytes);
  }
  /// Sends the tallies that are due, on the first connection to each receiver. Call it each second.
  void send_tallies(bool before_batch = false);
  /// Sends the tallies and reports that wait for a packet with events.
  void flush_reports();
  /// Returns the sender of requests to the receivers of this upstream.
  Requester& requester();

 private:
  class Link;
  void pump();
  void pull();
  void apply_effects();
  void apply(link::SenderEffect& effect);
  void rearm();
  void watch_rate();
  const UpstreamOptions::Address& address(size_t receiver) const;
  port::ConnectOptions connect_options() const;
  void link_ended(size_t place);
  void soon();
  std::vector<event::NodeMark> nodes() const;
  void watch_far();
  void compare(link::Resumed& answer);
  void choose_asker(size_t place);

  UpstreamOptions options_;
  port::Loop& loop_;
  port::Network& network_;
  std::vector<port::EventSource*> sources_;
  std::unique_ptr<link::Sender> sender_;
  std::unique_ptr<Resender> resender_;  // the last of sources_
  std::unique_ptr<FarCheck> far_check_;
  std::vector<std::unique_ptr<Link>> links_;
  /// By address: the connection that requests filters; SIZE_MAX: none. Responses on several connections would have no
  /// defined order.
  std::vector<size_t> askers_;
  std::unique_ptr<Requester> requester_;         // null before the first request
  std::unique_ptr<StatementSender> statements_;  // null: the node has no TLS
  std::unique_ptr<port::Timer> timer_;
  std::unique_ptr<port::Timer> rate_timer_;
  CommandSwitch* commands_ = nullptr;
  const CommandInbox* inbox_ = nullptr;
  SourceTurns turns_;
  CategoryParking parking_;
  uint64_t renewed_ = 0;
  std::set<StreamId> cut_off_;    // of the last RESUMED: a power cut explains their renewal, so it shows no rollback
  std::vector<uint64_t> looped_;  // by source
  bool pump_posted_ = false;
  bool finishing_ = false;
  bool stopped_ = true;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

/// Sends the reports on all links of a node, and notes their limits for its senders. Call it each
/// link::kReportInterval.
void send_reports(link::Reports& reports, const std::vector<Upstream*>& links);

}  // namespace ph::relay
