// FrameRoom: the memory for frames and bodies that are arriving, over all connections of one server. It belongs to the
// senders that make progress; docs/frame_room.md has the reasons. Pure; owned by the server.
//
// - The first kFreeBytes of a frame need no room. A frame that has brought more gets room for kEarned times its bytes,
//   if all of its rest fits. An announced length therefore takes nothing, and a frame with room can always finish.
// - Large frames leave an eighth of the room to small ones. Slow frames share five eighths.
// - One frame at a time may be outside the room: one that is too large for it, or the one that has waited longest.
// - While a frame waits, review() ends the frames that hold room and stand still.
//
// Bound: `bytes_max` and one frame, and for each connection kFreeBytes and one read.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <string>
#include <vector>

namespace ph::relay {

class FrameRoom {
 public:
  static constexpr size_t kFreeBytes = 64UL * 1024;
  static constexpr size_t kEarned = 16;
  static constexpr size_t kSmallBytes = 512UL * 1024;  // above the batches of a link
  /// A frame stands still if it needs more than kStillSeconds for kStepBytes. That is half of 50 kbit/s.
  static constexpr size_t kStepBytes = 32UL * 1024;
  static constexpr unsigned kStillSeconds = 10;
  static constexpr size_t kSlowSeconds = 5;  // a frame is slow if its rest takes longer
  static constexpr unsigned kPatienceSeconds = 2;
  static constexpr size_t kUnreadMax = 64UL << 20;

  explicit FrameRoom(size_t bytes_max) : bytes_max_(bytes_max) {}

  /// Notes that `bytes` of the connection's frame have arrived; call it at least for each kStepBytes. `size` may grow
  /// from call to call. Returns false if the connection must not be read until next() returns it.
  bool reserve(uint64_t connection, const std::string& peer, size_t bytes, size_t size);
  /// The frame has ended. It keeps the room for its bytes until release().
  void complete(uint64_t connection);
  /// Returns false if the connection had no frame here.
  bool release(uint64_t connection);
  /// Returns a waiting connection that has got its room. Call it after each of the other changes, until it is empty.
  std::optional<uint64_t> next();
  /// Call it once a second. Returns the connections that have lost their room, and must be ended. It counts calls
  /// instead of time, so a pause of this node is not held against a sender.
  std::vector<uint64_t> review();

  /// Returns the size of the connection's next read.
  size_t read_max(uint64_t connection) const;
  bool has_next() const { return !woken_.empty(); }
  bool empty() const { return frames_.empty(); }
  size_t bytes() const { return used_; }
  size_t waiting() const { return waiting_; }
  /// Returns true if the waiting connections have read more than kUnreadMax beyond their free bytes and their room.
  bool crowded() const { return unread_ > kUnreadMax; }

 private:
  struct Frame {
    uint64_t connection = 0;
    std::string peer;
    size_t bytes = 0;
    size_t size = 0;
    size_t room = 0;
    size_t unread = 0;               // its part of unread_
    std::optional<size_t> reviewed;  // `bytes` at the last review, unless it has waited since
    size_t stepped = 0;              // `bytes` at its last whole step
    unsigned still = 0;              // reviews since that step, without those while it waited
    unsigned waited = 0;             // reviews
    bool waits = false;
    bool slow = false;

    bool arriving() const { return !waits && bytes < size; }
  };

  size_t limit_of(const Frame& frame) const;
  size_t slow_limit() const { return bytes_max_ / 8 * 5; }
  bool fits(const Frame& frame) const;
  void set_room(Frame& frame, size_t room, bool slow);
  void set_waiting(Frame& frame, bool waits);
  void give(Frame& frame, bool outside);
  void give_to_waiting();
  void measure(Frame& frame);
  Frame* longest_waiting(bool slow);
  void make_way(std::vector<uint64_t>& ended);
  void erase(uint64_t connection);

  const size_t bytes_max_;
  std::map<uint64_t, Frame> frames_;            // in the order of arrival
  std::map<uint64_t, uint64_t> numbers_;        // in frames_, by connection
  std::map<std::string, size_t> slow_by_peer_;  // room; no entry is 0
  std::deque<uint64_t> woken_;
  Frame* outside_ = nullptr;
  uint64_t last_ = 0;
  size_t used_ = 0;
  size_t slow_ = 0;  // part of used_
  size_t unread_ = 0;
  size_t waiting_ = 0;
};

}  // namespace ph::relay
