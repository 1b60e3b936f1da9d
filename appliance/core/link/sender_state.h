// State and private functions of Sender. Only for core/link/sender*.cc.
//
//   sender.cc          inputs: frames, connections, time; effects
//   sender_window.cc   batches: offered, covered, cut, acknowledged, settled
//   sender_balance.cc  distributes pending batches to ready receivers in turns; sends them
//   sender_hash.cc     distributes batches by a hash: runs, their owners, fences
//   sender_pace.cc     amounts: room, credit, length of batches, rate, compression
//   sender_resume.cc   connections: connecting, RESUME, lost and resolved batches
//   sender_strict.cc   strict: owners of staged ranges, publish and discard
//
// States of a batch:
//   pending     to be sent; no receiver is known to have it
//   in flight   sent to one receiver (`at`) on its current connection
//   uncertain   was in flight to the receivers in `maybe`, whose connections were lost, and which have not answered
//               RESUME yet. When all of them are expired (resume_timeout), it also becomes pending and counts as
//               rerouted
//   acked       covered; it stays without its bytes until all earlier batches are acked
//   waiting     strict: a part of it has an owner that may publish it, and that is lost or has not answered yet
#pragma once

#include <deque>
#include <map>
#include <optional>
#include <set>
#include <unordered_map>

#include "codec/link/compression.h"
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

struct OutboundBatch {
  SenderQueue* stream = nullptr;
  uint64_t first = 0;
  uint64_t last = 0;
  uint64_t events = 0;
  uint64_t rejected_events = 0;
  Slice packed;
  size_t size = 0;       // of packed, even after that is released
  uint64_t ordinal = 0;  // in its stream
  ReceiverIndex at = kNoReceiver;
  uint64_t flight = 0;  // its key in the receiver's in_flight
  Pace::Departure departure;
  std::vector<ReceiverIndex> maybe;
  // with a hash:
  ReceiverIndex owner = kNoReceiver;
  uint64_t owned_at = 0;             // the SenderCore::owners_epoch_ for which `owner` is valid; 0: not determined
  std::vector<uint16_t> partitions;  // of its keys
  bool fenced = false;               // counted in the fences of its stream
  uint32_t counted = 0;              // additional copies that ReroutedUnasked has counted
  bool pending = false;
  bool sent = false;
  bool acked = false;
  size_t charge() const { return size + kBatchCost; }
};

