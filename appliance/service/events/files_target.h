// FilesTarget: writes a source's events to this node's files: source -> FilesSink -> one commit with the source's
// cursor. Chunk and cursor therefore always agree, and no event is repeated after a crash. If a category is blocked,
// because another entry is in place of its files or its quota is used up, its stream waits: the source takes the events
// back, or they wait here. Other streams continue while less than kWaitingBytes wait here. While the disk is full, no
// events are taken from the source. If the files are on a share, `loop` is their strand, and each call of the sink can
// pause this object (port/shares.h).
#pragma once

#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "port/event_source.h"
#include "port/loop.h"
#include "service/events/output.h"
#include "service/events/pump.h"
#include "store/chunk/files_sink.h"
#include "store/commit/committer.h"

namespace ph::relay {

class FilesTarget final : public Output {
 public:
  static constexpr size_t kGroupBytes = 1024 * 1024;  // maximum size of one commit
  static constexpr size_t kWaitingBytes = 1024 * 1024;
  static constexpr Duration kRetryAfter = std::chrono::seconds(1);

  FilesTarget(port::EventSource& source, chunk::FilesSink& sink, commit::Committer& committer, port::Loop& loop);
  ~FilesTarget() override;
  void start() override;
  /// Takes no more events. Those that it has are written until stop(): see drained().
  void finish() override { finishing_ = true; }
  bool drained() const override { return group_.empty(); }
  /// Repeats no failed commit any more. A group that is being written stays complete.
  void stop() override;
  bool repeats_write(const port::EventSource& source) const override { return &source == &source_ && failed_; }
  void count_unwritten(const port::EventSource& source, port::TargetCounters& counters) const override;

 private:
  void pump();
  bool place(port::Batch batch);
  chunk::Planned planned(const std::string& category) const;
  void resume_held();
  std::string blocked(const port::Batch& batch) const;
  bool displaced(const port::Batch& batch) const;
  void advance(const port::Batch& batch);
  void write();

  port::EventSource& source_;
  chunk::FilesSink& sink_;
  commit::Committer& committer_;
  port::Loop& loop_;
  std::vector<port::Batch> group_;  // being written; kept until durable, so that a failed commit can be repeated
  std::set<std::pair<StreamId, uint64_t>> refused_;  // rejected blocks of the group: stream and first position
  std::map<std::string, uint64_t> planned_;  // bytes of the group by category, before write() passes them to the sink
  uint64_t planned_bytes_ = 0;
  port::WriteBatch entries_;
  size_t advancing_ = 0;              // batches of the group whose entries a busy source still owes
  bool awaits_entries_ = false;       // the group is complete otherwise
  std::vector<port::Batch> waiting_;  // above the cursor
  std::set<StreamId> waiting_streams_;
  std::map<StreamId, std::string> held_;  // streams whose source took the events back, with the blocked category
  size_t waiting_bytes_ = 0;
  std::unique_ptr<port::Timer> retry_;
  std::unique_ptr<port::Timer> look_again_;
  Pump pump_{loop_, [this] { pump(); }};
  bool failed_ = false;  // to write group_
  bool finishing_ = false;
  bool stopped_ = false;
  const std::shared_ptr<void> alive_ = std::make_shared<bool>();
};

}  // namespace ph::relay
