// Intake: stores the events of EVENTS frames from peers. Runs on the event plane's loop, between the link server and
// the route spools or the files sink.
//
//   EVENTS -> new ranges (core/link/receiver_streams) -> per run of blocks: valid category? has passed this node? ->
//   route -> chunk (a route with only the target files) or segment log -> one group commit with the ranges ->
//   acknowledgement to the session that sent it
//
// Events are acknowledged only after their group is durable. A failed group (full disk) releases its ranges and holds
// the streams until the disk has space: back-pressure instead of repeated errors. While the disk is full, streams are
// held before they cause a commit. A route with a full spool holds the streams that need it, and a blocked category
// does the same; other streams continue.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "base/limits.h"
#include "codec/link/frames.h"
#include "core/link/receiver_streams.h"
#include "port/keyed_store.h"
#include "port/loop.h"
#include "service/events/intake_totals.h"
#include "service/link/block_runs.h"
#include "service/link/event_placer.h"
#include "service/link/far_debts.h"
#include "service/link/hold_check.h"
#include "service/link/pending_far_acks.h"
#include "service/link/spare_acks.h"
#include "service/link/stream_sessions.h"
#include "store/chunk/files_sink.h"
#include "store/commit/committer.h"

namespace ph::relay {

/// Returns the reason that senders get while events cannot be stored because of `failure`.
std::string hold_reason(const Error& failure);

class Intake : public commit::Participant {
 public:
  static constexpr Duration kRetryAfter = std::chrono::seconds(1);
  // maximum time after one connection closed the stream
  static constexpr Duration kClosingFor = std::chrono::hours(24);

  Intake(IntakeOptions options, port::Loop& loop, port::KeyedStore& store, commit::Committer& committer,
         chunk::FilesSink* sink);
  ~Intake();

  /// Reads the streams from the store. A damaged record costs its stream: the sender repeats all unsettled events.
  /// Errors: of the store, link.newer_format.
  Result<> load();

  std::string peer_of(const NodeId& sender) const { return placer_.peer_of(sender); }
  /// Returns true while events of the stream are written, or may lack the copy of their spool.
  bool writing(const link::StreamKey& key) const { return streams_->writing(key) || !committer_.copies().open(); }
  /// Runs `task` when all present and waiting writes are acknowledged or have failed.
  void after_writes(port::Task task);
  /// Adds a session that sends the stream; other connections of the sender may do so too. Creates no state for an
  /// unknown stream: its first events do that.
  link::Resumed::Stream resume(const link::StreamKey& key, uint64_t settled, std::weak_ptr<IntakeClient> client);
  void attach(const link::StreamKey& key, const std::shared_ptr<IntakeClient>& client) {
    sessions_.attach(key, client);
  }
  /// Returns false if the frame repeats positions of a stream that no present session has resumed: its sender may have
  /// been rolled back to a time before it used the stream. Call it before the frame is taken or staged.
  bool check_resumed(const link::StreamKey& key, const link::Events& events);
  /// Processes an EVENTS frame of `frame_bytes`, whose `packed` owns its uncompressed bytes. Returns false if the frame
  /// exceeds a limit (too many holes); the session must then end. `sync_wait`: so long may the acknowledgement wait for
  /// a shared sync.
  bool take(const link::StreamKey& key, const std::string& peer_site, const link::Events& events, uint64_t frame_bytes,
            const std::shared_ptr<IntakeClient>& client, Duration sync_wait);
  /// Handles CLOSE from one session. Deletes the stream and returns true when all of its sessions have sent CLOSE or
  /// ended. Until then, events that were taken back from another connection by HOLD, or sent again because that
  /// connection did not respond, may still arrive and must be recognized as duplicates.
  bool close(const link::StreamKey& key, const std::shared_ptr<IntakeClient>& client);
  /// Returns true if the stream exists, and no session has called close() for it.
  bool is_open(const link::StreamKey& key) const { return streams_->known(key) && !closing_.contains(key); }

