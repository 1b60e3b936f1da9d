#include "core/intake/frame_room.h"

#include <algorithm>
#include <utility>

#include "base/result.h"

namespace ph::relay {

size_t FrameRoom::limit_of(const Frame& frame) const {
  if (frame.size <= kSmallBytes) return bytes_max_;
  return frame.size <= 4 * kSmallBytes ? bytes_max_ / 16 * 15 : bytes_max_ / 8 * 7;
}

bool FrameRoom::fits(const Frame& frame) const {
  const size_t rest = frame.size - frame.room;
  if (used_ + rest > limit_of(frame)) return false;
  if (!frame.slow) return true;
  if (slow_ + rest > slow_limit()) return false;
  const auto of_peer = slow_by_peer_.find(frame.peer);
  return of_peer == slow_by_peer_.end() || of_peer->second == frame.room ||
         of_peer->second + rest <= slow_limit() / 4 * 3;
}

void FrameRoom::set_room(Frame& frame, size_t room, bool slow) {
  const size_t slow_before = frame.slow ? frame.room : 0, slow_after = slow ? room : 0;
  used_ = used_ - frame.room + room;
  slow_ = slow_ - slow_before + slow_after;
  frame.room = room;
  frame.slow = slow;
  if (slow_before == slow_after) return;
  size_t& of_peer = slow_by_peer_[frame.peer];
  of_peer = of_peer - slow_before + slow_after;
  if (of_peer == 0) slow_by_peer_.erase(frame.peer);
}

void FrameRoom::set_waiting(Frame& frame, bool waits) {
  if (std::exchange(frame.waits, waits) == waits) return;
  waits ? ++waiting_ : --waiting_;
  unread_ -= frame.unread;
  // The lines of a complete frame can be much larger than its read, and are not kept while it waits.
  frame.unread = waits ? std::min(frame.bytes - std::max(frame.room, kFreeBytes), kSmallBytes) : 0;
  unread_ += frame.unread;
  frame.reviewed.reset();
  frame.waited = 0;
}

void FrameRoom::give(Frame& frame, bool outside) {
  if (outside) outside_ = &frame;
  // A quick frame that has waited would otherwise lose its turn again to those that come later.
  const size_t earned = frame.waits && !frame.slow ? frame.size : std::min(frame.size, kEarned * frame.bytes);
  set_room(frame, outside ? 0 : earned, frame.slow);
  if (frame.waits) woken_.push_back(frame.connection);
  set_waiting(frame, false);
}

bool FrameRoom::reserve(uint64_t connection, const std::string& peer, size_t bytes, size_t size) {
  PH_ASSERT(bytes <= size, "the bytes are a part of their frame");
  if (size <= kFreeBytes) return true;
  const auto [number, is_new] = numbers_.try_emplace(connection, last_ + 1);
  if (is_new) frames_.emplace(++last_, Frame{.connection = connection, .peer = peer, .reviewed = std::nullopt});
  Frame& frame = frames_.at(number->second);
  if (frame.waits) return false;
  frame.bytes = bytes;
  frame.size = std::max(size, frame.room);
  if (bytes == size) set_room(frame, frame.room, false);
  if (bytes <= std::max(frame.room, kFreeBytes) || &frame == outside_) return true;
  if (fits(frame)) {
    give(frame, false);
    return true;
  }
  set_waiting(frame, true);
  give_to_waiting();
  if (!frame.waits) std::erase(woken_, connection);
  return !frame.waits;
}

/// A thousand clients send 250 kB each. Whole reads would bring all of that into the memory before any frame can be
/// told to wait, and the server would have to refuse most of them. So while frames wait, a read ends with the first
/// byte that needs room.
size_t FrameRoom::read_max(uint64_t connection) const {
  if (waiting_ == 0) return SIZE_MAX;
  const auto number = numbers_.find(connection);
  const Frame* const frame = number == numbers_.end() ? nullptr : &frames_.at(number->second);
  if (!frame || !frame->arriving()) return kFreeBytes + 1;
  if (frame == outside_) return SIZE_MAX;
  return std::max({frame->room, kFreeBytes, frame->bytes}) - frame->bytes + 1;
}

void FrameRoom::complete(uint64_t connection) {
  const auto number = numbers_.find(connection);
  if (number == numbers_.end()) return;
  Frame& frame = frames_.at(number->second);
  frame.size = frame.bytes;
  set_room(frame, std::min(frame.room, frame.bytes), false);
  give_to_waiting();
}

void FrameRoom::erase(uint64_t connection) {
  const auto frame = frames_.find(numbers_.extract(connection).mapped());
  set_waiting(frame->second, false);
  set_room(frame->second, 0, false);
  if (outside_ == &frame->second) outside_ = nullptr;
  frames_.erase(frame);
  std::erase(woken_, connection);
}

bool FrameRoom::release(uint64_t connection) {
  if (!numbers_.contains(connection)) return false;
  erase(connection);
  give_to_waiting();
  return true;
}

/// The class of the smallest frames has the first choice, and in a class the oldest. The place outside keeps that fair.
void FrameRoom::give_to_waiting() {
  if (waiting_ == 0) return;
  std::vector<Frame*> fitting;
  for (auto& [number, frame] : frames_)
    if (frame.waits && fits(frame)) fitting.push_back(&frame);
  std::ranges::stable_sort(fitting, std::greater(), [this](const Frame* frame) { return limit_of(*frame); });
  for (Frame* const frame : fitting)
    if (fits(*frame)) give(*frame, false);
  Frame* oldest = nullptr;
  bool room_returns = false;
  for (auto& [number, frame] : frames_) {
    if (frame.waits && !outside_ && frame.size > (frame.slow ? slow_limit() : limit_of(frame))) give(frame, true);
    if (frame.waits && !oldest) oldest = &frame;
    room_returns = room_returns || (!frame.waits && frame.room > 0);
  }
  // Frames that have grown or become slow can all wait for each other.
  if (oldest && !outside_ && !room_returns) give(*oldest, true);
}

std::optional<uint64_t> FrameRoom::next() {
  if (woken_.empty()) return std::nullopt;
  const uint64_t connection = woken_.front();
  woken_.pop_front();
  return connection;
}

/// A frame that turns out to be slow keeps only the room for its bytes, and asks again among the slow ones.
void FrameRoom::measure(Frame& frame) {
  ++frame.still;
  if (frame.bytes >= frame.stepped + kStepBytes) {
    frame.stepped = frame.bytes;
    frame.still = 0;
  }
  const std::optional<size_t> before = std::exchange(frame.reviewed, frame.bytes);
  if (before && !frame.slow && frame.size - frame.bytes > kSlowSeconds * (frame.bytes - std::min(*before, frame.bytes)))
    set_room(frame, std::min(frame.room, frame.bytes), true);
}

/// The wait counts relative to the size, so that a frame does not queue behind each larger one that will stall.
FrameRoom::Frame* FrameRoom::longest_waiting(bool slow) {
  Frame* found = nullptr;
  for (auto& [number, frame] : frames_)
    if (frame.waited >= kPatienceSeconds && frame.slow == slow &&
        (!found || frame.waited * found->size > found->waited * frame.size))
      found = &frame;
  return found;
}

/// A quick frame waits. Takes back what slow frames have got while they were quick: the place outside, and the room
/// beyond their part.
void FrameRoom::make_way(std::vector<uint64_t>& ended) {
  if (outside_ && outside_->slow && slow_ + outside_->bytes <= slow_limit() &&
      used_ + outside_->bytes <= limit_of(*outside_)) {
    Frame& frame = *std::exchange(outside_, nullptr);
    set_room(frame, frame.bytes, true);
  }
  while (outside_ && slow_ > slow_limit()) {
    const auto slow_room = [](const auto& entry) { return entry.second.slow ? entry.second.room : 0; };
    ended.push_back(std::ranges::max_element(frames_, {}, slow_room)->second.connection);
    erase(ended.back());
  }
}

std::vector<uint64_t> FrameRoom::review() {
  std::vector<uint64_t> ended;
  for (auto& [number, frame] : frames_) {
    if (frame.waits) ++frame.waited;
    if (!frame.arriving()) continue;
    measure(frame);
    if (waiting_ > 0 && frame.still >= kStillSeconds && (frame.room > 0 || &frame == outside_))
      ended.push_back(frame.connection);
  }
  for (const uint64_t connection : ended) erase(connection);
  Frame* patient = longest_waiting(false);
  if (patient) make_way(ended);
  // Quick frames can keep the room so full that the slow one outside never moves in, and it may need hours.
  if (patient && patient->waited > kStillSeconds && outside_ && outside_->slow) {
    ended.push_back(outside_->connection);
    erase(ended.back());
  }
  if (!patient) patient = longest_waiting(true);
  if (patient && !outside_) give(*patient, !fits(*patient));
  give_to_waiting();
  return ended;
}

}  // namespace ph::relay
