// FrameRoom: memory for large frames that are arriving or being written, over all connections of one server. It
// counts received bytes, not the announced length, so a frame that never arrives uses no memory. Pure; owned by the
// server.
//
// Limits: `bytes_max` for all frames, half of it for the frames of one address. Frames without room wait in the order
// of arrival. The oldest frame always gets room, and so does the oldest of an address while there is room in total, so
// that partly received frames do not wait for each other. The total is therefore at most `bytes_max` and one frame.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <utility>

namespace ph::relay {

class FrameRoom {
 public:
  explicit FrameRoom(size_t bytes_max) : bytes_max_(bytes_max) {}

  /// Reserves room for the first `bytes` of the connection's frame. Returns false if the connection must wait until
  /// next() returns it.
  bool reserve(uint64_t connection, const std::string& address, size_t bytes);
  /// Releases the room of the connection's frame.
  void release(uint64_t connection);
  /// Returns the next waiting connection that now has its room, and the total size of that room.
  std::optional<std::pair<uint64_t, size_t>> next();

  size_t bytes() const { return bytes_; }
  size_t waiting() const { return waiting_; }

 private:
  struct Frame {
    uint64_t connection;
    std::string address;
    size_t bytes = 0;
    size_t wanted = 0;  // total room that it waits for; 0: does not wait
  };
  using Frames = std::map<uint64_t, Frame>;  // in the order of arrival
  bool fits(Frames::const_iterator frame, size_t wanted) const;
  void give(Frame& frame, size_t bytes);

  const size_t bytes_max_;
  Frames frames_;
  std::map<uint64_t, uint64_t> numbers_;  // in frames_, by connection
  std::map<std::string, size_t> by_address_;
  uint64_t last_ = 0;
  size_t bytes_ = 0;
  size_t waiting_ = 0;
};

}  // namespace ph::relay
