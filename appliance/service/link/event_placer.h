// EventPlacer: stores the blocks of a frame: in the segment log of their route, or in the files sink. Invalid events
// are rejected, and events that are here already are dropped. Owned by the intake, on the event plane's loop.
//
// Each step takes a run of blocks (block_runs.h), and decides once for all of them. Where their answers may differ, it
// cuts the run, and takes the parts in order. A step may change the blocks.
#pragma once

#include <cstdint>
#include <functional>
#include <set>
#include <span>
#include <string>
#include <vector>

#include "base/limits.h"
#include "codec/event/block.h"
#include "codec/event/passed_nodes.h"
#include "codec/link/frames.h"
#include "core/link/receiver_streams.h"
#include "port/keyed_store.h"
#include "port/loop.h"
#include "port/tallies.h"
#include "service/events/entry_filters.h"
#include "service/events/intake_totals.h"
#include "service/events/seen_events.h"
#include "service/link/block_runs.h"
#include "service/link/category_shares.h"
#include "service/link/letter_debts.h"
#include "service/link/parked_origins.h"
#include "service/link/peers.h"
#include "service/link/pending_far_acks.h"
#include "service/link/unconfirmed_copies.h"
#include "store/chunk/files_sink.h"
#include "store/commit/committer.h"

namespace ph::relay {

/// A route that was removed or renamed.
struct FormerRoute {
  std::string name;
  spool::SegmentLog* log = nullptr;  // null: none of its events waits any more
};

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
  Peers* peers = nullptr;  // null: links without TLS; their peers may send and relay all events
  size_t far_ranges_max = link::ReceiverStreams::kFarRangesMax;  // per peer; at the maximum its streams are held
  std::string name{};                                            // of this node
  port::TallySink* tallies = nullptr;
  std::vector<FormerRoute> former_routes{};
  EntryFilters* filters = nullptr;  // null: there are none
  LetterDebts::LettersWait letters_wait = [](const std::string&) { return false; };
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
  event::NodeMark peer;
  bool wants_far = false;
  bool spare = false;                             // link::Events::spare
  bool sync_first = false;                        // an event must not reach its target before the sync
  const std::set<std::string>* parked = nullptr;  // the entries of the stream's PARK, while blocks are placed
  std::vector<link::Reject> rejects;
  std::vector<commit::Participant*> needs;
  port::WriteBatch entries;
  IntakeCounters counted;
  IntakeTotals::ByRoute direct;
  EntryFilters::Dropped filtered;
  std::vector<GapSeen> gaps;
  std::set<uint64_t> recut;  // positions of blocks that are counted
  SeenEvents::Marks marks;
  uint64_t parts = 0;                         // records of the present block that have no positions of their own
  bool adopting = false;                      // the present run
  std::vector<link::Range> durable_end_here;  // placed in files, looped or refused: far with the commit
  std::vector<link::Range> confirmed;         // of earlier frames: their far acknowledgement was withheld
  /// The latest record of EventPlacer::follow().
  struct Follower {
    const spool::SegmentLog* log = nullptr;
    std::string category;
    uint64_t sequence = 0;
    link::Range at;
  } follower;
  /// The latest consecutive records of a frame with `spare`. They share one entry of PendingFarAcks.
  struct SpareRun {
    const std::string* route = nullptr;  // null: there are none
    uint64_t first = 0;                  // sequences
    uint64_t last = 0;                   // inclusive
    link::Range at;
  } spare_run;
  /// The hop list of the latest block, which most blocks of a frame share.
  struct Hops {
    std::vector<std::string> received;
    std::vector<std::string> with_sender;  // empty: there was no block yet
  } hops;

  void end_here(link::Range at);
  void need(commit::Participant* p);
};

class EventPlacer {
 public:
  static constexpr size_t kRefusedRangesMax = 20'000;  // in one frame; then the rest of it is refused
  static constexpr size_t kRefusedReasonMax = 64;      // bytes
  static constexpr size_t kRefusedLogged = 10;         // logged refusals and gaps of one frame
  static constexpr size_t kClashesMax = 8;  // ids that are tried for one event; then it is stored without a mark

  /// `options` must outlive this object.
  EventPlacer(const IntakeOptions& options, port::Loop& loop, chunk::FilesSink* sink, PendingFarAcks& far_acks,
              UnconfirmedCopies& unconfirmed);

