// The records of a Sender: batches, streams and connections. Only for core/link/sender*. These objects change them.
// Each has its own state, and calls only those above it:
//
//   sender_hash.h      SenderPartitions   owners of the keys of a hash, and fences
//   sender_parking.h   SenderParking      held streams
//   sender_strict.h    SenderRangeOwners  strict: owners of staged ranges, publish and discard
//   sender_schedule.h  SenderSchedule     streams that wait for a receiver
//   sender_window.h    SenderWindow       batches: offered, covered, cut, acknowledged, settled
//   sender_pace.h      SenderFlow         amounts: room, credit, length of batches, rate, compression
//   sender_order.h     SenderOrder        the order of a key across streams
//   sender_earlier.h   EarlierLines       the receivers that still have events of an earlier run
//   sender_affinity.h  SenderAffinity     the one connection of each key
//   sender_balance.h   SenderDispatch     chooses the receiver of each pending batch, and sends it
//   sender_resume.h    SenderConnections  connecting, RESUME, timeouts, lost and resolved batches
//   sender.cc          SenderCore         the inputs: frames, connections, time
//
// States of a batch:
//   pending     to be sent; no receiver is known to have it
//   in flight   sent to one receiver (`at`) on its current connection
//   uncertain   was in flight to the receivers in `maybe`, whose connections were lost, and which have not answered
//               RESUME yet. When its wait for all of them has expired, it also becomes pending and counts as rerouted
//   acked       covered; it stays without its bytes until all earlier batches are acked
//   waiting     strict: a part of it has an owner that may publish it, and that is lost or has not answered yet
#pragma once

#include <deque>
#include <map>
#include <optional>
#include <set>
#include <unordered_map>

#include "core/link/pace.h"
#include "core/link/pause_reasons.h"
#include "core/link/range_set.h"
#include "core/link/sender.h"
#include "core/link/turns.h"