/// State of a stream at one receiver.
struct ReceiverProgress {
  enum class State : uint8_t { unused, requested, durable } state = State::unused;
  bool unasked = false;               // used by an earlier run, without a RESUMED yet
  bool asked = false;                 // in a RESUME on this connection, without a response yet
  const std::string* held = nullptr;  // reason of the HOLD on this connection; null: not held
  uint32_t hold_epoch = 0;            // number of HOLDs on this connection
  uint64_t uncertain = 0;             // batches with this receiver among `maybe`
  uint64_t sent_below = 0;            // end of the positions that this run sent to it
  uint64_t assigned = UINT64_MAX;     // SenderStream::assigned_at
  uint64_t known_below = 0;           // end of the positions in its RESUMED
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
  RangeSet acked;  // above settled, including positions from RESUMED that are not offered yet
  RangeSet far_acked;
  RangeSet far_unreported;                   // of far_acked: not yet in an effect
  RangeSet rejected;                         // above settled, reported as Rejected
  std::map<uint64_t, Reject> early_rejects;  // from RESUMED, not offered yet
  /// Rejects that receivers must continue to report: first position -> the time when they were settled.
  struct Lingering {
    uint64_t last = 0;
    std::optional<Instant> settled_at;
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
  uint64_t owned_at = 0;                      // the owners_epoch_ for which all pending runs are valid
  std::map<uint64_t, OutboundBatch> batches;  // by first position; without gaps from settled on
  std::set<uint64_t> pending;                 // first positions
  size_t pending_charge = 0;
  size_t parked = 0;                            // the part of pending_charge that is counted in SenderCore::parked_
  bool waiting_counts = false;                  // pending_charge is counted in SenderCore::waiting_
  std::map<uint64_t, RangeOwner> range_owners;  // strict, by first position; they do not overlap
  std::set<uint64_t> waiting;                   // strict: first positions of batches that wait for an owner
  RangeSet given_up;                            // strict: ranges whose lost owner may have published them
  uint64_t next_ordinal = 0;
  uint64_t duplicates = 0;            // for the next Advanced
  std::vector<ReceiverProgress> use;  // by receiver
  size_t unasked = 0;  // receivers of an earlier run that have not answered RESUME, including removed ones
  ReceiverIndex intended = kNoReceiver;  // its turn was used to request WillUse
  bool counting = false;                 // ReroutedUnasked is not on disk yet
  size_t holders = 0;                    // receivers that hold it (HOLD)
  bool dirty = false;                    // in dirty_
  bool closing = false;
  bool stretched = false;               // counted in its source's `stretched`
  bool taken_back = false;              // its source waits for Released
  std::optional<uint64_t> parked_from;  // as reported to the source
  bool parking = false;                 // in parking_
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
  uint64_t sent = 0;                             // like credit: with uncompressed sizes
  uint64_t allowance = 0;                        // unprocessed bytes that the latest CREDIT allows
  bool inflates = false;                         // it supports compressed EVENTS
  bool supports_need = false;                    // it supports NEED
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
  Instant away_since{};     // when it was last ready, or the start time
  bool reached = false;     // the current attempt became a connection
  bool dropped_us = false;  // it has closed a connection before it was ready
  uint64_t uncertain = 0;   // batches with this receiver among `maybe`
  Instant lost_at{};
  bool keyless = false;  // lost for so long that its partitions went to others
  bool expired = false;  // its uncertain batches may go elsewhere
  int64_t turn = 0;      // smooth weighted round robin
  uint64_t connects = 0;
  uint64_t failures = 0;
  std::string last_error;
};

struct SenderSource {
  bool wants_far = false;
  size_t parked = 0;
  uint64_t stretched = 0;
  bool starving = true;  // room() was 0 at the last check
};

class SenderCore final : public Sender {  // Large class: one state machine for all receivers
 public:
  SenderCore(SenderOptions options, Random& random);

  SourceIndex add_source(std::vector<SenderStream> streams, bool wants_far) override;
  void start(Instant now) override;
  void reached(ReceiverIndex receiver) override { peers_[receiver].reached = true; }
  void connected(ReceiverIndex receiver, const Hello& peer, Instant now) override;
  void disconnected(ReceiverIndex receiver, std::string reason, Instant now) override;
  void received(ReceiverIndex receiver, const Frame& frame, Instant now) override;
  void durable(SourceIndex source, StreamId stream, ReceiverIndex receiver, Instant now) override;
  void counted(SourceIndex source, StreamId stream, Instant now) override;
  bool still_parked(StreamId stream, uint64_t from) override;
  void taken_back(StreamId stream, uint64_t from, Instant now) override;
  void owned(SourceIndex source, StreamId stream, uint64_t first, uint64_t attempt, Instant now) override;
  void stored(SourceIndex source, StreamId stream, uint64_t settled, Instant now) override;
  size_t room() const override;
  size_t room(SourceIndex source) const override;
  size_t batch_bytes() const override;
  void set_rate(std::optional<uint64_t> rate, Instant now) override;
  void offer(SourceIndex source, SenderBatch batch, Instant now) override;
  void close_stream(StreamId stream) override;
  void tick(Instant now) override;
  Instant deadline() const override;
  std::vector<SenderEffect> take_effects() override;
  std::vector<ReceiverStatus> receivers() const override;
  ReceiverState state(ReceiverIndex r) const override { return peers_[r].state; }
  uint64_t unacked_events() const override { return unacked_events_; }
  uint64_t unacked_bytes() const override { return unacked_bytes_; }
  uint64_t stranded_batches() const override;
  std::vector<AwayOwner> away_owners() const override;
  uint64_t give_up(const std::string& address, Instant now) override;
  uint64_t given_up_batches() const override { return given_up_batches_; }

