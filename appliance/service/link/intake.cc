#include "service/link/intake.h"

#include <algorithm>
#include <utility>

#include "base/log.h"
#include "base/stored_records.h"
#include "codec/event/block.h"
#include "service/events/loop_stop.h"
#include "service/events/packed.h"

namespace ph::relay {
namespace {

constexpr std::string_view kCountersKey = stored::prefix("intake_counters");
constexpr Duration kSweepInterval = std::chrono::hours(1);
constexpr std::string_view kFarRangesFull = "too many events wait for the end of their path";

link::Ack ack_of(const link::ReceiverStreams& streams, const PlacedEvents& placed, link::Range whole, bool with_far) {
  link::Ack ack;
  ack.stream = placed.key.stream;
  // A part that another group admitted and lost is not ours to acknowledge.
  for (const link::Range& r : streams.held(placed.key, whole.first, whole.last))
    ack.accepted.push_back({r.first, r.last});
  ack.duplicates = placed.counted.duplicates;
  ack.rejects = placed.rejects;
  const auto add_far = [&](link::Range range) {
    for (const link::Range& r : streams.far_held(placed.key, range.first, range.last))
      ack.far.push_back({r.first, r.last});
  };
  if (with_far) add_far(whole);
  if (with_far) std::ranges::for_each(placed.confirmed, add_far);
  return ack;
}

link::Checkpoint checkpoint(const link::ReceiverStreams& streams,
                            const std::map<link::StreamKey, link::Checkpoint>& unwritten, const SeenEvents* seen,
                            const link::StreamKey& key) {
  if (streams.known(key) || !seen) return streams.checkpoint(key);
  const auto closed = unwritten.find(key);
  return closed != unwritten.end() ? closed->second : seen->closed(key);
}

UnconfirmedCopies::Hop state_of(const link::StreamKey& key, const link::ReceiverStreams& streams,
                                const StreamSessions& sessions) {
  using Hop = UnconfirmedCopies::Hop;
  if (!streams.known(key)) return Hop::closed;
  return sessions.any(key) && !sessions.held(key) ? Hop::connected : Hop::away;
}

/// Lets the participant add its entries to a group, which needs no sync of its own.
void commit_soon(commit::Committer& committer, commit::Participant& participant) {
  committer.touch(participant);
  committer.request({}, {}, [](const Result<>&) {}, commit::Sync::later);
}

}  // namespace

std::string hold_reason(const Error& failure) {
  if (failure.code == port::file_errors::no_space) return std::string(kDiskFull);
  return "events cannot be stored (" + std::string(failure.code.name()) + ")";
}

/// One EVENTS frame on its way through a commit.
struct Intake::Arrival {
  PlacedEvents placed;
  std::shared_ptr<IntakeClient> client;  // alive until consumed() was called
  uint64_t frame_bytes = 0;
  Duration sync_wait{};    // for a shared sync
  bool wants_far = false;  // also if its path ends here
  link::Range whole;
  std::vector<link::Range> fresh;
  std::move_only_function<void(bool)> done;  // of publish()
  std::function<void(bool)> filtered;        // of EntryFilters::count()

