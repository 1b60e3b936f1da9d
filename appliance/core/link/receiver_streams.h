// ReceiverStreams: the state of each stream at a receiver: the settled position, and above it the ranges that are
// accepted, durable at the end of the path (far), or rejected. Pure. The driver (service/link/intake) commits this
// state in one batch with the data.
//
// States of a range: admitted (in the group being written) -> accepted (commit succeeded) -> deleted below settled. A
// duplicate of an accepted or settled range is acknowledged at once, a duplicate of an admitted one when that group
// commits. `far` is kept until the stream is closed. It has many ranges while events of the stream wait for different
// targets, so the driver holds the streams of a peer that has too many (far_full()).
//
// Stored per stream under r/ <16 sender> <8 hash of target> <8 stream, big-endian>, value version 1:
//   u8 version; varint settled; varint highest; RangeSet accepted; RangeSet far;
//   varint number of rejects, each varint first, varint length, sized reason; varint last use (Unix seconds);
//   optionally the checkpoint: varint end, u32 fingerprint
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/result.h"
#include "base/time.h"
#include "codec/link/frames.h"
#include "core/link/range_set.h"

namespace ph::link {

struct StreamKey {
  NodeId sender;
  uint64_t target = 0;  // hash of Hello::target
  StreamId stream;
  auto operator<=>(const StreamKey&) const = default;
};
uint64_t target_hash(std::string_view target);
std::string store_key(const StreamKey& key);

class ReceiverStreams {
 public:
  static constexpr size_t kStreamsMax = 100'000;    // open streams of one peer, to all of its targets
  static constexpr size_t kFarRangesMax = 1 << 19;  // ranges of `far` of one peer, over all of its streams
  static constexpr size_t kRejectsMax = 100'000;    // ranges of a stream that are not settled

  /// For `far_ranges_max` see far_full().
  static std::unique_ptr<ReceiverStreams> make(size_t far_ranges_max = kFarRangesMax);
  virtual ~ReceiverStreams() = default;

  /// Loads a stored stream, which counts for `peer` (see open_for()). Errors: link.malformed, link.newer_format.
  virtual Result<> load(ByteView key, ByteView value, const std::string& peer = {}) = 0;

  /// Opens the stream if it is new, and counts it for `peer`: the certificate name, or another name that the sender
  /// cannot choose. Empty: the node id. Returns false if the peer has kStreamsMax open streams.
  virtual bool open_for(const std::string& peer, const StreamKey& key) = 0;
  /// Returns true if the streams of the peer have the maximum number of far ranges. The caller then refuses events with
  /// ack = "far". Events that were accepted before can still add ranges, and any number of them can be stored.
  virtual bool far_full(const std::string& peer) const = 0;
  /// Returns true from half of that maximum on. The caller then ends the path of events that need their far
  /// acknowledgement only for spare copies, so that these never cause a refusal.
  virtual bool far_crowded(const std::string& peer) const = 0;

  /// Returns the parts of [first, last) that are new (not settled, accepted or admitted) and marks them as admitted.
  /// `settled`, from the EVENTS frame, is stored with the next commit. Returns nullopt if there are too many holes
  /// (kRangesMax) or rejects (kRejectsMax), or if the peer exceeds kStreamsMax; the caller then drops the frame and the
  /// connection.
  virtual std::optional<std::vector<Range>> admit(const StreamKey& key, uint64_t settled, uint64_t first,
                                                  uint64_t last) = 0;
  /// Marks an admitted range as permanently rejected. It becomes accepted with the commit, and is reported again until
  /// it is settled.
  virtual void reject(const StreamKey& key, uint64_t first, uint64_t last, std::string reason) = 0;
  /// Releases an admitted range after a failed commit, and reverts reject() and far() for it.
  virtual void abandon(const StreamKey& key, const std::vector<Range>& ranges) = 0;

  /// Makes value() include `ranges` as accepted, for the batch that commits their data.
  virtual void stage(const StreamKey& key, const std::vector<Range>& ranges) = 0;
  std::string value_with(const StreamKey& key, const std::vector<Range>& ranges, WallTime now) {
    stage(key, ranges);
    return value(key, now);
  }
  /// The batch with these ranges is durable.
  virtual void commit(const StreamKey& key, const std::vector<Range>& ranges) = 0;

  /// [first, last) is durable at the end of the path, or will be with the commit that it is admitted for. Returns true
  /// if that is new. Also for Events::far of a sender: [0, far).
  virtual bool far(const StreamKey& key, uint64_t first, uint64_t last) = 0;
  /// Records that the sender has requested the far acknowledgement of `position`. It is not stored: after load(), the
  /// driver repeats the requests that still wait.
  virtual void owe_far(const StreamKey& key, uint64_t position) = 0;
  /// Returns the lowest position of owe_far(). Returns 0 for a stream that is not from load(), because requests may
  /// remain from before a close().
  virtual uint64_t far_owed_from(const StreamKey& key) const = 0;
  /// Keeps the highest checkpoint of an open stream.
  virtual void note(const StreamKey& key, Checkpoint checkpoint) = 0;
  virtual Checkpoint checkpoint(const StreamKey& key) const = 0;
  /// Returns the store value of a stream.
  virtual std::string value(const StreamKey& key, WallTime now) = 0;

  /// Returns the parts of [first, last) that are settled or accepted, ascending.
  virtual std::vector<Range> held(const StreamKey& key, uint64_t first, uint64_t last) const = 0;
  /// Returns the parts of [first, last) that are durable at the end of the path, ascending.
  virtual std::vector<Range> far_held(const StreamKey& key, uint64_t first, uint64_t last) const = 0;

  /// Returns true while ranges of the stream are admitted. RESUMED and HOLD must wait until they are committed or
  /// abandoned, because both promise the sender that unacknowledged events are not here.
  virtual bool writing(const StreamKey& key) const = 0;
  virtual Resumed::Stream resume(const StreamKey& key, uint64_t settled) = 0;
  /// Deletes a stream. Returns true if it existed; the caller then removes its key.
  virtual bool close(const StreamKey& key) = 0;
  /// Returns streams that were not used since `before`, to be closed because of stream_ttl.
  virtual std::vector<StreamKey> idle_since(WallTime before) const = 0;
  virtual bool known(const StreamKey& key) const = 0;
  virtual size_t size() const = 0;
};

}  // namespace ph::link
