#include "core/link/sender.h"

#include <algorithm>
#include <utility>

#include "core/link/sender_balance.h"
#include "core/link/sender_hash.h"
#include "core/link/sender_order.h"
#include "core/link/sender_pace.h"
#include "core/link/sender_parking.h"
#include "core/link/sender_resume.h"
#include "core/link/sender_schedule.h"
#include "core/link/sender_state.h"
#include "core/link/sender_strict.h"
#include "core/link/sender_window.h"

namespace ph::link {
namespace {

/// Returns true if the frame shows that the receiver processes its batches. Far acknowledgements depend on other nodes,
/// and PONG, HOLD and RELEASE do not change the batches in flight.
bool is_progress(const Frame& frame) {
  if (const auto* ack = std::get_if<Ack>(&frame))
    return !ack->accepted.empty() || !ack->staged.empty() || !ack->rejects.empty();
  return std::holds_alternative<Resumed>(frame) || std::holds_alternative<Credit>(frame);
}

SenderQueue& open(SenderState& state, SenderRangeOwners& range_owners, SourceIndex source, const SenderStream& stream) {
  auto [it, fresh] = state.streams.try_emplace(stream.stream);
  PH_ASSERT(fresh, "a stream belongs to one source of an upstream");
  SenderQueue& s = it->second;
  s.id = stream.stream;
  s.source = source;
  s.far_ranges.opened = state.streams_opened++;
  s.settled = s.next = stream.settled;
  s.assigned = stream.assigned;
  s.far = stream.far;
  s.use.resize(state.peers.size());
  for (const std::string& address : stream.receivers) {
    ++s.unasked.receivers;  // a receiver that is no longer configured is never asked: its positions stay uncertain
    const uint64_t assigned = stream.assigned_at.contains(address) ? stream.assigned_at.at(address) : UINT64_MAX;
    size_t place = SIZE_MAX;
    for (size_t r = 0; r < state.peers.size(); ++r) {
      if (state.peers[r].options.address != address || s.use[r].unasked) continue;
      if (place == SIZE_MAX) place = state.peers[r].place;
      if (state.peers[r].place != place) break;
      s.use[r].state = ReceiverProgress::State::durable;
      s.use[r].unasked = true;
      s.use[r].settled_earlier = stream.settled;
      s.use[r].assigned = assigned;
    }
    if (place == SIZE_MAX) s.unasked.removed_below = std::max(s.unasked.removed_below, assigned);
  }
  if (state.options.strict) range_owners.load_range_owners(s, stream);
  return s;
}

class SenderCore final : public Sender {
 public:
  SenderCore(SenderOptions options, Random& random) : state_(std::move(options), random) {}

