// Staging: batches of strict senders that are not decided yet. Between the link server and the intake, on the event
// plane's loop.
//
//   EVENTS with an attempt -> one record of the staging log and one entry in the store, in a group commit -> ACK.staged
//   DECIDE publish         -> the intake stores the record like a new batch; its entry is removed in that commit
//   DECIDE discard         -> the entry is removed
//
// Staged batches are published only by DECIDE. They survive restarts and are listed in RESUMED. A batch is removed when
// its stream is closed, when its sender reconnects without asking about the stream (it gave the stream up while it was
// disconnected, or lost power), or when its sender has not mentioned it for stream_ttl. This is counted as swept, and
// loses no events: a sender that returns later gets the information that the batch is missing, and sends it again.
//
// In the store: g/ <the stream's key as in r/...> <u64 attempt, big-endian>, value:
//   u8 version 1, varint record's sequence in the log, varint first, varint length, then optionally varint time when it
//   was staged or last reported to its sender (Unix seconds; missing: the first start with this version)
// A record of the log: u8 version 1, u8 flags (bit 0 wants_far, bit 1 spare), varint settled, varint far, varint first,
// varint length, varint events, sized site of the peer, then the packed blocks to the end.
//
// Limits: `bytes_max` for the log (above it streams are held), and half of that for one peer. A batch uses the space of
// its whole segment, so segments are small in comparison. Up to kMemory of copies in memory; others are read from disk.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <vector>

#include "base/metrics.h"
#include "service/link/intake.h"
#include "service/link/staging_shares.h"

namespace ph::relay {

struct StagingStats {
  uint64_t batches = 0;  // now
  uint64_t bytes = 0;    // of the log, on disk
  uint64_t staged = 0;   // batches, since the start
  uint64_t published = 0;
  uint64_t discarded = 0;
  uint64_t swept = 0;  // part of discarded
  uint64_t lost = 0;   // their senders were informed

  using Self = StagingStats;
  static constexpr Metric<Self> kMetrics[] = {
      {&Self::batches,
       "staged_batches",
       {"receiver_staged_batches", "Batches stored until their sender publishes or discards them."}},
      {&Self::bytes, "staged_bytes", {"receiver_staged_bytes", "Size of the log of staged batches."}},
      {&Self::staged, "staged_total", {"receiver_staged_total", "Staged batches."}},
      {&Self::published,
       "staged_published",
       {"receiver_staged_published_total", "Staged batches that were published."}},
      {&Self::discarded,
       "staged_discarded",
       {"receiver_staged_discarded_total", "Staged batches that were discarded."}},
      {&Self::swept,
       "staged_swept",
       {"receiver_staged_swept_total", "Staged batches discarded because their sender no longer mentioned them."}},
      {&Self::lost, "staged_lost", {"receiver_staged_lost_total", "Unreadable staged batches."}},
  };
};
static_assert(all_declared<StagingStats>());
class Staging {
 public:
  static constexpr Duration kRetryAfter = std::chrono::seconds(1);
  static constexpr Duration kSweepInterval = std::chrono::hours(1);
  // How often a full staging log is scanned for abandoned batches.
  static constexpr Duration kLookInterval = std::chrono::seconds(10);
  // a sender sends RESUME as soon as it is connected
  static constexpr Duration kAskedAfter = std::chrono::minutes(1);
  static constexpr size_t kMemory = 32 * 1024 * 1024;
  // then the sender publishes the batch elsewhere
  static constexpr Duration kUnreadableMax = std::chrono::minutes(10);
  static constexpr size_t kBatchesMax = 100'000;  // further ones wait at their senders, as with a full log

  Staging(std::unique_ptr<spool::SegmentLog> log, uint64_t bytes_max, Intake& intake, port::Loop& loop,
          port::KeyedStore& store, commit::Committer& committer, Duration stream_ttl = limits::kStreamTtl);
  ~Staging();
  /// Reads the entries of the store. Errors: of the store, link.malformed (with the key).
  Result<> load();

  /// Senders, each with the hash of its target.
  using Senders = std::set<std::pair<NodeId, uint64_t>>;
  /// Sets the function that returns the connected senders that have sent RESUME for all of their streams. Null:
  /// unknown.
  void asked_by(std::function<Senders()> asked) { asked_ = std::move(asked); }

  /// Stages an EVENTS frame with an attempt. Returns false if it is malformed; the session must then end.
  bool stage(const link::StreamKey& key, const std::string& peer_site, const link::Events& events, uint64_t frame_bytes,
             const std::shared_ptr<IntakeClient>& client);
  void decide(const link::StreamKey& key, const link::Decide& decide);
  /// Returns true while a batch of the stream is being staged.
  bool writing(const link::StreamKey& key) const;
  std::vector<link::Resumed::Staged> staged(const link::StreamKey& key) const;
  /// Removes all batches of the stream.
  void close(const link::StreamKey& key);
  StagingStats stats() const;
  const spool::SegmentLog& log() const { return *log_; }
  spool::SegmentLog& log() { return *log_; }

 private:
  struct Entry {
    uint64_t sequence = 0;
    link::Range range;
    int64_t heard = 0;  // Unix seconds: last time that its sender mentioned the stream
    Instant since{};    // staged, or found at the start
    Slice record;       // shares what the log appends; empty: to be read from there
    bool durable = false;
    bool publishing = false;
    std::optional<Instant> unreadable;  // first time that the disk failed to read the record
  };
  using Entries = std::map<uint64_t, Entry>;  // by attempt
  void publish(const link::StreamKey& key, uint64_t attempt);
  void published(const link::StreamKey& key, uint64_t attempt, bool durable);
  void publish_again(const link::StreamKey& key, uint64_t attempt, Entry& entry);
  void discard(const link::StreamKey& key, uint64_t attempt);
  Entry* find(const link::StreamKey& key, uint64_t attempt);
  Result<Slice> read(const Entry& entry);
  std::optional<uint64_t> take_out(const link::StreamKey& key, uint64_t attempt);
  void forget(const link::StreamKey& key, uint64_t attempt);
  void release(uint64_t sequence);
  void release_around(uint64_t sequence);
  void retry();
  int64_t now_seconds() const;
  void sweep();
  void sweep(const link::StreamKey& key, std::string_view why);
  void look_regularly();
  void drop_abandoned();

  std::unique_ptr<spool::SegmentLog> log_;
  uint64_t bytes_max_;
  const Duration stream_ttl_;
  Intake& intake_;
  port::Loop& loop_;
  port::KeyedStore& store_;
  commit::Committer& committer_;
  std::map<link::StreamKey, Entries> streams_;
  StagingShares shares_;
  std::set<uint64_t> kept_;  // sequences of records with an entry, durable or on its way
  size_t in_memory_ = 0;
  /// Batches to publish whose commit failed: by stream, position and attempt. Attempts of two runs of a sender have no
  /// order, positions have.
  std::set<std::tuple<link::StreamKey, uint64_t, uint64_t>> again_;
  std::unique_ptr<port::Timer> retry_;
  std::unique_ptr<port::Timer> sweep_;
  std::unique_ptr<port::Timer> look_;
  std::function<Senders()> asked_;
  Instant look_at_{};
  StagingStats stats_;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

inline constexpr const char* kStagingLog = "@staged";
inline constexpr const char* kStagingDirectory = "/staged";

}  // namespace ph::relay
