// EventPlacer: stores the blocks of a frame: in the segment log of their route, or in the files sink. Invalid events
// are rejected, and events that are here already are dropped. Owned by the intake, on the event plane's loop.
#pragma once

#include <cstdint>
#include <functional>
#include <set>
#include <string>
#include <vector>

#include "base/limits.h"
#include "codec/event/block.h"
#include "codec/link/frames.h"
#include "core/link/receiver_streams.h"
#include "port/keyed_store.h"
#include "port/loop.h"
#include "service/events/intake_totals.h"
#include "service/events/seen_events.h"
#include "service/link/category_shares.h"
#include "service/link/peers.h"
#include "store/chunk/files_sink.h"
#include "store/commit/committer.h"

namespace ph::relay {

struct IntakeOptions {
  NodeId self;
  std::string site;
  std::vector<IntakeRoute> routes;
  // returns an index into routes; there is always a default
  std::function<size_t(std::string_view category)> route_of;
  std::function<bool()> room = [] { return true; };  // space on the disk of the logs: DiskReserve::room()
  Duration stream_ttl = limits::kStreamTtl;          // unused streams are deleted after this time
  SeenEvents* seen = nullptr;                        // null: an event that arrives on two paths is stored twice
  CategoryShares* shares = nullptr;                  // null: one peer may create all categories of the files sink
  const Peers* peers = nullptr;  // null: links without TLS; their peers may send and relay all events
  size_t far_ranges_max = link::ReceiverStreams::kFarRangesMax;  // per peer; at the maximum its streams are held
};

/// A gap marker: events that a sender will never send, with the reason.
struct GapSeen {
  NodeId sender;
  StreamId stream;
  link::Range range;
  uint64_t events = 0;  // 0: unknown
  std::string reason;
  WallTime at{};
};

/// The events of one frame that are part of a commit.
struct PlacedEvents {
  link::StreamKey key;
  std::string peer_site;
  bool wants_far = false;
  std::vector<link::Reject> rejects;
  std::vector<commit::Participant*> needs;
  port::WriteBatch entries;
  IntakeCounters counted;
  IntakeTotals::ByRoute direct;
  std::vector<GapSeen> gaps;
  std::set<uint64_t> recut;  // positions of blocks that are counted
  SeenEvents::Marks marks;
  std::vector<link::Range> durable_end_here;  // placed in files, looped or refused: far with the commit

  void end_here(link::Range at);
  void need(commit::Participant* p);
};

class EventPlacer {
 public:
  static constexpr size_t kRefusedRangesMax = 20'000;  // in one frame; then the rest of it is refused
  static constexpr size_t kRefusedReasonMax = 64;      // bytes
  static constexpr size_t kRefusedLogged = 10;         // logged refusals and gaps of one frame

  /// `options` must outlive this object.
  EventPlacer(const IntakeOptions& options, port::Loop& loop, chunk::FilesSink* sink);

  /// Stores the parts of a block that are in `fresh`. `block` is the decoded form of `encoded`, which has this position
  /// in its stream.
  void place_new(link::Range position, const Slice& encoded, const Result<event::Block>& block,
                 const std::vector<link::Range>& fresh, PlacedEvents& placed);
  /// Returns true if the events have passed this site before.
  bool looped(const event::Block& block) const;
  /// Returns the name for which a sender's use of this node counts: its certificate name, or its node id in hex.
  std::string peer_of(const NodeId& sender) const;
  /// Returns the number of events since the start that were stored as events of their sender, because it may not relay
  /// their origin.
  uint64_t adopted() const { return adopted_events_; }

 private:
  void place(const event::Block& block, const Slice& encoded, link::Range at, PlacedEvents& placed);
  void adopt(const event::Block& block, const Slice& encoded, link::Range at, PlacedEvents& placed);
  void place_unseen(const event::Block& block, const Slice& encoded, link::Range at, PlacedEvents& placed);
  bool store(const event::Block& block, const Slice& encoded, link::Range at, PlacedEvents& placed, bool whole);
  static void recut(const event::Block& block, link::Range at, PlacedEvents& placed);
  static void reject(PlacedEvents& placed, link::Range at, uint64_t events, std::string reason);

  const IntakeOptions& options_;
  port::Loop& loop_;
  chunk::FilesSink* sink_;
  const StreamId adopted_;  // random per process: ingress stream of adopted events
  uint64_t adopted_next_ = 0;
  uint64_t adopted_events_ = 0;
};

}  // namespace ph::relay