  // For staged batches (staging.h).
  /// Returns true if all of [first, last) is accepted.
  bool has(const link::StreamKey& key, uint64_t first, uint64_t last) const;
  /// Returns true if frames of the stream are accepted from this session; false after a HOLD, when the frame must be
  /// dropped.
  bool open_to(const link::StreamKey& key, const link::Events& events, const std::shared_ptr<IntakeClient>& client) {
    return sessions_.accepts(key, events.hold_epoch, client);
  }
  /// Returns true if the disk of the logs has space for new events.
  bool room() const { return options_.room(); }
  /// Holds the stream for kRetryAfter.
  void hold_for_retry(const link::StreamKey& key, std::string_view reason, bool staging_full);
  /// Stores a staged batch (in the format of take()) for the present sessions of its stream. `with` is part of the same
  /// commit. `done` gets false if that failed; the stream is then held, and the caller retries.
  void publish(const link::StreamKey& key, const std::string& peer_site, const link::Events& events,
               port::WriteBatch with, std::move_only_function<void(bool)> done);

  /// These records of the route are durable at the end of the path. Informs the senders; those with ack = "far"
  /// after this is durable here. Call it at the start as well, for messages that a crash prevented.
  void far_reached(const std::string& route, link::Range records);
  /// Writes the changes that wait for another commit, and delays no later ones. Call it before an orderly end.
  void finish() { spare_acks_.finish(); }

  /// Counts only durable events.
  const IntakeCounters& counters() const { return totals_.durable(); }
  /// Counters of routes whose only target is files: in == delivered.
  std::map<std::string, IntakeCounters> direct_counters() const { return totals_.direct(); }
  /// The latest kGapsShown gaps since the start, oldest first.
  static constexpr size_t kGapsShown = 20;
  const std::deque<GapSeen>& gaps() const { return gaps_; }
  uint64_t adopted() const { return placer_.adopted(); }
  size_t streams() const { return streams_->size(); }
  void end_denial(const link::StreamKey& key) { sessions_.end_denial(key); }
  const StreamSessions& sessions() const { return sessions_; }

 private:
  struct Arrival;
  bool held_back(const link::StreamKey& key, const link::Events& events, const std::shared_ptr<IntakeClient>& client);
  bool enter(const std::shared_ptr<Arrival>& arrival, const link::Events& events);
  void committed(const std::shared_ptr<Arrival>& arrival, const Result<>& outcome);
  void hold(const link::StreamKey& key, HoldReasons reasons);
  void arm_retry();
  // --- commit::Participant: writes the state of changed streams and counters once for each group
  void begin(port::WriteBatch& entries) override;
  Result<> flush() override { return {}; }
  bool may_finish_unsynced(port::WriteBatch&) override { return true; }
  void finished(const Result<>&) override {}
  void dirty(const link::StreamKey& key);
  void sweep_idle();
  void forget(const link::StreamKey& key);

  IntakeOptions options_;
  port::Loop& loop_;
  port::KeyedStore& store_;
  commit::Committer& committer_;
  PendingFarAcks far_acks_;
  BlockRuns runs_;
  EventPlacer placer_;
  std::unique_ptr<link::ReceiverStreams> streams_;
  HoldCheck holds_;
  StreamSessions sessions_;
  std::map<link::StreamKey, Instant> closing_;  // closed by the sender, but not on all of its connections
  std::set<link::StreamKey> dirty_;             // to be written with the next group
  IntakeTotals totals_;
  std::map<link::StreamKey, link::Checkpoint> closed_;  // to be written with the next group
  SpareAcks spare_acks_;
  std::deque<GapSeen> gaps_;
  std::unique_ptr<port::Timer> retry_;
  std::unique_ptr<port::Timer> sweep_;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);

 public:
  FarDebts debts;  // last, because it uses the other members
};

}  // namespace ph::relay
