// Mirror: keeps a copy of one log of this node on another core, its holder. It sends only durable records, and reads
// them from the log, so a new holder gets the backlog in the same way as new events.
#pragma once

#include <map>
#include <memory>

#include "service/mirror/context.h"
#include "service/mirror/runs.h"
#include "store/spool/log_retention.h"

namespace ph::mirror {

struct MirroredLog {
  std::string route;
  spool::SegmentLog* log = nullptr;
  const spool::LogRetention* retention = nullptr;
  bool acknowledges = true;  // senders wait for the copy
  /// Returns the logs to which events of this one have moved, because their destination takes none.
  std::function<std::vector<MirroredLog>()> parked = [] { return std::vector<MirroredLog>(); };
  std::shared_ptr<const void> owner{};  // of such a log and its retention, which may end before their mirror
  bool by_default = false;              // no key asks for the copy, so it exists only while Cluster::has_replicas()
};

class Mirror final : public commit::CopyBarrier::Log {
 public:
  /// Begins a run. Errors: of the store.
  static Result<std::unique_ptr<Mirror>> open(Context& context, MirroredLog from);
  Mirror(Context& context, MirroredLog from, Runs runs);

  uint64_t durable_end() const override { return from_.log->durable_end(); }
  bool covers(uint64_t end) const override;

  /// Call regularly.
  void step();
  /// Call regularly with the mirrors of from().parked().
  void follow_parked(const std::vector<const Mirror*>& parked);
  /// Asks the holder to wait longer before a takeover.
  void announce_stop();
  /// Returns the answer of kCheckService.
  const char* verdict(const Tip& tip) const;

  const MirroredLog& from() const { return from_; }
  /// Returns the reason why events of the log have one copy; empty if they have two.
  std::string trouble() const;

 private:
  enum class State : uint8_t { closed, opening, open };

  bool wanted() const { return !from_.by_default || context_.cluster.has_replicas(); }
  bool has_candidate() const;
  void choose_holder();
  void watch_progress();
  /// Returns the positions that the targets need no more in this log.
  std::vector<Target> passed() const;
  /// Returns those that the holder needs no more either.
  std::vector<Target> targets() const;
  void pump();
  void on_opened(const Result<std::string>& answer);
  bool read_entries(const link::RangeSet& settled, Append& request);
  void send(Append request);
  void on_stored(uint64_t end, size_t bytes);
  void close(std::string reason);

  Context& context_;
  const MirroredLog from_;
  Runs runs_;
  struct Parked {
    std::vector<Target> released;                 // the parked events of these positions have their copy
    std::vector<Target> next{};                   // so have these,
    std::map<std::string, uint64_t> next_ends{};  // once the parked logs are copied up to here
  };
  Parked parked_{passed()};
  const std::shared_ptr<void> watch_;
  uint64_t sent_max_;  // end of the records that any holder may have got from this run
  bool stops_ = false;

  std::string holder_;  // empty: none has been chosen yet
  std::optional<Instant> failing_since_;
  std::string fault_;
  Instant retry_at_{};

  State state_ = State::closed;
  std::shared_ptr<void> calls_ = std::make_shared<bool>();
  Tip sent_;             // after the last request
  bool begins_ = false;  // the holder has not got the first request of the copy
  std::vector<Target> sent_targets_;
  Instant heartbeat_at_{};
  size_t unanswered_ = 0;
  std::unique_ptr<spool::SegmentLog::Cursor> cursor_;

  uint64_t copied_;  // end of the records that the holder has on disk, or that no target needs
  uint64_t goal_;    // durable_end() at `goal_since_`
  Instant goal_since_;
  bool lags_ = false;  // the copy has not reached the goal in time
};

}  // namespace ph::mirror
