#include "core/intake/frame_room.h"

#include <algorithm>

namespace ph::relay {

bool FrameRoom::fits(Frames::const_iterator frame, size_t wanted) const {
  if (frame == frames_.begin()) return true;
  const size_t more = wanted - frame->second.bytes;
  if (bytes_ + more > bytes_max_) return false;
  const std::string& address = frame->second.address;
  if (by_address_.at(address) + more <= bytes_max_ / 2) return true;
  return std::none_of(frames_.begin(), frame, [&](const auto& older) { return older.second.address == address; });
}

void FrameRoom::give(Frame& frame, size_t bytes) {
  by_address_[frame.address] += bytes - frame.bytes;
  bytes_ += bytes - frame.bytes;
  frame.bytes = bytes;
}

bool FrameRoom::reserve(uint64_t connection, const std::string& address, size_t bytes) {
  const auto [number, is_new] = numbers_.try_emplace(connection, last_ + 1);
  if (is_new) {
    frames_.emplace(++last_, Frame{connection, address});
    by_address_.try_emplace(address, 0);
  }
  const auto frame = frames_.find(number->second);
  if (bytes <= frame->second.bytes) return true;
  if (fits(frame, bytes)) {
    give(frame->second, bytes);
    return true;
  }
  frame->second.wanted = bytes;
  ++waiting_;
  return false;
}

void FrameRoom::release(uint64_t connection) {
  const auto number = numbers_.find(connection);
  if (number == numbers_.end()) return;
  const auto frame = frames_.find(number->second);
  if (frame->second.wanted > 0) --waiting_;
  const std::string address = frame->second.address;
  give(frame->second, 0);
  frames_.erase(frame);
  numbers_.erase(number);
  if (by_address_[address] == 0 &&
      std::ranges::none_of(frames_, [&](const auto& other) { return other.second.address == address; }))
    by_address_.erase(address);
}

std::optional<std::pair<uint64_t, size_t>> FrameRoom::next() {
  if (waiting_ == 0) return std::nullopt;
  for (auto frame = frames_.begin(); frame != frames_.end(); ++frame) {
    Frame& f = frame->second;
    if (f.wanted == 0 || !fits(frame, f.wanted)) continue;
    give(f, std::exchange(f.wanted, 0));
    --waiting_;
    return {{f.connection, f.bytes}};
  }
  return std::nullopt;
}

}  // namespace ph::relay