  SourceIndex add_source(std::vector<SenderStream> streams, bool wants_far) override;
  void start(Instant now) override;
  void reached(ReceiverIndex receiver) override { state_.peers[receiver].reached = true; }
  void connected(ReceiverIndex receiver, const Hello& peer, Instant now) override;
  void disconnected(ReceiverIndex receiver, std::string reason, Instant now) override;
  void received(ReceiverIndex receiver, const Frame& frame, Instant now) override;
  void set_heartbeat(ReceiverIndex receiver, Duration interval) override {
    connections_.set_heartbeat(receiver, interval);
  }
  void ping_early(ReceiverIndex receiver, Instant now) override {
    state_.now = now;
    connections_.ping_early(receiver);
  }
  void durable(SourceIndex source, StreamId stream, ReceiverIndex receiver, Instant now) override;
  void counted(SourceIndex source, StreamId stream, Instant now) override;
  bool still_parked(StreamId stream, uint64_t from) override {
    if (SenderQueue* s = state_.find(stream); s && s->by_source.recalled) schedule_.activate(*s);
    return parking_.check_parked(stream, from);
  }
  void taken_back(StreamId stream, uint64_t from, Instant now) override;
  void owned(SourceIndex source, StreamId stream, uint64_t first, uint64_t attempt, Instant now) override;
  void stored(SourceIndex source, StreamId stream, uint64_t settled, Instant now) override;
  size_t room() const override { return flow_.total_room(); }
  size_t room(SourceIndex source) const override { return flow_.room_of(source); }
  size_t batch_bytes() const override { return flow_.next_batch_bytes(); }
  void set_rate(std::optional<uint64_t> rate, Instant now) override;
  void offer(SourceIndex source, SenderBatch batch, Instant now) override;
  void close_stream(StreamId stream) override;
  std::map<StreamId, FarWait> far_waits() const override;
  void far_reached(StreamId stream, Range positions, Instant now) override;
  void tick(Instant now) override;
  Instant deadline() const override;
  std::vector<SenderEffect> take_effects() override;
  std::optional<MovedKeys> take_moved_keys() override { return dispatch_.affinity().take_moved_keys(); }
  std::vector<ReceiverStatus> receivers() const override;
  ReceiverState state(ReceiverIndex r) const override { return state_.peers[r].state; }
  uint64_t unacked_events() const override { return window_.unacked_events(); }
  uint64_t unacked_bytes() const override { return window_.unacked_bytes(); }
  uint64_t stranded_batches() const override { return range_owners_.count_stranded(); }
  std::vector<AwayOwner> away_owners() const override { return range_owners_.list_away(); }
  uint64_t give_up(const std::string& address, Instant now) override;
  uint64_t given_up_batches() const override { return range_owners_.given_up(); }

 private:
  void finish();