  void acknowledge(Intake& intake);
};

Intake::Intake(IntakeOptions options, port::Loop& loop, port::KeyedStore& store, commit::Committer& committer,
               chunk::FilesSink* sink)
    : options_(std::move(options)),
      loop_(loop),
      store_(store),
      committer_(committer),
      far_acks_(store),
      placer_(options_, loop, sink, far_acks_, debts.unconfirmed),
      streams_(link::ReceiverStreams::make(options_.far_ranges_max)),
      holds_(options_, placer_, *streams_, sink),
      totals_(std::string(kCountersKey), options_.routes),
      spare_acks_(loop, [this] { commit_soon(committer_, *this); }),
      retry_(loop.make_timer()),
      sweep_(loop.make_timer()),
      debts{far_acks_, LetterDebts(loop, store, options_.letters_wait, options_.stream_ttl),
            UnconfirmedCopies(loop, {[this](const link::StreamKey& key) { return state_of(key, *streams_, sessions_); },
                                     [this] { commit_soon(committer_, *this); }})} {}

Intake::~Intake() {
  *alive_ = false;
}

Result<> Intake::load() {
  Result<> loaded;
  std::map<link::StreamKey, uint64_t> far_owed;
  PH_TRY(store_.scan(stored::prefix("receiver_stream"), [&](ByteView key, ByteView value) {
    if (key.starts_with(PendingFarAcks::kPrefix)) {
      far_acks_.load(key, value, far_owed);
      return true;
    }
    const auto sender = NodeId::from_bytes(key.substr(2).substr(0, 16));
    loaded = streams_->load(key, value, sender ? peer_of(*sender) : "");
    if (loaded || loaded.error().code != link::errors::malformed) return loaded.has_value();
    stored::skipping("receiver_stream", key);
    log_error("stream_record_damaged", {{"key", to_hex(key)}, {"error", loaded.error().to_string()}});
    loaded = {};
    return true;
  }));
  PH_TRY(std::move(loaded));
  for (const auto& [key, position] : far_owed) streams_->owe_far(key, position);
  PH_TRY(totals_.load(store_));
  PH_TRY(debts.letters.load());
  PH_TRY(debts.unconfirmed.load(store_));
  sweep_->start(kSweepInterval, [this] { sweep_idle(); });
  return {};
}

link::Resumed::Stream Intake::resume(const link::StreamKey& key, uint64_t settled, std::weak_ptr<IntakeClient> client) {
  const link::Checkpoint latest = checkpoint(*streams_, closed_, options_.seen, key);
  if (auto alive = client.lock(); alive && (streams_->known(key) || latest.end > 0 || sessions_.held(key)))
    sessions_.attach(key, alive);
  link::Resumed::Stream out = streams_->resume(key, settled);
  out.far_owed_from = std::min(streams_->far_owed_from(key), settled);
  out.checkpoint = latest;
  out.owed = far_acks_.owed(key);
  debts.unconfirmed.withhold(key, out.far, &out.owed);
  debts.letters.answer(key.sender, out);
  return out;
}

bool Intake::check_resumed(const link::StreamKey& key, const link::Events& events) {
  if (events.checkpoint.end == 0) return true;
  if (!sessions_.any(key) && events.first < checkpoint(*streams_, closed_, options_.seen, key).end) return false;
  // A staged batch is stored without its checkpoint.
  if (events.attempt != 0 && room() && streams_->open_for(peer_of(key.sender), key)) {
    streams_->note(key, events.checkpoint);
    dirty(key);
  }
  return true;
}

bool Intake::take(const link::StreamKey& key, const std::string& peer_site, const link::Events& events,
                  uint64_t frame_bytes, const std::shared_ptr<IntakeClient>& client, Duration sync_wait) {
  if (!open_to(key, events, client)) {
    client->consumed(frame_bytes);
    return true;
  }
  auto arrival = std::make_shared<Arrival>();
  arrival->placed.key = key;
  arrival->placed.peer_site = peer_site;
  arrival->client = client;
  arrival->frame_bytes = frame_bytes;
  arrival->sync_wait = sync_wait;

  // events.packed is shared by everything below until the commit.
  if (!for_each_block(events.packed, events.first, events.last, [](uint64_t, uint64_t, const Slice&) {})) {
    log_warn("link_events_malformed", {{"sender", key.sender.hex()}, {"first", events.first}, {"last", events.last}});
    return false;
  }
  if (held_back(key, events, client)) {
    client->consumed(frame_bytes);
    return true;
  }
  return enter(arrival, events);
}

void Intake::publish(const link::StreamKey& key, const std::string& peer_site, const link::Events& events,
                     port::WriteBatch with, std::move_only_function<void(bool)> done) {
  if (held_back(key, events, sessions_.any(key))) return done(false);
  auto arrival = std::make_shared<Arrival>();
  arrival->placed.key = key;
  arrival->placed.peer_site = peer_site;
  arrival->placed.entries = std::move(with);
  arrival->client = sessions_.any(key);
  arrival->done = std::move(done);
  if (!enter(arrival, events)) arrival->done(false);
}

/// Holds the stream if nothing of the frame may be taken now.
bool Intake::held_back(const link::StreamKey& key, const link::Events& events,
                       const std::shared_ptr<IntakeClient>& client) {
  auto why = holds_.denial_in(key, events, client);
  if (!why) why = holds_.reason_for(events);
  if (!why && events.wants_far && !events.spare) {
    streams_->far(key, 0, events.far);  // joins ranges, so that there may be room again
    if (std::string peer = peer_of(key.sender); streams_->far_full(peer))
      why = HoldReasons{.text = std::string(kFarRangesFull), .far_full = std::move(peer)};
  }
  if (!why) return false;
  hold(key, std::move(*why));
  return true;
}

/// From here on an arrival is part of the next commit. False: too many holes or streams.
bool Intake::enter(const std::shared_ptr<Arrival>& arrival, const link::Events& events) {
  PlacedEvents& placed = arrival->placed;
  const link::StreamKey& key = placed.key;
  std::string_view name = arrival->client ? arrival->client->node_name() : "";
  if (name.empty() && options_.peers) name = options_.peers->owner(key.sender);
  placed.peer = event::NodeMark(key.sender, name);
  arrival->whole = {events.first, events.last};
  if (!streams_->open_for(peer_of(key.sender), key)) return false;
  streams_->far(key, 0, events.far);
  arrival->wants_far = events.wants_far;
  placed.spare = events.spare;
  placed.wants_far = events.wants_far && !(events.spare && streams_->far_crowded(peer_of(key.sender)));
  auto fresh = streams_->admit(key, events.settled, events.first, events.last);
  if (!fresh) return false;
  arrival->fresh = std::move(*fresh);
  streams_->note(key, events.checkpoint);
  if (!arrival->fresh.empty()) closing_.erase(key);  // the sender has not yet recorded that it closed the stream
  if (arrival->client && arrival->client->parks) placed.parked = arrival->client->parks->of(key.stream);
  runs_.cut(
      events.packed, arrival->whole, [&](const BlockRun& run) { placer_.place_new(run, arrival->fresh, placed); },
      [&](link::Range at, const Error& error) { EventPlacer::reject_malformed(at, error, arrival->fresh, placed); });
  placer_.end_frame(placed);
  placed.parked = nullptr;  // the next PARK replaces it
  for (const link::Reject& r : placed.rejects) streams_->reject(key, r.first, r.last, r.reason);
  if (placed.wants_far) {
    streams_->owe_far(key, events.first);
    for (const link::Range& r : placed.durable_end_here) streams_->far(key, r.first, r.last);
  } else {
    // If the sender changes to ack = "far", it must not wait for events that it has sent without.
    streams_->far(key, 0, events.settled);
    for (const link::Range& r : arrival->fresh) streams_->far(key, r.first, r.last);
  }
  totals_.add(placed.counted, placed.direct, !arrival->fresh.empty());
  if (!arrival->fresh.empty()) {
    streams_->stage(key, arrival->fresh);
    dirty(key);
  }
  if (options_.seen) options_.seen->put(placed.marks, placed.entries);
  if (!placed.filtered.empty()) arrival->filtered = options_.filters->count(std::move(placed.filtered), placed.entries);
  // The origin of a far event waits for each hop.
  const bool awaited = placed.sync_first || (placed.wants_far && !placed.spare);
  committer_.request_shared(placed.needs, std::move(placed.entries),
                            [this, alive = alive_, arrival](const Result<>& outcome) {
                              if (*alive) committed(arrival, outcome);
                            },
                            {.wait_max = awaited ? Duration() : arrival->sync_wait});
  return true;
}

bool Intake::has(const link::StreamKey& key, uint64_t first, uint64_t last) const {
  const auto held = streams_->held(key, first, last);
  return held.size() == 1 && held[0].first == first && held[0].last == last;
}

void Intake::hold_for_retry(const link::StreamKey& key, std::string_view reason, bool staging_full) {
  hold(key, {.text = std::string(reason), .staging = staging_full, .logs = true, .files = true});
}

void Intake::dirty(const link::StreamKey& key) {
  dirty_.insert(key);
  committer_.touch(*this);
}

void Intake::begin(port::WriteBatch& entries) {
  WallTime now = loop_.wall_now();
  dirty_.merge(spare_acks_.take(entries));
  for (const link::StreamKey& key : std::exchange(dirty_, {})) {
    if (streams_->known(key))
      entries.put(link::store_key(key), streams_->value(key, now));
    else
      entries.remove(link::store_key(key));
  }
  for (const auto& [key, latest] : std::exchange(closed_, {})) options_.seen->put_closed(key, latest, entries);
  totals_.put(entries);
  debts.unconfirmed.put(entries);
}

void Intake::committed(const std::shared_ptr<Arrival>& arrival, const Result<>& outcome) {
  PlacedEvents& placed = arrival->placed;
  const link::StreamKey& key = placed.key;
  const auto& client = arrival->client;
  totals_.committed(placed.counted, placed.direct, outcome.has_value());
  if (arrival->filtered) arrival->filtered(outcome.has_value());
  if (!outcome) {
    streams_->abandon(key, arrival->fresh);
    for (const link::Range& r : arrival->fresh) far_acks_.abandon(key, r);
    if (options_.seen) options_.seen->undo(placed.marks);
    log_warn("intake_not_durable", {{"error", outcome.error().to_string()}});
    hold(key, {.text = hold_reason(outcome.error()), .logs = true, .files = true});
    if (client) client->consumed(arrival->frame_bytes);
    if (arrival->done) arrival->done(false);
    return;
  }
  if (options_.seen) options_.seen->durable(placed.marks);
  committer_.copies().wait([this, alive = alive_, arrival] {
    if (*alive) arrival->acknowledge(*this);
  });
}

/// Requires that the events are durable, also in the copy of their spool.
void Intake::Arrival::acknowledge(Intake& intake) {
  const link::StreamKey& key = placed.key;
  if (done) done(true);
  intake.streams_->commit(key, fresh);
  intake.sessions_.stored(key);
  for (GapSeen& gap : placed.gaps) {
    if (intake.gaps_.size() == kGapsShown) intake.gaps_.pop_front();
    intake.gaps_.push_back(std::move(gap));
  }
  if (client) {
    client->acknowledge(key.stream, ack_of(*intake.streams_, placed, whole, wants_far));
    client->consumed(frame_bytes);
  }
  // Checked after the commit, so that events in flight are kept; the limit is exceeded by at most one window.
  for (size_t i = 0; i < intake.options_.routes.size(); ++i) {
    const IntakeRoute& r = intake.options_.routes[i];
    if (r.log && std::ranges::find(placed.needs, r.log) != placed.needs.end() && r.full())
      intake.hold(key, {.text = full_queue(intake.options_, i), .route = i});
  }
}

/// Holds the stream until none of the reasons exists.
void Intake::hold(const link::StreamKey& key, HoldReasons reasons) {
  arm_retry();
  const uint64_t serial = sessions_.hold(key, std::move(reasons));
  if (serial == 0) return;
  if (!streams_->writing(key)) return sessions_.send_hold(key, serial);
  after_writes([this, key, serial] { sessions_.send_hold(key, serial); });
}

void Intake::after_writes(port::Task task) {
  committer_.request({}, {}, [this, alive = alive_, task = std::move(task)](const Result<>&) mutable {
    if (!*alive) return;
    committer_.copies().wait([alive, task = std::move(task)]() mutable {
      if (*alive) task();
    });
  });
}

void Intake::arm_retry() {
  if (retry_->pending()) return;
  retry_->start(kRetryAfter, [this] {
    sessions_.release([this](const HoldReasons& reasons) { return holds_.lasts(reasons); }, loop_.now());
    if (sessions_.held_streams() > 0) arm_retry();
    for (const auto& [route, failed] : far_acks_.take_failed())
      for (const link::Range& records : failed.list()) far_reached(route, records);
  });
}

bool Intake::close(const link::StreamKey& key, const std::shared_ptr<IntakeClient>& client) {
  if (!sessions_.detach(key, client)) {
    closing_.try_emplace(key, loop_.now());
    return false;
  }
  forget(key);
  return true;
}

void Intake::forget(const link::StreamKey& key) {
  sessions_.forget(key);
  closing_.erase(key);
  if (const link::Checkpoint latest = streams_->checkpoint(key); latest.end > 0 && options_.seen) closed_[key] = latest;
  if (streams_->close(key)) dirty(key);
}

void Intake::far_reached(const std::string& route, link::Range records) {
  auto reached = far_acks_.reached(route, records);
  if (!reached) {  // the queue does not report these records again
    far_acks_.failed(route, records);
    return arm_retry();
  }
  if (reached->removals.empty()) return;
  // Closed streams need no acknowledgement. Known positions do: they may be from a failed commit, whose acknowledgement
  // was not sent.
  std::erase_if(reached->acks, [this](const auto& of) { return !streams_->known(of.first); });
  for (const auto& [key, ack] : reached->acks)
    for (const auto& range : ack.far) streams_->far(key, range.first, range.last);
  if (reached->only_spare) {
    far_acks_.sent(route, records);
    std::set<link::StreamKey> changed;
    for (const auto& [key, ack] : reached->acks) {
      changed.insert(key);
      if (auto client = sessions_.any(key)) client->acknowledge(key.stream, ack);
    }
    return spare_acks_.add(std::move(reached->removals), std::move(changed));
  }
  for (const auto& [key, ack] : reached->acks) dirty(key);
  committer_.request({}, std::move(reached->removals),
                     [this, alive = alive_, route, records, acks = std::move(reached->acks)](const Result<>& outcome) {
                       if (!*alive) return;
                       if (!outcome) {
                         far_acks_.failed(route, records);
                         return arm_retry();
                       }
                       far_acks_.sent(route, records);
                       for (const auto& [key, ack] : acks)
                         if (auto client = sessions_.any(key)) client->acknowledge(key.stream, ack);
                     });
}

void Intake::sweep_idle() {
  debts.letters.sweep();
  auto before = loop_.wall_now() - std::chrono::duration_cast<std::chrono::milliseconds>(options_.stream_ttl);
  for (const link::StreamKey& key : streams_->idle_since(before)) {
    if (sessions_.any(key)) continue;
    log_info("stream_forgotten", {{"sender", key.sender.hex()}, {"stream", key.stream.value}});
    forget(key);
  }
  for (const auto& [key, since] : std::map(closing_))
    if ((!sessions_.any(key) || loop_.now() - since >= kClosingFor) && !streams_->writing(key)) forget(key);
  sessions_.sweep();
  sweep_->start(kSweepInterval, [this] { sweep_idle(); });
}

}  // namespace ph::relay