 private:
  // sender.cc
  void finish();
  void send(ReceiverIndex r, const Frame& frame);
  SenderQueue* find(StreamId stream);
  SenderQueue& open(SourceIndex source, const SenderStream& stream);
  void on(ReceiverIndex r, const Ack& ack);
  void on(ReceiverIndex r, const Hold& hold);
  void on(ReceiverIndex r, const Release& release);
  void check_answers(ReceiverIndex r);
  bool awaits_answer(ReceiverIndex r) const;
  Instant answer_due(const SenderPeer& peer) const;
  uint64_t known_below(ReceiverIndex r, const SenderQueue& s) const;

  // sender_window.cc
  void add_batch(SenderQueue& s, SenderBatch&& batch);
  void begin(OutboundBatch& b);
  OutboundBatch& add_run(SenderQueue& s, SenderBatch&& batch);
  static uint64_t refused_events(const SenderQueue& s, const OutboundBatch& b);
  void replace(OutboundBatch& b, std::vector<OutboundBatch>&& pieces);
  void add_oversize(SenderQueue& s, const SenderBatch& batch);
  void cover(SenderQueue& s, uint64_t first, uint64_t last);
  void acknowledge(OutboundBatch& b);
  void report_found(const OutboundBatch& b);
  void make_pending(OutboundBatch& b);
  bool split(OutboundBatch& b);
  void no_longer_pending(OutboundBatch& b);
  void take_from_flight(OutboundBatch& b);
  /// Removes it from the unacknowledged batches.
  void uncount(const OutboundBatch& b);
  void forget_maybe(OutboundBatch& b);
  void note_reject(SenderQueue& s, const Reject& reject);
  void report_reject(OutboundBatch& b, uint64_t first, uint64_t last, const std::string& reason);
  void advance(SenderQueue& s);
  uint64_t settled_to_report(SenderQueue& s) const;
  void mark_dirty(SenderQueue& s);
  void forget_batches(SenderQueue& s);
  void drop_stream(SenderQueue& s);
  void send_close(SenderQueue& s);

  // sender_balance.cc
  bool pump_in_turns(SenderQueue& s);
  enum class Pick : uint8_t { found, stream_waits, receivers_full };
  void activate(SenderQueue& s);
  void activate_all();
  void pump();
  Turns::Receivers takers_of(const SenderQueue& s) const;
  void count_waiting(SenderQueue& s, bool counts);
  void change_pending(SenderQueue& s, const OutboundBatch& b, bool pending);
  uint64_t working_weight() const;
  size_t flight_max(const SenderPeer& peer, uint64_t weights) const;
  bool has_room(const SenderPeer& peer, uint64_t weights) const;
  Pick pick(SenderQueue& s, ReceiverIndex& chosen);
  void request_use(SenderQueue& s, ReceiverIndex r);
  std::optional<ReceiverIndex> next_turn(const std::vector<ReceiverIndex>& candidates);
  uint32_t copies(const OutboundBatch& b) const;
  bool count_copies(SenderQueue& s, const OutboundBatch& next);
  void launch(OutboundBatch& b, ReceiverIndex r);
  bool waits_for_resume(const SenderQueue& s) const;

  // sender_hash.cc
  void add_hashed(SenderQueue& s, SenderBatch&& batch);
  bool pump_hashed(SenderQueue& s);
  void find_owners(SenderQueue& s);
  bool fits_owner(const SenderQueue& s, OutboundBatch& b) const;  // also updates `b` if it does
  OutboundBatch* next_run(SenderQueue& s, ReceiverIndex r, const std::set<uint64_t>& runs);
  bool fenced_off(const SenderQueue& s, const OutboundBatch& b, ReceiverIndex r) const;
  bool fenced_apart(const SenderQueue& s, uint16_t partition) const;
  void fence(OutboundBatch& b, ReceiverIndex r);
  void unfence(OutboundBatch& b);
  void watch_presence();

