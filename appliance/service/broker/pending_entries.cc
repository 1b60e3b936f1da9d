#include "service/broker/pending_entries.h"

#include <algorithm>
#include <utility>

namespace ph::broker {

uint32_t& PendingEntries::bucket(uint64_t uid, uint64_t sequence) {
  return buckets_[((uid * 0x9E37'79B9'7F4A'7C15 >> 32) + sequence) & (buckets_.size() - 1)];
}

void PendingEntries::link(size_t index) {
  Entry& entry = entries_[index];
  entry.next = std::exchange(bucket(entry.uid, entry.sequence), static_cast<uint32_t>(index + 1));
}

void PendingEntries::add(Entry entry) {
  if (entries_.size() == buckets_.size()) {
    buckets_.assign(std::max<size_t>(4096, 4 * buckets_.size()), 0);
    for (size_t index = 0; index < entries_.size(); ++index) link(index);
  }
  ++open_;
  bytes_ += entry.message->bytes();
  entries_.push_back(std::move(entry));
  link(entries_.size() - 1);
}

bool PendingEntries::cancel(uint64_t uid, uint64_t sequence) {
  if (open_ == 0) return false;
  for (uint32_t at = bucket(uid, sequence); at != 0; at = entries_[at - 1].next) {
    Entry& entry = entries_[at - 1];
    if (entry.uid != uid || entry.sequence != sequence || !entry.message) continue;
    bytes_ -= entry.message->bytes();
    entry.message = nullptr;
    --open_;
    return true;
  }
  return false;
}

void PendingEntries::clear() {
  for (const Entry& entry : entries_) bucket(entry.uid, entry.sequence) = 0;
  entries_.clear();
  open_ = bytes_ = tail_size_ = 0;
  deadline_.reset();
  lazy_deadline_.reset();
}

bool PendingEntries::waits_for_tail(Instant now) {
  if (open_ == 0) {
    tail_skips_ = tail_skips_left_ = 0;
  } else if (tail_skips_left_ > 0) {
    --tail_skips_left_;
  } else if (now >= *deadline_) {
    tail_skips_left_ = tail_skips_ = std::min(2 * tail_skips_ + 1, kTailSkipsMax);
  } else {
    return entries_.size() == tail_size_;  // a steady flow always leaves some entries open
  }
  return false;
}

std::optional<Instant> PendingEntries::linger_lazily(Instant now, Duration timeout) {
  if (!lazy_deadline_) lazy_deadline_ = now + kLazyTimeouts * timeout;
  if (now >= *lazy_deadline_) return std::nullopt;
  if (open_ > 0 && entries_.size() > 1024 + 4 * open_) {  // cancelled entries would fill the cache, and then the list
    for (const Entry& entry : entries_) bucket(entry.uid, entry.sequence) = 0;
    std::erase_if(entries_, [](const Entry& entry) { return !entry.message; });
    for (size_t index = 0; index < entries_.size(); ++index) link(index);
  }
  return lazy_deadline_;
}

std::optional<Instant> PendingEntries::linger(Instant now, Duration timeout, bool disk_busy) {
  const Duration extension = kTimeoutPerEntry * static_cast<int>(entries_.size());
  const size_t cancelled = entries_.size() - open_;
  const size_t steps = entries_.size() + cancelled;
  if (std::exchange(steps_, steps) != steps || !deadline_) progress_at_ = now;
  if (tail_size_ == 0 && open_ * 16 <= entries_.size()) {
    if (!deadline_) return std::nullopt;
    pause_ = {};
    tail_size_ = entries_.size();
    deadline_ = std::min(*deadline_ + extension, now + kTailTimeout);
  }
  if (tail_size_ != 0) return waits_for_tail(now) ? deadline_ : std::nullopt;
  if (!deadline_ && now >= paused_until_ && (disk_busy || entries_.size() >= kEntriesMin)) deadline_ = now + timeout;
  if (!deadline_) return std::nullopt;
  const Instant until = std::min(*deadline_ + extension, progress_at_ + timeout + kIdleMax);
  if (now < until) return until;
  pause_ = cancelled >= kCancelledEnough ? Duration() : std::min(2 * pause_ + timeout, kPauseMax);
  paused_until_ = now + pause_;
  return std::nullopt;
}

}  // namespace ph::broker
