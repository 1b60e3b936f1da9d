// Flush: delivers the events that a node has now, and reports when their targets have acknowledged them. Event plane's
// loop. Its steps:
//   scan     the agent looks for new files and lines; a commit makes the accepted events readable in their spools
//   mark     each source notes where its events end (port::EventSource::mark())
//   deliver  the targets send without waiting for their batch intervals, until all marks are settled
//   store    the cursors are written, so that a crash repeats none of these events, and checks of the stored data find
//            none of them waiting
//
// It waits for marks and not for empty queues, because a queue with a steady inflow is never empty. A reload replaces
// the sources, so the flush then begins again, with the same deadline.
//
// With `upkeep_only`, it brings the node to rest instead, and needs no target for that. One step precedes `store`:
//   upkeep   runs the work that waits for a timer: the shared sync with its acknowledgements, the links of chunks and
//            a round of retention, then the tallies and the alarms
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "node/event_plane.h"
#include "service/admin/flush_report.h"
#include "service/agent/agent.h"

namespace ph::node {

class Flush {
 public:
  using Done = std::function<void(const admin::FlushReport&)>;
  struct Parts {
    port::Loop& loop;
    EventPlane& events;
    commit::Committer& committer;
    std::function<bool()> stopping;       // returns true from the begin of the node's stop
    std::function<void()> save_alarms{};  // updates them, and requests their commit; only for `upkeep_only`
  };

  /// `done` runs once, later on the loop, and must not destroy this object. The destructor cancels the flush.
  Flush(const Parts& parts, admin::FlushRequest request, Done done);
  Flush(const Flush&) = delete;
  Flush& operator=(const Flush&) = delete;

  bool ended() const { return step_ == Step::ended; }

 private:
  enum class Step : uint8_t { scan, mark, deliver, upkeep, store, ended };
  struct Marked {
    port::EventSource* source = nullptr;
    port::EventSource::Mark mark;  // null: it is settled
  };
  using Rows = std::map<std::pair<std::string, std::string>, admin::FlushRow>;  // by route and target

  void proceed();
  bool step();
  bool scan();
  bool upkeep();
  void mark();
  bool delivered();
  bool waits(const Marked& marked) const;
  void store();
  void store_cursors();
  port::Task awaited_write();
  Rows present_rows() const;
  std::string cause_of_rest();
  std::string cause_of_timeout() const;
  void end(std::string cause);

  port::Loop& loop_;
  EventPlane& events_;
  commit::Committer& committer_;
  const std::function<bool()> stopping_;
  const std::function<void()> save_alarms_;
  const bool upkeep_only_;
  const Instant deadline_;
  const Done done_;
  Step step_ = Step::scan;
  std::vector<Marked> marked_;
  agent::UnfinishedLines last_lines_;              // null without an agent
  std::vector<agent::UnfinishedLine> unfinished_;  // its result, when all else is delivered
  size_t rounds_ = 0;                              // of marks, so far
  bool marks_again_ = false;
  Instant hurry_at_{};
  Rows first_rows_;
  /// Commits for which the step waits. A reload replaces the object, so that those of the old sources do not count.
  std::shared_ptr<size_t> writes_ = std::make_shared<size_t>(0);
  const std::unique_ptr<port::Timer> timer_ = loop_.make_timer();
  std::shared_ptr<void> watch_;
};

}  // namespace ph::node