namespace ph::link {

inline constexpr ReceiverIndex kNoReceiver = SIZE_MAX;
inline constexpr size_t kBatchCost = 256;  // memory of a batch besides its bytes, counted in the window
/// Maximum number of batches of a stream above its settled position, because a receiver stores each hole between them.
inline constexpr uint64_t kSpanMax = limits::kRangesMax / 2;
/// Maximum size of an EVENTS frame without its blocks.
inline constexpr size_t kFrameHead = 112;
inline constexpr size_t kResumeStreams = 32;  // per RESUME frame, so that the response stays far below kFrameMax

struct SenderQueue;

/// The place of a batch among those of other streams (sender_order.h).
struct BatchOrder {
  uint64_t serial = 0;              // of its offer
  std::optional<StreamId> after{};  // the stream that had its key before
};

struct OutboundBatch {
  SenderQueue* stream = nullptr;
  uint64_t first = 0;
  uint64_t last = 0;
  uint64_t events = 0;
  uint64_t rejected_events = 0;
  Slice packed;
  size_t size = 0;       // of packed, even after that is released
  uint64_t ordinal = 0;  // in its stream
  BatchOrder order;
  ReceiverIndex at = kNoReceiver;
  ReceiverIndex sent_to = kNoReceiver;  // the latest `at`
  uint64_t flight = 0;                  // its key in the receiver's in_flight
  Pace::Departure departure;
  std::vector<ReceiverIndex> maybe;
  // with a hash:
  ReceiverIndex owner = kNoReceiver;
  uint64_t owned_at = 0;             // the SenderPartitions::epoch() for which `owner` is valid; 0: not determined
  std::vector<uint16_t> partitions;  // of its keys
  bool fenced = false;               // counted in the fences of its stream
  uint32_t counted = 0;              // additional copies that ReroutedUnasked has counted
  bool pending = false;
  bool sent = false;
  bool acked = false;
  size_t charge() const { return size + kBatchCost; }
};

/// The receivers of a stream's earlier runs that have not answered RESUME.
struct UnaskedReceivers {
  size_t receivers = 0;        // including those that are no longer configured
  uint64_t removed_below = 0;  // these can have only lower positions
};

/// State of a stream at one receiver.
struct ReceiverProgress {
  enum class State : uint8_t { unused, requested, durable } state = State::unused;
  bool unasked = false;                // used by an earlier run, without a RESUMED yet
  bool asked = false;                  // in a RESUME on this connection, without a response yet
  const std::string* held = nullptr;   // reason of the hold on this connection; null: not held
  uint32_t hold_epoch = 0;             // number of HOLDs on this connection
  uint64_t uncertain = 0;              // batches with this receiver among `maybe`
  uint64_t sent_below = 0;             // end of the positions that this run sent to it
  uint64_t assigned = UINT64_MAX;      // SenderStream::assigned_at
  uint64_t known_below = 0;            // end of the positions in its RESUMED
  uint64_t settled_earlier = 0;        // by the earlier runs, if they used this receiver
  uint64_t far_owed_from = 0;          // of its RESUMED
  bool owes_far = false;               // by its RESUMED
  uint64_t highest = 0;                // of its RESUMED
  uint32_t vain_holds = 0;             // HOLDs since it last took events of the stream
  bool probing = false;                // a probe has no response yet
  std::optional<Instant> stuck_since;  // since then, only other receivers could have taken its events
  /// Returns true if the receiver has released the stream and then stored nothing, so it only gets a short probe.
  bool doubtful() const { return vain_holds >= 2; }
};

/// Strict: the only receiver that may publish a range, from the moment it has staged the range.
struct RangeOwner {
  uint64_t last = 0;
  ReceiverIndex receiver = kNoReceiver;  // kNoReceiver: it is no longer configured,
  std::string address;                   // and had this address
  uint64_t attempt = 0;
  bool durable = false;        // recorded: it may get DECIDE
  bool decision_sent = false;  // DECIDE was sent on its current connection
};

/// One stream.
struct SenderQueue {  // Large class: the record of a stream
  StreamId id;
  SourceIndex source = 0;
  uint64_t settled = 0;
  uint64_t next = 0;      // end of the last batch offered
  uint64_t assigned = 0;  // SenderStream::assigned
  bool stored = false;    // by an earlier process
  uint64_t far = 0;
  Checkpoint checkpoint;  // of the last batch offered
  RangeSet acked;         // above settled, including positions from RESUMED that are not offered yet
  struct {
    RangeSet acked;
    RangeSet unreported;                     // of these: not yet in an effect
    uint64_t opened = 0;                     // FarWait::opened
  } far_ranges;                              // above `far`
  RangeSet rejected;                         // above settled, reported as Rejected
  std::map<uint64_t, Reject> early_rejects;  // from RESUMED, not offered yet
  /// Rejects that receivers must continue to report: first position -> the time when they were settled.
  struct Lingering {
    uint64_t last = 0;
    std::optional<Instant> settled_at;
    bool parked = false;  // its copy may take any time, so only stored() ends it
  };
  std::map<uint64_t, Lingering> lingering;
  /// With a hash: pending runs by owner, and for each partition the receiver with unacknowledged events and the number
  /// of runs.
  std::map<ReceiverIndex, std::set<uint64_t>> owned;
  struct Fence {
    ReceiverIndex at = kNoReceiver;
    uint32_t runs = 0;
  };
  std::unordered_map<uint16_t, Fence> fences;
  uint64_t owned_at = 0;                      // the epoch for which all pending runs are valid
  std::map<uint64_t, OutboundBatch> batches;  // by first position; without gaps from settled on
  std::set<uint64_t> pending;                 // first positions
  size_t pending_charge = 0;
  size_t parked = 0;                            // the part of pending_charge that is counted in SenderParking::parked()
  bool waiting_counts = false;                  // pending_charge is counted in SenderSchedule::waiting()
  std::map<uint64_t, RangeOwner> range_owners;  // strict, by first position; they do not overlap
  std::set<uint64_t> waiting;                   // strict: first positions of batches that wait for an owner
  RangeSet given_up;                            // strict: ranges whose lost owner may have published them
  uint64_t next_ordinal = 0;
  uint64_t duplicates = 0;            // for the next Advanced
  std::vector<ReceiverProgress> use;  // by receiver
  UnaskedReceivers unasked;
  ReceiverIndex intended = kNoReceiver;  // its turn was used to request WillUse
  bool counting = false;                 // ReroutedUnasked is not on disk yet
  size_t holders = 0;                    // receivers that hold it (HOLD)
  bool dirty = false;                    // waits for SenderWindow::advance_changed()
  bool closing = false;
  bool stretched = false;               // counted in its source's `stretched`
  std::optional<uint64_t> parked_from;  // as reported to the source
  struct {
    bool recalled = false;    // sends nothing until its source has been offered to take it back
    bool taken_back = false;  // its source waits for Released
  } by_source;
  bool parking = false;  // waits for SenderParking::count_parked()
  Turns::Place turn{*this};
  bool stretches() const { return batches.size() >= kSpanMax; }
};

/// One connection.
struct SenderPeer {  // Large class: the record of a receiver
  SenderOptions::Receiver options;
  size_t place = 0;  // index of its address
  ReceiverState state = ReceiverState::idle;
  NodeId node;  // from its latest HELLO
  // this connection:
  uint64_t credit = 0;
  uint64_t sent = 0;       // like credit: with uncompressed sizes
  uint64_t allowance = 0;  // unprocessed bytes that the latest CREDIT allows
  Hello hello;
  bool need_sent = false;                        // NEED was sent since the latest CREDIT
  std::map<uint64_t, OutboundBatch*> in_flight;  // in the order of sending
  size_t in_flight_bytes = 0;
  std::deque<std::vector<StreamId>> asked;  // RESUMEs without a response yet
  Instant progress_at{};                    // time of the last progress, or of the first batch that waits for it
  Instant received_at{};
  bool pinged = false;
  uint64_t acked_flight = 0;      // the latest of its batches that it acknowledged
  uint64_t owed = 0;              // strict: publish decisions on this connection without a response yet
  PauseReasons held;              // of the streams that it holds (HOLD)
  bool has_held = false;          // on this connection
  uint64_t overtaken_flight = 0;  // the oldest batch in flight if later ones are acknowledged already; 0: none
  Instant overtaken_at{};
  Pace pace;
  // all connections:
  uint32_t plain_left = 0;  // number of batches to send uncompressed, because the last compression saved too little
  Instant retry_at{};
  Duration retry_delay{};
  Instant away_since{};  // when it was last ready, or the start time
  Instant ready_since{};
  bool reached = false;  // the current attempt became a connection
  enum class Failure : uint8_t { unreached, before_hello, before_resumed };
  Failure failure = Failure::unreached;  // how far the last attempt has come
  uint64_t uncertain = 0;                // batches with this receiver among `maybe`
  enum class Expired : uint8_t { nothing, messages, all };
  struct {
    Instant at{};
    Instant lines_due{};                 // until then, lines wait for this receiver
    size_t charge = 0;                   // memory of the batches
    Expired expired = Expired::nothing;  // which of them may go elsewhere
  } loss;                                // that has made its batches uncertain
  bool keyless = false;                  // lost for so long that its partitions went to others
  int64_t turn = 0;                      // smooth weighted round robin
  uint64_t connects = 0;
  uint64_t failures = 0;
  std::string last_error;
};

struct SenderSource {
  bool wants_far = false;
  bool spare = false;
  uint32_t priority = 0;
  size_t lead = 0;  // bytes offered while the other sources had no room, less those of lower priorities sent since
  size_t parked = 0;
  uint64_t stretched = 0;
  std::vector<uint64_t> highest;  // by receiver: in its RESUMED of any stream. Those of a spool share their positions
  bool starving = true;           // room() was 0 at the last check
};

/// The records that all parts of a sender share.
struct SenderState {
  SenderState(SenderOptions given, Random& randomness);

  SenderQueue* find(StreamId stream);
  void send(ReceiverIndex r, const Frame& frame);
  bool any_ready() const;
  bool has_priorities() const;

  SenderOptions options;
  Random& random;
  Instant now{};  // of the current input
  std::vector<SenderSource> sources;
  std::vector<SenderPeer> peers;
  std::map<StreamId, SenderQueue> streams;
  uint64_t streams_opened = 0;
  std::vector<SenderEffect> effects;
};

}  // namespace ph::link