  SenderState state_;
  SenderPartitions partitions_{state_};
  SenderParking parking_{state_};
  SenderRangeOwners range_owners_{state_};
  SenderSchedule schedule_{state_, partitions_};
  SenderWindow window_{state_, partitions_, parking_, range_owners_, schedule_};
  SenderFlow flow_{state_, parking_, schedule_, window_};
  SenderOrder order_{state_, schedule_};
  SenderDispatch dispatch_{state_, partitions_, range_owners_, schedule_, window_, flow_, order_};
  SenderConnections connections_{state_, partitions_, parking_, range_owners_, schedule_, window_};
  bool started_ = false;
};

SourceIndex SenderCore::add_source(std::vector<SenderStream> streams, bool wants_far) {
  PH_ASSERT(!started_, "sources are added before start()");
  SourceIndex index = state_.sources.size();
  state_.sources.emplace_back().wants_far = wants_far;
  state_.sources.back().highest.resize(state_.peers.size());
  if (index < state_.options.priorities.size()) state_.sources.back().priority = state_.options.priorities[index];
  for (const SenderStream& s : streams) open(state_, range_owners_, index, s).stored = true;
  return index;
}

void SenderCore::start(Instant now) {
  state_.now = now;
  started_ = true;
  range_owners_.start_waiting();
  dispatch_.await_resumes();
  for (size_t r = 0; r < state_.peers.size(); ++r) {
    state_.peers[r].away_since = now;
    connections_.connect(r);
  }
  finish();
}

/// Ends every input: reports settled positions, then sends new batches.
void SenderCore::finish() {
  window_.advance_changed();
  dispatch_.pump();
  range_owners_.flush_decisions();
  parking_.count_parked();
  bool wanted = false;
  for (size_t i = 0; i < state_.sources.size(); ++i) {
    bool starving = flow_.room_of(i) == 0;
    if (std::exchange(state_.sources[i].starving, starving) && !starving) wanted = true;
  }
  if (wanted) state_.effects.emplace_back(effect::CapacityAvailable{});
}

void SenderCore::disconnected(ReceiverIndex receiver, std::string reason, Instant now) {
  state_.now = now;
  if (state_.peers[receiver].state == ReceiverState::idle) return;  // after our own Disconnect
  connections_.lost(receiver, std::move(reason));
  finish();
}

void SenderCore::received(ReceiverIndex receiver, const Frame& frame, Instant now) {
  state_.now = now;
  SenderPeer& peer = state_.peers[receiver];
  if (peer.state != ReceiverState::resuming && peer.state != ReceiverState::ready) return;
  peer.received_at = now;
  if (is_progress(frame)) peer.progress_at = now;
  if (const auto* ack = std::get_if<Ack>(&frame)) {
    connections_.on_ack(receiver, *ack);
  } else if (const auto* credit = std::get_if<Credit>(&frame)) {
    flow_.on_credit(receiver, *credit);
  } else if (const auto* resumed = std::get_if<Resumed>(&frame)) {
    connections_.on_resumed(receiver, *resumed);
  } else if (const auto* hold = std::get_if<Hold>(&frame)) {
    connections_.on_hold(receiver, *hold);
  } else if (const auto* release = std::get_if<Release>(&frame)) {
    connections_.on_release(receiver, *release);
  } else if (const auto* ping = std::get_if<Ping>(&frame)) {
    state_.effects.emplace_back(effect::Send{receiver, encode(Pong{ping->token}), true});
  } else if (std::holds_alternative<Pong>(frame)) {
    peer.pinged = false;
  } else if (const auto* goodbye = std::get_if<Goodbye>(&frame)) {
    dispatch_.affinity().said_goodbye(receiver);
    connections_.drop(receiver, "the receiver closed the connection: " + goodbye->reason);
  } else if (!std::holds_alternative<Answer>(frame)) {
    connections_.drop(receiver, "a frame that only a sender sends");
  }
  finish();
}

void SenderCore::durable(SourceIndex, StreamId stream, ReceiverIndex receiver, Instant now) {
  state_.now = now;
  if (SenderQueue* s = state_.find(stream)) {
    for (size_t r = 0; r < state_.peers.size(); ++r)
      if (state_.peers[r].place == state_.peers[receiver].place) s->use[r].state = ReceiverProgress::State::durable;
    schedule_.activate(*s);
  }
  finish();
}

void SenderCore::counted(SourceIndex, StreamId stream, Instant now) {
  state_.now = now;
  if (SenderQueue* s = state_.find(stream)) {
    s->counting = false;
    schedule_.activate(*s);
  }
  finish();
}

void SenderCore::stored(SourceIndex, StreamId stream, uint64_t settled, Instant now) {
  state_.now = now;
  SenderQueue* s = state_.find(stream);
  if (!s) return;
  std::erase_if(s->lingering, [settled](const auto& r) { return r.second.last <= settled; });
}

void SenderCore::offer(SourceIndex source, SenderBatch batch, Instant now) {
  state_.now = now;
  if (connections_.is_renewed(batch.stream)) return;  // pulled before the source processed Renew
  SenderQueue* s = state_.find(batch.stream);
  // A stream that was unknown at start() is settled and far up to here, and no receiver has higher positions.
  if (!s)
    s = &open(
        state_, range_owners_, source,
        {.stream = batch.stream, .settled = batch.first, .far = batch.first, .assigned = batch.first, .receivers = {}});
  PH_ASSERT(s->source == source, "a stream belongs to one source");
  PH_ASSERT(batch.first == s->next && batch.first < batch.last, "batches of a stream follow each other");
  s->next = batch.last;
  state_.sources[source].spare = batch.spare;
  flow_.offered(source, batch.packed.size());
  if (batch.fingerprint != 0) s->checkpoint = {batch.last, batch.fingerprint};
  const uint64_t first = batch.first;
  const Slice packed = batch.packed;
  // Leaves space for the frame header.
  if (batch.packed.size() > limits::kFrameMax - 256)
    window_.add_oversize(*s, batch);
  else
    window_.add_batch(*s, std::move(batch));
  order_.offered(*s, first, packed);
  connections_.limit_span(*s);
  finish();
}

void SenderCore::close_stream(StreamId stream) {
  SenderQueue* s = state_.find(stream);
  if (!s) return;
  s->closing = true;
  if (s->batches.empty()) window_.send_close(*s);
}

std::map<StreamId, FarWait> SenderCore::far_waits() const {
  std::map<StreamId, FarWait> out;
  for (const auto& [id, s] : state_.streams) {
    if (!state_.sources[s.source].wants_far || s.far >= s.settled) continue;
    FarWait& wait = out[id];
    wait.source = s.source;
    wait.opened = s.far_ranges.opened;
    for (const ReceiverProgress& use : s.use)
      wait.given_below.push_back(std::max({use.sent_below, use.known_below, use.unasked ? s.assigned : 0}));
    for (const Range& r : s.far_ranges.acked.missing(s.far, s.settled)) wait.positions.add(r.first, r.last);
  }
  return out;
}

void SenderCore::far_reached(StreamId stream, Range positions, Instant now) {
  state_.now = now;
  SenderQueue* s = state_.find(stream);
  if (!s) return;
  s->far_ranges.acked.add(positions.first, positions.last);
  s->far_ranges.unreported.add(positions.first, positions.last);
  window_.mark_dirty(*s);
  finish();
}

void SenderCore::tick(Instant now) {
  state_.now = now;
  for (size_t r = 0; r < state_.peers.size(); ++r) connections_.check_connection(r, started_);
  if (state_.options.strict) range_owners_.give_up_overdue([this](SenderQueue& s) { window_.release_waiting(s); });
  if (partitions_.watch_presence()) schedule_.activate_all();
  if (started_) dispatch_.check_waits();
  finish();
}

Instant SenderCore::deadline() const {
  return started_ ? std::min(dispatch_.dispatch_due(), connections_.connections_due()) : Instant::max();
}

std::vector<SenderEffect> SenderCore::take_effects() {
  return std::exchange(state_.effects, {});
}

std::vector<ReceiverStatus> SenderCore::receivers() const {
  std::vector<ReceiverStatus> out;
  for (const SenderPeer& peer : state_.peers) {
    ReceiverStatus& s = out.emplace_back();
    s.address = peer.options.address;
    s.state = peer.state;
    s.in_flight_batches = peer.in_flight.size();
    s.in_flight_bytes = peer.in_flight_bytes;
    s.uncertain_batches = peer.uncertain;
    s.connects = peer.connects;
    s.failures = peer.failures;
    s.last_error = peer.last_error;
    s.held_streams = peer.held.total();
    s.pause_reason = peer.held.to_string();
  }
  if (!state_.options.strict) return out;
  for (const auto& [id, s] : state_.streams)
    for (const auto& [first, range_owner] : s.range_owners)
      if (range_owner.receiver != kNoReceiver) ++out[range_owner.receiver].owned_batches;
  return out;
}

void SenderCore::connected(ReceiverIndex receiver, const Hello& hello, Instant now) {
  state_.now = now;
  if (state_.peers[receiver].state != ReceiverState::connecting) return;
  flow_.connected(receiver);
  connections_.greet(receiver, hello);
  finish();
}

void SenderCore::set_rate(std::optional<uint64_t> rate, Instant now) {
  state_.now = now;
  flow_.limit().set(rate);
  finish();
}

void SenderCore::taken_back(StreamId stream, uint64_t from, Instant now) {
  state_.now = now;
  window_.take_back(stream, from);
  finish();
}

void SenderCore::owned(SourceIndex, StreamId stream, uint64_t first, uint64_t attempt, Instant now) {
  state_.now = now;
  if (!range_owners_.recorded(stream, first, attempt)) return;
  finish();
}

uint64_t SenderCore::give_up(const std::string& address, Instant now) {
  state_.now = now;
  const uint64_t count = range_owners_.give_up_at(address, [this](SenderQueue& s) { window_.release_waiting(s); });
  finish();
  return count;
}

}  // namespace

std::unique_ptr<Sender> Sender::make(SenderOptions options, Random& random) {
  return std::make_unique<SenderCore>(std::move(options), random);
}

}  // namespace ph::link
