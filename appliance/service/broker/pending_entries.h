// PendingEntries: the QoS 1 queue entries that a worker has added since its last batch for the journal. If a client
// acknowledges such an entry, the entry is cancelled, and neither it nor its removal is written. Under load, the batch
// lingers for these acknowledgements (docs/durability.md). Owned by DurableSessions.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "base/time.h"
#include "core/session/message.h"

namespace ph::broker {

class PendingEntries {
 public:
  /// A batch does not linger with more.
  static constexpr size_t kEntriesMax = 64 * 1024;
  static constexpr size_t kBytesMax = 4 * 1024 * 1024;  // of the entries that are not cancelled
  /// With fewer entries and an idle disk, latency is worth more than the saved work.
  static constexpr size_t kEntriesMin = 8;
  /// Each entry extends the timeout by about the time that the store needs to write and remove it. So a large batch
  /// has time for a round over all its clients.
  static constexpr Duration kTimeoutPerEntry = std::chrono::microseconds(8);
  /// The extension ends when no entry was added or cancelled for so long.
  static constexpr Duration kIdleMax = 32ms;
  /// After a timeout, batches do not linger for a pause. It doubles with each timeout in a row.
  static constexpr Duration kPauseMax = 1s;
  /// Maximum wait for the last sixteenth of the entries. If none remains, the batch needs no sync.
  static constexpr Duration kTailTimeout = 1ms;
  /// After such a timeout, some batches omit this wait. Their number doubles with each timeout in a row.
  static constexpr size_t kTailSkipsMax = 255;
  /// A timeout with so many cancelled entries has paid, and causes no pause.
  static constexpr size_t kCancelledEnough = 256;

  /// With durability = "lazy" no client waits for the batch, so it lingers for this multiple of the timeout.
  static constexpr int kLazyTimeouts = 20;

  struct Entry {
    uint64_t uid = 0;
    uint64_t sequence = 0;
    session::MessagePtr message;  // null: cancelled
    std::vector<uint32_t> subscription_ids;
    bool retain = false;
    uint32_t next = 0;  // in its bucket: index + 1, or 0
  };

  /// Requires !full().
  void add(Entry entry);
  bool full() const { return entries_.size() >= kEntriesMax || bytes_ >= kBytesMax; }
  /// Returns false if the entry is not here.
  bool cancel(uint64_t uid, uint64_t sequence);
  const std::vector<Entry>& all() const { return entries_; }
  void clear();

  /// Returns the time until which the batch should wait for acknowledgements; nullopt if it should be submitted now.
  std::optional<Instant> linger(Instant now, Duration timeout, bool disk_busy);
  /// The same if no client waits for the batch.
  std::optional<Instant> linger_lazily(Instant now, Duration timeout);

 private:
  uint32_t& bucket(uint64_t uid, uint64_t sequence);
  void link(size_t index);
  bool waits_for_tail(Instant now);

  std::vector<Entry> entries_;
  std::vector<uint32_t> buckets_;  // a hash table without an allocation per entry; values as in Entry::next
  size_t open_ = 0;                // entries that are not cancelled
  size_t bytes_ = 0;
  std::optional<Instant> deadline_;  // without kTimeoutPerEntry, until the wait for the last sixteenth
  size_t tail_size_ = 0;             // of entries_ when the wait for the last sixteenth began; or 0
  size_t steps_ = 0;                 // additions and cancellations until progress_at_
  Instant progress_at_{};
  std::optional<Instant> lazy_deadline_;
  size_t tail_skips_ = 0;
  size_t tail_skips_left_ = 0;
  Duration pause_{};
  Instant paused_until_{};
};

}  // namespace ph::broker
