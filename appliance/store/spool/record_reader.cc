#include "store/spool/record_reader.h"

#include <algorithm>

namespace ph::spool {
namespace {

constexpr Duration kReadAgainMin = 1s;
constexpr Duration kReadAgainMax = 30s;
constexpr Duration kUnreadableMax = std::chrono::minutes(10);  // then later segments are delivered first

}  // namespace

const Record* RecordReader::peek(uint64_t position, std::optional<uint64_t> events_before, SegmentLog::Reach reach) {
  if (peeked_ && peeked_->first == position && !peeked_->unwritten) return &*peeked_;
  if (unreadable_since_ && timer_->pending()) return nullptr;
  if (!cursor_ || cursor_->position() != position) cursor_ = log_.read_from(position, events_before);
  peeked_.reset();
  auto record = cursor_->next(reach);
  if (!record) {
    if (!unreadable_since_) pause_ = kReadAgainMin / 2;
    unreadable_since_ = unreadable_since_.value_or(loop_.now());
    pause_ = std::min(2 * pause_, kReadAgainMax);
    timer_->start(pause_, [this] { again_(); });
    return nullptr;
  }
  unreadable_since_.reset();
  if (!*record) return nullptr;
  peeked_ = std::move(**record);
  return &*peeked_;
}

void RecordReader::reset() {
  cursor_.reset();
  peeked_.reset();
}

std::optional<SegmentLog::Place> RecordReader::pass_unreadable(uint64_t position) {
  if (!unreadable_since_ || loop_.now() - *unreadable_since_ < kUnreadableMax) return std::nullopt;
  if (!cursor_ || cursor_->position() != position) return std::nullopt;
  const auto later = cursor_->pass_unreadable();
  if (later) timer_->cancel();
  return later;
}

}  // namespace ph::spool