  /// Stores the parts of a run that are in `fresh`.
  void place_new(const BlockRun& run, const std::vector<link::Range>& fresh, PlacedEvents& placed);
  /// Rejects a block that cannot be decoded, if a part of it is in `fresh`.
  static void reject_malformed(link::Range at, const Error& error, const std::vector<link::Range>& fresh,
                               PlacedEvents& placed);
  /// Call it after the last block of a frame.
  void end_frame(PlacedEvents& placed);
  /// Returns true if the events have passed this node before.
  bool looped(const event::Block& block) const;
  /// Returns the reason for a reject if the block is on the PARK list of its stream; else empty. `list` may be null.
  std::string_view parking_reason(const NodeId& sender, const std::set<std::string>* list,
                                  const event::Block& block) const;
  /// Returns the name for which a sender's use of this node counts: its certificate name, or its node id in hex.
  std::string peer_of(const NodeId& sender) const;
  /// Returns the number of events since the start that were stored as events of their sender, because it may not relay
  /// their origin.
  uint64_t adopted() const { return adopted_events_; }

 private:
  void place_rest(event::Block& block, link::Range position, std::span<const link::Range> fresh,
                  const std::vector<link::Range>& all_fresh, PlacedEvents& placed);
  void place(const BlockRun& run, PlacedEvents& placed);
  void place_by_topic(const BlockRun& run, PlacedEvents& placed);
  void place_granted(const BlockRun& run, bool may_send, PlacedEvents& placed);
  bool passes_parked(const NodeId& sender, const event::Block& block) const;
  void place_state(event::Block& block, link::Range at, PlacedEvents& placed);
  void place_certified(const BlockRun& run, PlacedEvents& placed);
  void adopt(const BlockRun& run, PlacedEvents& placed);
  void place_unseen(const BlockRun& run, PlacedEvents& placed, size_t clashes = 0);
  /// The result of the search for earlier copies of a block.
  struct Copies {
    std::vector<link::Range> unseen;
    bool contested = false;              // other events have its id
    const std::string* route = nullptr;  // that has taken the copies, with its log
    spool::SegmentLog* log = nullptr;
    std::vector<std::string> scopes{};  // with marks of the block
  };
  bool must_be_stored(const event::Block& block, link::Range at, const std::string& scope, const Copies& copies,
                      PlacedEvents& placed);
  std::string scope_of(const std::string& route, bool counts_losses, ByteView category);
  Copies find_copies(const IntakeRoute& route, const std::string& scope, const BlockRun& run, PlacedEvents& placed);
  void follow(const event::Block& block, link::Range at, const Copies& copies, PlacedEvents& placed);
  void owe_far(const std::string& route, uint64_t sequence, uint64_t parts, link::Range at, PlacedEvents& placed);
  Result<> add_hop(event::Block& block, const PlacedEvents& placed) const;
  Result<std::span<const std::string>> hops_with_sender(const event::Block& block, PlacedEvents& placed) const;
  bool has_filters(size_t route) const { return options_.filters && options_.filters->gate_of(route); }
  bool store(size_t route, const BlockRun& run, PlacedEvents& placed, bool whole);
  bool append_filtered(size_t route, const event::Block& block, link::Range at, PlacedEvents& placed, bool whole);
  bool append(size_t route, const BlockRun& run, PlacedEvents& placed, bool whole);
  bool append_to_log(const IntakeRoute& to, const BlockRun& run, PlacedEvents& placed, bool whole);
  void count_duplicates(const event::Block& block, uint64_t events, PlacedEvents& placed) const;
  static void recut(const event::Block& block, link::Range at, PlacedEvents& placed);
  static void reject(PlacedEvents& placed, link::Range at, uint64_t events, std::string reason);

  const IntakeOptions& options_;
  port::Loop& loop_;
  chunk::FilesSink* sink_;
  PendingFarAcks& far_acks_;
  UnconfirmedCopies& unconfirmed_;
  const event::NodeMark self_;
  const StreamId followers_;  // ingress stream of follow()
  uint64_t next_follower_ = 0;
  uint64_t adopted_events_ = 0;
  ParkedOrigins parked_origins_;
  // Buffers that keep their memory from one run to the next.
  std::vector<size_t> record_ends_;
  event::Block audited_;
};

}  // namespace ph::relay
