// Applier: applies the revisions of the configuration log to this node, one at a time and in order. If one fails, the
// node keeps its settings and retries until it succeeds or the operator skips the revision. If a pending revision
// reaches its deadline, the node takes it back, also without a quorum. Event plane's loop.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "port/loop.h"
#include "service/config/change_log.h"
#include "service/config/stranded_queue.h"

namespace ph::config {

/// The running node.
class Target {
 public:
  struct Step {
    Overlay overlay;
    QueueDecisions queues;
    bool reverts = false;  // waiting events do not prevent the step
  };

  virtual ~Target() = default;
  virtual const std::string& name() const = 0;
  /// Returns posthouse.toml as the node last read it.
  virtual const std::string& file() const = 0;
  /// Returns true if the node searches a cluster, whose tables will replace its own.
  virtual bool joins() const = 0;
  /// Checks a step without an effect. Errors: config.invalid, config.events_waiting
  virtual Result<> check(const Step& step) const = 0;
  /// Return the queues without a reader: now, and those that the step would add.
  virtual std::vector<StrandedQueue> stranded() const = 0;
  virtual std::vector<StrandedQueue> stranded_by(const Step& step) const = 0;
  /// Checks and applies a step. After an error the node has its previous settings. `done` may run inside the call.
  virtual void apply(const Step& step, table::Done done) = 0;
  /// Stores the position for the next start.
  virtual void store(const Position& position, port::Task done) = 0;
};

class Applier {
 public:
  static constexpr Duration kCatchUpMax = 30s;

  /// `start`: the position whose settings the node uses.
  Applier(port::Loop& loop, table::TableStore& tables, Target& target, Position start);

  /// Runs `done` when the node has a current copy of the cluster's log and has applied it or failed to; after
  /// kCatchUpMax at the latest.
  void when_caught_up(port::Task done);
  /// Ends the wait after a failure.
  void retry();
  /// Leave out the revision that fails, or all revisions before the newest one. Errors: config.not_failed
  Result<> skip();
  Result<> fast_forward();

  const ChangeLog& log() const { return log_; }
  const Position& position() const { return position_; }
  /// Returns true if the revision is applied, or pending before its deadline.
  bool valid(const Revision& revision) const;
  /// Returns the last valid revision with a number below `before`.
  Revision newest(uint64_t before = UINT64_MAX) const;
  /// Returns the time until the deadline of the last revision; nullopt unless it is pending and valid.
  std::optional<Duration> time_left() const;
  /// Returns true if an edit of posthouse.toml has replaced the revision at the position; see Overlay::file_keys.
  bool replaced() const;
  /// Returns the number of the revision whose settings the node uses; 0: those of its file.
  uint64_t in_use() const { return replaced() ? 0 : position_.used; }
  /// Returns the queues that would lose their reader if the pending revision were taken back now.
  std::vector<StrandedQueue> stranded_by_revert() const;
  bool behind() const { return busy_ || position_.id != newest().id; }

  struct Failure {
    uint64_t id = 0;  // of the revision
    std::string text;
  };
  const std::optional<Failure>& failure() const { return failure_; }

 private:
  void read();
  void tick();
  void record_expiry();
  const Revision* present() const;
  std::optional<Revision> next() const;
  Result<Target::Step> step_to(const Revision& revision) const;
  void advance();
  void failed(const Revision& revision, const Error& error);
  void move_to(Position position);

  port::Loop& loop_;
  table::TableStore& tables_;
  Target& target_;
  Position position_;
  ChangeLog log_;
  bool readable_ = true;
  uint64_t pending_id_ = 0;
  Instant deadline_{};     // of pending_id_
  bool expiring_ = false;  // the write of the expiry is under way
  bool busy_ = false;      // the target applies or stores
  bool jumps_ = false;     // the next step leads to the newest revision
  std::optional<Failure> failure_;
  unsigned attempts_ = 0;
  Instant retry_at_{};
  port::Task caught_up_;
  Instant catch_up_until_{};
  std::unique_ptr<port::Timer> timer_;
  std::shared_ptr<void> watch_;
};

}  // namespace ph::config