  // sender_pace.cc
  Slice compressed(const OutboundBatch& b, SenderPeer& peer);
  bool has_credit(const SenderPeer& peer) const { return peer.sent + options_.frame_min <= peer.credit; }
  void cut_to_fit(OutboundBatch& b, const SenderPeer& peer);
  void send_need(ReceiverIndex r);
  void on(ReceiverIndex r, const Credit& credit);
  void count_parked();
  void look_at_parking(SenderQueue& s);
  void look_at_all_parking();
  bool any_ready() const;
  bool is_held(const SenderQueue& s) const;
  void park(SenderQueue& s);
  void release(SenderQueue& s);

  // sender_resume.cc
  void connect(ReceiverIndex r);
  void ask(ReceiverIndex r);
  void on(ReceiverIndex r, const Resumed& resumed);
  bool resume_stream(ReceiverIndex r, SenderQueue& s, const Resumed::Stream& reported);
  void resolve(ReceiverIndex r, SenderQueue& s);
  bool may_go_elsewhere(const OutboundBatch& b) const;
  void drop(ReceiverIndex r, std::string reason);
  void lost(ReceiverIndex r, std::string reason);
  void forget_connection(ReceiverIndex r);
  Duration longest_delay(const SenderPeer& peer) const;
  void expire(ReceiverIndex r);

  // sender_strict.cc
  void load_range_owners(SenderQueue& s, const SenderStream& stream);
  static std::vector<SenderBatch> parts_by_range_owner(const SenderQueue& s, SenderBatch&& batch);
  void wait_for_range_owner(OutboundBatch& b);
  void staged(ReceiverIndex r, SenderQueue& s, uint64_t attempt);
  void publish_owned(ReceiverIndex r);
  void publish(SenderQueue& s, RangeOwner& range_owner);
  void discard(ReceiverIndex r, StreamId stream, uint64_t attempt);
  std::map<uint64_t, RangeOwner>::iterator remove_range_owner(SenderQueue& s,
                                                              std::map<uint64_t, RangeOwner>::iterator it);
  void remove_range_owners(SenderQueue& s);
  bool has_range_owner(const SenderQueue& s, uint64_t first, uint64_t last) const;
  bool publishes(const OutboundBatch& b, ReceiverIndex r) const;
  void settle_range_owners(SenderQueue& s);
  void release_waiting(SenderQueue& s);
  void resume_owned(ReceiverIndex r, SenderQueue& s, const Resumed::Stream& reported);
  void lose_range_owners(ReceiverIndex r);
  void lose_staged(ReceiverIndex r);
  void give_up_range_owners();
  template <class Gone>
  uint64_t give_up_if(Gone gone);
  bool is_away(ReceiverIndex r) const;
  void flush_decisions();

  SenderOptions options_;
  Random& random_;
  Instant now_{};
  bool started_ = false;
  Instant resume_until_{};
  bool resume_over_ = false;
  std::vector<SenderSource> sources_;
  std::vector<SenderPeer> peers_;
  std::map<StreamId, SenderQueue> streams_;
  std::set<StreamId> renewed_;
  std::set<StreamId> held_streams_;
  Turns turns_;  // streams with pending batches that may be sendable
  std::vector<StreamId> dirty_;
  uint64_t next_flight_ = 1;
  uint64_t attempt_base_;  // attempt = base + flight; random, so that runs do not share numbers
  Instant started_at_{};
  std::map<std::pair<ReceiverIndex, StreamId>, Decide> decisions_;  // of the current input
  uint64_t given_up_batches_ = 0;
  uint64_t unacked_events_ = 0;
  uint64_t unacked_bytes_ = 0;
  size_t charged_ = 0;
  SendRate rate_;
  Compressor compressor_;
  std::unique_ptr<KeyFinder> keys_;  // with a hash
  std::unique_ptr<Owners> owners_;
  uint64_t owners_epoch_ = 1;
  size_t parked_ = 0;
  size_t waiting_ = 0;             // pending bytes of streams that some receiver may take
  std::vector<StreamId> parking_;  // streams for the next count_parked()
  std::vector<SenderEffect> effects_;
};

}  // namespace ph::link
