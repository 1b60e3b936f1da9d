// Follower: keeps the copy equal to the tables of one engine. Owned by the TableStore, from attach() to detach().
//
// A watch delivers the revisions, but its silence proves nothing. The follower therefore reads the engine's head each
// second. The copy is confirmed when it has reached that head. If it does not advance, the watch is replaced. If it
// cannot continue from its revision, a snapshot replaces it. Checks and snapshots form one chain of calls, so they
// never overlap.
#pragma once

#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "store/table/copy.h"

namespace ph::table {

class Follower {
 public:
  /// `advanced` runs when the copy has changed or was confirmed; `attached` as for TableStore::attach().
  Follower(port::Loop& loop, Copy& copy, Counters& counters, std::unique_ptr<port::TableEngine> engine, Attach mode,
           port::Task advanced, port::Task attached);
  /// Cancels all callbacks. Unlike the destructor, it may run inside one of them.
  void stop();

  port::TableEngine& engine() const { return *engine_; }
  bool current() const { return confirmed_ && loop_.now() - *confirmed_ < kCurrentFor; }
  std::optional<Instant> quorum_since() const { return current() ? quorum_since_ : std::nullopt; }
  const std::string& trouble() const { return trouble_; }
  Result<std::vector<port::TableRevision>> revisions_after(uint64_t after, size_t bytes) const;

 private:
  /// A head that the copy has not reached yet.
  struct Target {
    uint64_t revision = 0;
    Instant asked{};
  };
  void check();
  void check_after(Duration delay);
  void retry(std::string why);
  void on_head(const port::TableHead& head, Instant asked, uint64_t revision_then);
  void confirm();
  void open_watch();
  void on_revisions(Result<std::vector<port::TableRevision>> delivered);
  void remember(const port::TableRevision& revision);
  void read_snapshot(const std::string& from, uint64_t revision);
  void on_snapshot(uint64_t revision);
  void upload(const std::string& from);
  void write_history();
  void commit_then(const Transaction& transaction, port::Task then);

  port::Loop& loop_;
  Copy& copy_;
  Counters& counters_;
  std::unique_ptr<port::TableEngine> engine_;
  Attach mode_;  // `adopt` after the first step
  port::Task advanced_;
  port::Task attached_;
  std::unique_ptr<port::Timer> timer_;
  bool needs_snapshot_;
  Rows snapshot_;
  std::deque<Target> targets_;
  std::optional<Instant> confirmed_;  // the copy has all writes that were committed before this time
  std::optional<Instant> quorum_since_;
  Instant progress_{};  // the watch was opened, or delivered a revision
  bool pages_are_slow_ = false;
  Duration patience_;  // with a silent watch
  std::string trouble_ = "no response yet";
  std::deque<port::TableRevision> recent_;  // all revisions after `recent_after_`, for replicants
  uint64_t recent_after_;
  size_t recent_bytes_ = 0;
  std::shared_ptr<void> watch_;  // null: no watch is open
  std::shared_ptr<void> alive_ = std::make_shared<bool>();
};

}  // namespace ph::table
