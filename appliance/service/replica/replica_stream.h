// ReplicaStream: sends a journal to one replica: first its records in pages, and all batches from that time on.
//
// The pages come from the live store, without a snapshot. A page is read only when the store has all batches that were
// sent before, so it never overwrites a newer value. It may contain later batches; the copy is complete when these have
// been sent, too.
#pragma once

#include <deque>

#include "service/replica/context.h"

namespace ph::replica {

/// Returns whether replicas store the record. Retained messages are on all nodes, and sources of events on one.
bool is_replicated(ByteView key);
/// Appends a change in the encoding of Append::changes.
void put_change(std::string& changes, ByteView key, std::optional<ByteView> value);

/// A journal with its latest batches. Position 1 is the state of the store at the start.
struct JournalTail {
  port::KeyedStore& store;
  std::string shard;
  uint64_t term = 0;
  uint64_t streams = 0;
  uint64_t appended = 1;
  uint64_t written = 1;             // the store has all batches up to this position
  std::deque<std::string> batches;  // the last one has the position `appended`

  uint64_t forgotten() const { return appended - batches.size(); }
};

class ReplicaStream {
 public:
  /// `answered` runs after each answer of the replica.
  ReplicaStream(Context& context, JournalTail& tail, std::string node, std::function<void()> answered);

  /// Sends changes or a heartbeat, if any are due.
  void pump();

  uint64_t sent() const { return sent_; }
  /// Returns the position that the replica has on disk; 0: no copy of this stream is complete.
  uint64_t stored() const { return stored_; }
  /// Returns the last time at which the replica certainly had not taken over the shard.
  Instant confirmed() const { return confirmed_; }
  bool answers() const;
  /// Returns whether the replica gets a copy that takes too long for acknowledgements to wait.
  bool copies_long() const;
  const std::string& trouble() const { return trouble_; }

 private:
  struct Packet {
    std::string request;
    uint64_t position = 0;  // as stored()
  };

  void begin_copy();
  bool add_packet();
  bool add_page(std::string& changes);
  void on_answer(Instant asked, const Result<std::string>& answer);
  void cancel_calls();

  Context& context_;
  JournalTail& tail_;
  const std::string node_;
  const std::function<void()> answered_;
  uint64_t stream_ = 0;
  uint64_t sequence_ = 0;
  uint64_t sent_ = 0;
  uint64_t stored_ = 0;
  std::optional<std::string> page_from_;  // nullopt: all pages are sent
  uint64_t complete_at_ = 0;              // position
  std::deque<Packet> window_;
  size_t called_ = 0;  // the first packets of the window have an open call
  Instant copy_began_{};
  Instant heard_ = context_.loop.now();
  Instant confirmed_ = Instant::min();
  Instant retry_at_{};
  std::string trouble_;
  std::shared_ptr<void> calls_;  // token of the open calls
};

}  // namespace ph::replica
