// EventPlane: the way of events through a node. It owns the EventPaths of the present settings, and replaces them when
// the settings change, while the broker keeps running. It is opened in two steps, because the broker stands between
// them: the broker's messages enter the routes by the tap, and MQTT targets publish to the broker.
//
// A change has these steps. Only the last one reads the new settings, so a change is as safe as a restart of the node:
//   drain   nothing more is accepted or taken from sources; events in flight may be acknowledged for a while
//   write   the tap holds routed MQTT messages back; all cursors and commits become durable
//   clear   the old paths are destroyed; their last writes reach the store
//   open    the new paths are opened; if that fails, those of the settings before
// MQTT clients notice nothing but a later PUBACK for routed topics. Peers connect again and ask what arrived.
//
// All members are for the event plane's loop, or for any thread while no loop runs.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/watchers.h"
#include "node/commit.h"
#include "node/event_paths.h"
#include "node/ports.h"
#include "node/storage.h"
#include "service/admin/dead_letter_service.h"
#include "service/events/tap_gate.h"

namespace ph::node {

class EventPlane {
 public:
  /// A change that has not ended by then, because the disk hangs, is reported as failed, and will end with the previous
  /// settings.
  static constexpr Duration kChangeMax = std::chrono::seconds(20);

  /// Opens everything that keeps events. `ports` and `storage` must outlive the plane. `queue_decisions`: the content
  /// of queues.json (queue_decisions.h). Errors: of the store, file.*, agent.*, chunk.*, spool.*.
  static Result<std::unique_ptr<EventPlane>> open(SettingsPtr settings, const Ports& ports, Storage& storage,
                                                  const std::string& queue_decisions);
  ~EventPlane();

  /// Opens the targets and the receiver. Errors: of the store, file.*.
  Result<> connect(const BrokerSide& broker, EventTls tls);
  /// Destroys everything that refers to the broker, before the broker is destroyed.
  void disconnect();

  /// After connect() and the start of the broker. Errors: net.*
  Result<> start();
  /// Accepts nothing more, and takes no more events from the sources. Continue with stop() when drained() is true or
  /// the time is up: then fewer events are uncertain after the next start. A change of settings does not continue.
  void finish();
  bool drained() const { return paths_->drained(); }
  /// Writes all cursors; `done` runs when they are durable.
  void stop(port::Task done);

  /// Changes the settings of the running plane (commit.h). The commit only begins the change: see when_settled().
  /// Errors: file.*, net.*, agent.bad_pattern.
  Result<Commit> prepare(const SettingsPtr& fresh, const BrokerSide& broker, EventTls tls, std::string queue_decisions);
  /// Runs `done` when no change is under way, at once if there is none. After an error the plane has its previous
  /// settings.
  void when_settled(std::move_only_function<void(Result<>)> done);
  /// Begins a change that keeps the settings. Requires that none is under way.
  void reopen() { begin(plan_); }
  bool changing() const { return step_ != Step::none; }
  /// Runs `changed` with false before a change destroys the objects below, and with true when there are new ones, until
  /// the returned handle is destroyed.
  [[nodiscard]] std::shared_ptr<void> watch(std::function<void(bool open)> changed) {
    return watchers_.add(std::move(changed));
  }
  /// Returns true if a change takes unusually long.
  bool waits_for_disk() const { return changing() && ports_.loop.now() - began_ > kChangeMax; }
  /// Returns the settings in use. While changing(), they may be empty.
  const settings::Settings& settings() const { return changing() ? paths_->settings() : *plan_.settings; }
  /// Replaces the sections of the plane in `settings` by those in use or, while changing(), those that were last.
  void put_sections(settings::Settings& settings) const;

  /// Every source of events, by the order of the settings.
  std::vector<port::EventSource*> sources() const { return paths_->sources(); }
  const route::RouteTable& routes() const { return paths_->routes(); }
  /// The same object as long as the plane exists.
  relay::TapGate* tap() { return &tap_; }
  admin::DeadLetterService& dead_letters() { return *dead_letters_; }

  // References and pointers from here on are valid until the loop continues: a change replaces the objects.
  const relay::SeenEvents& seen() const { return paths_->seen(); }
  chunk::FilesSink* files() const { return paths_->files(); }               // null: no directory for received files
  const relay::EntryFilters* filters() const { return paths_->filters(); }  // null: the paths are not open
  const RouteQueues& queues() const { return paths_->queues(); }
  agent::Agent* agent() const { return paths_->agent(); }  // null: no source directory
  Interest& interest() const { return paths_->interest(); }
  const Targets& targets() const { return paths_->targets(); }
  Receiver* receiver() const { return paths_->receiver(); }    // null: accepts no events from the network
  tally::PathAudit* audit() const { return paths_->audit(); }  // null: the paths are not open
  mirror::Status copies() const { return paths_->copies(); }
  /// Null if the target has no marked events.
  relay::SelfTestSource* self_test(const std::string& route, const std::string& target) const {
    return paths_->self_test(route, target);
  }

 private:
  enum class Step : uint8_t { none, drain, write, clear };
  /// Settings with the objects that they need.
  struct Plan {
    SettingsPtr settings;
    BrokerSide broker;
    EventTls tls;
    std::string queue_decisions;
  };

  EventPlane(SettingsPtr settings, const Ports& ports, Storage& storage);
  Result<> check(const settings::Settings& fresh) const;
  void begin(Plan plan);
  void proceed();
  bool step();
  void clear();
  bool open_again();
  Result<> run(const Plan& plan);
  void report(const Result<>& outcome);

  const Ports& ports_;
  Storage& storage_;
  relay::TapGate tap_;
  LineInputs line_inputs_{ports_};
  Plan plan_;  // in use, or the last one that was
  std::unique_ptr<EventPaths> paths_;
  std::unique_ptr<admin::DeadLetterService> dead_letters_;
  // --- the change that is under way
  Step step_ = Step::none;
  std::optional<Plan> next_;
  Result<> outcome_;
  Instant began_{};
  Instant open_at_{};                                             // earliest time of the next attempt
  std::shared_ptr<size_t> writes_ = std::make_shared<size_t>(0);  // of the old paths, not yet durable
  relay::Tap::FarWaits far_waits_;
  std::vector<std::move_only_function<void(Result<>)>> waiting_;
  Watchers<bool> watchers_;
  bool stopping_ = false;
  port::Task stopped_;
  std::unique_ptr<port::Timer> timer_;
  std::unique_ptr<port::Timer> mounts_timer_;
};

}  // namespace ph::node
