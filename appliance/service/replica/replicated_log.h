// ReplicatedLog: writes the batches of one journal to the local disk and to its replicas, in parallel. A batch is
// complete when the disk and all required replicas have it. ReplicaSet decides which ones are required.
#pragma once

#include "service/broker/journal.h"
#include "service/replica/replica_stream.h"

namespace ph::replica {

class ReplicatedLog {
 public:
  static constexpr size_t kTailBytesMax = size_t{32} << 20;    // a replica that is further behind needs a new copy
  static constexpr size_t kBatchBytesMax = size_t{128} << 20;  // a larger batch reaches the replicas in a new copy

  /// `store` has the journal. `prefix` is that of its keys in the node's store.
  ReplicatedLog(Context& context, port::KeyedStore& store, std::string prefix)
      : context_(context), prefix_(std::move(prefix)), tail_{store} {}

  void write(broker::JournalWrite batch);

  /// Returns JournalMark::count; nullopt while the store fails. The first term requires a result.
  std::optional<uint64_t> mark();
  /// Sets the nodes that get the journal. In another term, each of them gets a new copy.
  void set_replicas(const ShardRow& row, const Names& nodes);
  /// Sets the replicas that batches wait for; nullopt: no batch completes.
  void require(std::optional<Names> nodes);
  /// Sends and completes batches. Call regularly.
  void pump();

  const ReplicaStream& stream(const std::string& node) const { return streams_.at(node); }
  uint64_t completed() const { return completed_; }
  /// Returns JournalMark::count of the last batch that has completed; 0 before the first copy of a term is complete.
  uint64_t completed_count() const { return completed_ == 0 ? 0 : completed_count_; }
  /// Returns the earliest ReplicaStream::confirmed() of the required replicas.
  Instant confirmed() const;
  size_t waiting() const;

 private:
  struct Written {
    uint64_t position = 0;  // that the replicas need
    uint64_t count = 0;     // of its mark; 0: it has none
    port::Task done;
  };

  void complete();
  void forget_tail();

  Context& context_;
  const std::string prefix_;
  JournalTail tail_;
  std::optional<JournalMark> mark_;
  size_t tail_bytes_ = 0;
  std::map<std::string, ReplicaStream> streams_;  // by node
  std::optional<Names> required_;
  uint64_t completed_ = 0;  // position
  uint64_t completed_count_ = 0;
  std::map<uint32_t, std::deque<Written>> waiting_;  // by worker
  bool pump_posted_ = false;
  std::shared_ptr<void> alive_ = std::make_shared<bool>();
};

}  // namespace ph::replica
