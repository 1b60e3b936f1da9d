#include "service/events/delivery_driver.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <utility>

#include "base/backoff.h"
#include "base/guarded.h"
#include "base/log.h"
#include "base/server_text.h"
#include "base/stored_records.h"

namespace ph::relay {
namespace {

/// Size of the failing batches of a source beside which others are sent.
constexpr size_t kFailingBytes = 32UL * 1024 * 1024;
/// New events wait in memory for so many parked bytes. Otherwise a queue with steady input would never end.
constexpr size_t kCatchUpBytes = 4UL * 1024 * 1024;
constexpr size_t kLanesKept = 4096;  // with more, lanes without events forget their faults

/// The batches of a source that use its window.
struct WindowUse {
  std::set<const post::Batch*> active, failing;
  size_t bytes = 0;
  std::optional<bool> proof_needed;  // by the oldest request in doubt
};

/// Returns the limit for the events of a request. request_size.h explains all limits of its size.
uint64_t request_events_max(const DeliveryOptions& options, const DeliveryProtocol::Traits& traits) {
  return traits.wraps_events ? post::wrapped_events_max(options.batch_bytes) : UINT64_MAX;
}

bool crowded(DeliveryQueue& queue) {
  return queue.batches().unsettled() >= post::BatchQueue::kUnsettledMax / 4 ||
         queue.batches().bytes() >= DeliveryQueue::kHeldBytesMax / 2;
}

/// Makes dead letters of the events that exceed the limit, and removes them. Some servers answer such an event by
/// closing the connection, which looks like an outage, and would hold up all later events.
void reject_oversized(post::Request& request, size_t bytes_max, post::Batch& batch, DeliveryQueue& queue) {
  if (request.bytes <= bytes_max) return;
  std::vector<uint64_t> places;
  uint64_t place = 0;
  post::for_each_event(request, [&](const post::Piece& event) {
    if (event.line().size() > bytes_max) {
      queue.reject(batch, event, "it is larger than upstream.message_max");
      places.push_back(place);
    }
    ++place;
  });
  if (!places.empty()) request = post::without(request, places);
}

}  // namespace

DeliveryDriver::DeliveryDriver(DeliveryOptions options, std::unique_ptr<DeliveryProtocol> protocol,
                               port::KeyedStore& store, commit::Committer& committer,
                               std::vector<port::EventSource*> sources)
    : options_(std::move(options)),
      protocol_(std::move(protocol)),
      loop_(protocol_->loop),
      store_(store),
      committer_(committer),
      sources_(std::move(sources)),
      context_{protocol_->traits.order, loop_.random(),
               [this](post::Batch& batch, const post::Piece& piece, const std::string& reason) {
                 queues_[batch.source]->reject(batch, piece, reason);
               },
               options_.request_timeout} {
  context_.long_requests = protocol_->traits.stores_requests;
  context_.judges_each_event = protocol_->traits.judges_each_event;
  context_.too_large = [this](const post::Request& request) {
    return refused_size_.known(loop_.now()) &&
           refused_size_.covers(protocol_->encoded_size(request.pieces), loop_.now());
  };
  protocol_->wake = [this] { pump_.soon(); };
}

void DeliveryDriver::start() {
  for (port::EventSource* source : sources_) {
    queues_.push_back(std::make_unique<DeliveryQueue>(options_, *protocol_, *source, obsolete_));
    shared_.emplace_back(*source);
  }
  restore();
  pump_.start();
}

/// Continues with the batches of an earlier run that are not settled.
void DeliveryDriver::restore() {
  std::vector<port::OpenStream> all;
  std::map<StreamId, std::pair<DeliveryQueue*, uint64_t>> open;  // with the settled position
  for (const auto& queue : queues_)
    for (const port::OpenStream& stream : queue->open_streams()) {
      open[stream.stream] = {queue.get(), stream.settled};
      all.push_back(stream);
    }
  for (const auto& [stream, end] : protocol_->load(store_, all, obsolete_))
    open.at(stream).first->batches().sent_before(stream, end);
  const std::string prefix = post_prefix(options_.name);
  const auto scanned = store_.scan(prefix, [&](ByteView at, ByteView value) {
    if (at.size() != prefix.size() + 8) return true;
    auto read = post::decode_batch(value);
    if (!read) stored::removing("post_batch", at);
    post::Batch batch = std::move(read).value_or(post::Batch());
    batch.number = last_batch_ = load_key(at.data() + prefix.size());
    DeliveryQueue* queue = nullptr;
    for (auto& [stream, part] : batch.parts) {
      const auto found = open.find(stream);
      const uint64_t settled = found == open.end() ? part.last : std::min(found->second.second, part.last);
      part.first = part.filled = std::max(part.first, settled);
      if (settled < part.last) queue = found->second.first;
    }
    std::erase_if(batch.parts, [](const auto& entry) { return entry.second.first == entry.second.last; });
    if (queue)
      queue->restore(std::move(batch));
    else
      obsolete_.remove(std::string(at));
    return true;
  });
  // Without its bounds, a batch is sent again with another id.
  if (!scanned)
    log_warn(protocol_->traits.name + "_upstream_batches_unreadable",
             {{"upstream", options_.name}, {"error", scanned.error().to_string()}});
}

void DeliveryDriver::stop() {
  if (!pump_.stop()) return;
  protocol_->stop();
  read_answers();
  for (const auto& [number, call] : std::exchange(calls_, {}))
    for (const auto& [lane, post] : call.posts) queues_[post->batch->source]->note_sent(post->request);
  for (const auto& queue : queues_) queue->stop();
  ending_ = !obsolete_.empty();
  if (ending_) committer_.request_alone(std::exchange(obsolete_, {}), guarded(token_, [this] { ending_ = false; }));
}

void DeliveryDriver::hurry(const port::EventSource& source) {
  for (const auto& queue : queues_) {
    if (&queue->source() != &source) continue;
    queue->hurry();
    pump_.soon();
  }
}

// --- each turn

void DeliveryDriver::pump() {
  const Instant now = loop_.now();
  read_answers();
  Instant due = Instant::max();
  if (options_.rate(loop_.wall_now()) == 0U) {  // a pause in the schedule
    due = now + 10s;
  } else if (!finishing_) {
    const bool blocked = tend_lanes();
    dispatch();
    const std::vector<bool> room = rooms();
    for (size_t source = 0; source < queues_.size(); ++source) {
      DeliveryQueue& queue = *queues_[source];
      if (pull(source, blocked, room[source])) pump_.soon();
      if (post::Batch* const batch = room[source] ? queue.take() : nullptr) begin(source, *batch);
      queue.settle();
      due = std::min(due, queue.due(room[source]));
    }
  }
  const bool busy = std::ranges::any_of(lanes_, [](const auto& lane) { return !lane.second.empty(); });
  due = std::min(due, protocol_->tend(busy));
  for (const auto& [destination, lane] : lanes_) due = std::min(due, lane.due(now));
  for (const DeliveryProtocol::Server& server : protocol_->servers)
    if (server.not_before > now) due = std::min(due, server.not_before);
  if (rate_allows_at_ > now) due = std::min(due, rate_allows_at_);
  pump_.at(std::max(due, now + 1ms));
}

void DeliveryDriver::find_stuck_queues() {
  for (SharedParking& shared : shared_) {
    shared.look();
    shared.stuck = false;
  }
  if (std::ranges::none_of(shared_, [](const SharedParking& shared) { return shared.stream().has_value(); })) return;
  for (const auto& [destination, lane] : lanes_) {
    if (lane.wants_events(loop_.now())) continue;
    for (const post::Post& post : lane.posts())
      if (SharedParking& shared = shared_[post.batch->source]; shared.stream() == post.stream()) shared.stuck = true;
  }
}

/// Returns true if a lane is blocked or denied.
bool DeliveryDriver::tend_lanes() {
  const Instant now = loop_.now();
  std::erase_if(lanes_, [this](const auto& lane) {
    return lane.second.empty() && (lane.second.healthy() || lanes_.size() > kLanesKept);
  });
  find_stuck_queues();
  bool blocked = false;
  for (auto& [destination, lane] : lanes_) {
    if (!lane.empty() && protocol_->stalls(destination)) lane.note_stall();
    if (!destination.empty() && !lane.empty()) park(lane);
    lane.hold_back();
    blocked |= lane.blocked(now) || lane.denied();
  }
  return blocked;
}

/// Moves the events of a blocked destination out of their spool, and keeps later events behind parked ones.
void DeliveryDriver::park(post::Lane& lane) {
  const Instant now = loop_.now();
  const bool blocked = lane.blocked(now);
  const bool due =
      blocked && (lane.wants_parking(now) || std::ranges::any_of(queues_, [](const auto& q) { return crowded(*q); }));
  // A request in flight could fail after later events have been parked, so the first ones of a source leave together.
  std::set<size_t> in_flight;
  for (const post::Post& post : lane.posts())
    if (due && post.call != 0) in_flight.insert(post.batch->source);
  lane.offer(due && in_flight.empty(), [&](post::Post& post) {
    const bool begins = due && (in_flight.empty() || (!lane.searches() && !in_flight.contains(post.batch->source)));
    return park(post, begins, blocked);
  });
}

/// Returns true if the events of a request have left for a parked queue. `begins`: also if its destination has none.
bool DeliveryDriver::park(post::Post& post, bool begins, bool blocked) {
  DeliveryQueue& queue = *queues_[post.batch->source];
  SharedParking& shared = shared_[post.batch->source];
  const std::string& destination = post.request.destination;
  const auto own = queue.source().parked(destination);
  const bool shares = !own && shared.has(destination);
  const auto parked = shares ? queue.source().parked(SharedParking::kName) : own;
  post.behind_parked = parked && parked->stream != post.stream() && shared.stream() != post.stream();
  const bool waits_long = blocked || (shares && shared.stuck) || (parked && parked->bytes > kCatchUpBytes);
  if (!(parked ? post.behind_parked && (waits_long || crowded(queue)) : begins)) return false;
  if (shares || !queue.park(*post.batch, post.request)) {
    if (own || !queue.park(*post.batch, {.destination = SharedParking::kName, .pieces = post.request.pieces}))
      return false;
    shared.add(destination);
  }
  if (!parked)
    log_warn("events_parked",
             {{"upstream", options_.name}, {"route", queue.source().route()}, {"destination", destination}});
  return true;
}

/// As DeliveryQueue::pull(). `blocked`: a lane may want no events.
bool DeliveryDriver::pull(size_t source, bool blocked, bool room) {
  DeliveryQueue& queue = *queues_[source];
  if (!blocked) return queue.pull({}, room);
  const SharedParking& shared = shared_[source];
  if (const auto stream = shared.stream(); stream && shared.stuck) queue.pause(*stream, SharedParking::kName);
  const auto wanted = [this, &shared, now = loop_.now()](const std::string& destination) {
    if (shared.stuck && destination == SharedParking::kName) return false;
    const auto lane = lanes_.find(destination);
    return lane == lanes_.end() || lane->second.wants_events(now);
  };
  return queue.pull(wanted, room);
}

/// Returns for each source whether it has room for another batch: one more than can be sent, beside failing ones,
/// because only accepted requests prove that the server works. If there are many failing ones, or many batches behind
/// them, the last room is for such proofs.
std::vector<bool> DeliveryDriver::rooms() {
  std::vector<WindowUse> uses(queues_.size());
  const Instant now = loop_.now();
  for (const auto& [destination, lane] : lanes_) {
    if (lane.blocked(now) || lane.denied()) continue;
    for (const post::Post& post : lane.posts()) {
      if (post.passable || post.refused_at || (post.sifting && !post.suspect)) continue;
      WindowUse& use = uses[post.batch->source];
      if ((post.suspect ? use.failing : use.active).insert(post.batch).second && !post.suspect)
        use.bytes += post.batch->bytes;
      if (!use.proof_needed && post::Lane::in_doubt(post)) use.proof_needed = lane.lacks_proof(post);
    }
  }
  const size_t batches = protocol_->traits.batches;
  const size_t most = batches + std::clamp<size_t>(kFailingBytes / options_.batch_bytes, 4, 16);
  std::vector<bool> out;
  for (WindowUse& use : uses) {
    const post::BatchQueue& queue = queues_[out.size()]->batches();
    for (const post::Batch* batch : use.active) use.failing.erase(batch);
    const bool full =
        use.bytes >= options_.window_bytes || use.failing.size() >= most ||
        queue.bytes() >= use.bytes + DeliveryQueue::kHeldBytesMax + (2 + use.failing.size()) * options_.batch_bytes;
    const bool scarce = use.failing.size() >= most / 2 || queue.unsettled() >= post::BatchQueue::kUnsettledMax / 2;
    out.push_back(
        !full && (use.proof_needed && scarce ? use.active.empty() && *use.proof_needed : use.active.size() <= batches));
  }
  return out;
}

/// Gives the events of a batch to their lanes. They leave when its bounds and its possible duplicates are on disk.
void DeliveryDriver::begin(size_t source, post::Batch& batch) {
  DeliveryQueue& queue = *queues_[source];
  batch.source = source;
  if (!batch.restored) {
    batch.at = {};
    if (protocol_->traits.sends_ids) post::record_times(batch);  // a restart must form the same request
  }
  protocol_->begin(batch);
  uint64_t events = 0;
  for (const auto& [stream, part] : batch.parts) events += part.events;
  const uint64_t repeated = batch.restored ? events : batch.repeated;
  port::WriteBatch entries = std::exchange(obsolete_, {});
  for (post::Request& request :
       post::requests_of(batch, [this](const event::Block& block) { return protocol_->destination_of(block); })) {
    reject_oversized(request, options_.event_bytes_max, batch, queue);
    if (request.events == 0) continue;
    protocol_->prepare(request.destination, entries);
    post::Lane& lane = lanes_.try_emplace(request.destination, context_, !request.destination.empty()).first->second;
    const auto add = [&](const post::Request& whole) {
      std::vector<post::Request> parts = parts_of(batch, whole);
      for (post::Request& part : parts)
        lane.add(batch, std::move(part), repeated == events, loop_.now(), parts.size() > 1);
    };
    if (const auto stream = shared_[source].stream()) {
      const post::Request of_shared = post::extract(request, *stream);
      if (of_shared.events > 0) shared_[source].add(request.destination);  // a restart has forgotten it
      add(of_shared);
    }
    if (const auto parked = queue.source().parked(request.destination)) add(post::extract(request, parked->stream));
    while (context_.order == post::Order::stream && request.events > 0)
      add(post::extract(request, request.pieces.front().entry->stream));
    add(request);
  }
  if (queue.use_streams(batch)) queue.source().persist_now(waited(batch));
  if (repeated > 0) queue.source().rerouted_unasked(repeated, waited(batch));
  if (!batch.restored) {
    batch.number = ++last_batch_;
    entries.put(post_key(options_.name, batch.number), post::encode(batch));
  }
  if (!entries.empty()) committer_.request_alone(std::move(entries), waited(batch));
  pump_.soon();
}

/// Divides a request that is too large, in the same way in each run.
std::vector<post::Request> DeliveryDriver::parts_of(const post::Batch& batch, const post::Request& request) const {
  if (request.events == 0) return {};
  if (batch.restored || batch.entries.size() == 1) {
    const auto size_of = [this](const post::Request& part) { return protocol_->encoded_size(part.pieces); };
    if (auto parts = post::parts_within(request, options_.batch_bytes, size_of); parts.size() > 1) return parts;
  }
  std::vector<post::Request> out;
  const uint64_t most = request_events_max(options_, protocol_->traits);
  for (uint64_t first = 0; first < request.events; first += most)
    out.push_back(post::slice(request, first, std::min(first + most, request.events)));
  return out;
}

/// Returns the callback of a write for which the requests of a batch wait.
port::Task DeliveryDriver::waited(post::Batch& batch) {
  ++*batch.waits;
  return guarded(token_, [this, waits = batch.waits] {
    --*waits;
    pump_.soon();
  });
}

// --- to and from the servers

/// Lanes with faults share one turn, so that hundreds of them get at most half of the requests.
void DeliveryDriver::dispatch() {
  for (const bool healthy : {healthy_turn_, !healthy_turn_}) dispatch(healthy);
}

void DeliveryDriver::dispatch(bool healthy) {
  const Instant now = loop_.now();
  auto at = lanes_.upper_bound(last_served_[healthy]);
  // An answer that has come at once may hold the next request.
  for (size_t idle = 0; idle < lanes_.size() && rate_allows_at_ <= now && answers_.empty(); ++at) {
    if (at == lanes_.end()) at = lanes_.begin();
    auto& [destination, lane] = *at;
    ++idle;
    if (lane.empty() || lane.healthy() != healthy) continue;
    const auto server = protocol_->free_server(lane.first_server);
    if (!server) return;
    post::Post* const post = lane.next(now, last_call_ + 1, protocol_->serial(destination), false);
    if (!post) continue;
    idle = 0;
    healthy_turn_ = !healthy;
    send(at, *post, *server);
  }
}

void DeliveryDriver::send(Lanes::iterator lane, post::Post& first, size_t server) {
  const Instant now = loop_.now();
  const DeliveryProtocol::Traits& traits = protocol_->traits;
  const uint64_t number = ++last_call_;
  Call& call = calls_.try_emplace(number, server).first->second;
  std::vector<const post::Request*> parts;
  uint64_t events = 0;
  const auto add = [&](post::Post& post) {
    events += post.request.events;
    lane->second.sent(post, number, now);
    lane->second.server = server;
    last_served_[lane->second.healthy()] = lane->first;
    call.posts.emplace_back(&lane->second, &post);
    call.bytes += post.request.bytes;
    parts.push_back(&post.request);
  };
  add(first);
  const bool combines = traits.combined_bytes > 0 && !first.alone && lane->second.combines();
  // A batch fits into a request, but one of an older release may not, and the server may take less.
  const bool measures = combines && (first.batch->restored || refused_size_.known(now));
  size_t encoded = measures ? protocol_->encoded_size(first.request.pieces) : 0;
  for (size_t left = combines ? lanes_.size() : 0; left > 0; --left) {
    while (post::Post* const post = lane->second.next(now, number, protocol_->serial(lane->first), true)) {
      if (call.bytes + post->request.bytes > std::min(traits.combined_bytes, context_.throttled.bytes_max()) ||
          events + post->request.events > request_events_max(options_, traits) ||
          (traits.sends_ids && post->batch != first.batch))
        break;
      const size_t sum = measures ? encoded + protocol_->encoded_size(post->request.pieces) : 0;
      if (sum > options_.batch_bytes || refused_size_.covers(sum, now)) break;
      encoded = sum;
      add(*post);
    }
    if (++lane == lanes_.end()) lane = lanes_.begin();
  }
  if (combines) {
    call.combined = post::joined(parts);
    const auto whole = [](const post::Piece& piece) { return piece.events == piece.entry->block.events; };
    if (std::ranges::count_if(call.combined.pieces, whole) == std::ssize(first.batch->entries))
      call.combined.id = first.batch->id;
  }
  if (const uint64_t rate = options_.rate(loop_.wall_now()).value_or(0))
    rate_allows_at_ = std::max(rate_allows_at_, now - 1s) + std::chrono::microseconds(call.bytes * 1'000'000 / rate);
  protocol_->send(combines ? call.combined : first.request, server, [this, number](post::Answer answer) {
    answers_.emplace_back(number, std::move(answer));
    pump_.soon();
  });
}

void DeliveryDriver::read_answers() {
  for (auto& [number, answer] : std::exchange(answers_, {})) {
    auto call = calls_.extract(number);
    PH_ASSERT(!call.empty(), "a request has one answer");
    answered(call.mapped(), std::move(answer));
  }
  for (const auto& queue : queues_) queue->settle();
}

void DeliveryDriver::answered(Call& call, post::Answer answer) {
  using enum post::Outcome;
  PH_ASSERT(call.posts.size() == 1 || answer.faults.empty(), "a protocol that combines requests names no events");
  const post::Outcome outcome = answer.outcome;
  const bool reached = answer.uncertain > 0 || !answer.faults.empty() || outcome == accepted || outcome == refused ||
                       outcome == rejected;
  learn_size(call, outcome);
  if (answer.discarded > 0) share_discarded(call, answer.discarded);
  // Only separate requests can show which destination is the reason.
  const bool separates = call.posts.size() > 1 && (outcome == denied || outcome == refused || outcome == too_large);
  if (separates) answer.outcome = busy;
  // One delay for all parts, so that they form the same request again.
  const Duration delay = outcome == accepted && answer.faults.empty()
                             ? Duration()
                             : Backoff().delay(call.posts.front().second->failures + 1, loop_.random());
  auto verdict = post::Lane::Verdict::none;
  for (const auto& [lane, post] : call.posts) {
    DeliveryQueue& queue = *queues_[post->batch->source];
    if (reached) queue.note_sent(post->request);
    if (outcome == rejected && lane->blocked(loop_.now())) answer.uncertain = 1;  // a probe, which is sent again
    if (answer.uncertain > 0 && !post->counted) {
      post->counted = answer.uncertain >= post->request.events;
      queue.source().rerouted_unasked(std::min(answer.uncertain, post->request.events), waited(*post->batch));
    }
    post->alone |= separates;
    verdict = lane->answered(*post, answer, delay, loop_.now());
    if (verdict == post::Lane::Verdict::denies) lane->first_server = (call.server + 1) % protocol_->servers.size();
  }
  if (!separates) judge_server(call.server, verdict, answer);
}

/// An OTLP server says only how many records it has discarded. So each piece gets a share by its number of events.
void DeliveryDriver::share_discarded(const Call& call, uint64_t discarded) {
  uint64_t events = 0;
  for (const auto& [lane, post] : call.posts) events += post->request.events;
  PH_ASSERT(discarded < events, "an accepted request has a stored event");
  for (const auto& [lane, post] : call.posts)
    for (const post::Piece& piece : post->request.pieces) {
      const uint64_t share = discarded == 0 ? 0 : discarded * piece.events / events;
      if (share > 0) queues_[post->batch->source]->discard(piece, share);
      discarded -= share;
      events -= piece.events;
    }
}

void DeliveryDriver::learn_size(const Call& call, post::Outcome outcome) {
  const post::Request& request = call.posts.size() > 1 ? call.combined : call.posts.front().second->request;
  if (outcome == post::Outcome::too_large && request.events > 1)
    refused_size_.refused(protocol_->encoded_size(request.pieces), loop_.now());
  if (outcome == post::Outcome::accepted && refused_size_.known(loop_.now()))
    refused_size_.accepted(protocol_->encoded_size(request.pieces));
}

void DeliveryDriver::judge_server(size_t index, post::Lane::Verdict verdict, const post::Answer& answer) {
  using enum post::Lane::Verdict;
  DeliveryProtocol::Server& server = protocol_->servers[index];
  const std::string reason = protocol_->note_answer(
      index, answer.reason.empty() && !answer.faults.empty() ? answer.faults.front().reason : answer.reason);
  if (verdict == works) protocol_->server_works(index);
  // Requests that were in flight together fail together, and count once.
  if (verdict == fails && (server.not_before <= loop_.now() || answer.retry_after))
    protocol_->server_failed(index, reason, answer.retry_after.value_or(Duration::zero()));
  if (verdict != denies && verdict != refuses_all) return;
  // No back-off follows, because other events may be good ones.
  if (verdict == refuses_all && server.failures_in_row == 0) protocol_->server_failed(index, reason);
  if (verdict == refuses_all && protocol_->servers.size() > 1)
    server.not_before = loop_.now() + 2 * post::Lane::kUnprovenInterval;  // the next server may accept the events
  server.ready = verdict == denies;
  server.last_error = reason;
}

// --- status

UpstreamStatus DeliveryDriver::status() const {
  UpstreamStatus out{.name = options_.name};
  for (const auto& queue : queues_) {
    out.unacked_events += queue->batches().events();
    out.unacked_bytes += queue->batches().bytes();
  }
  out.receivers = protocol_->receivers();
  out.answers = protocol_->answers();
  out.peers.resize(out.receivers.size());
  for (const auto& [number, call] : calls_) {
    out.receivers[call.server].in_flight_batches += call.posts.size();
    out.receivers[call.server].in_flight_bytes += call.bytes;
  }
  for (const auto& [destination, lane] : lanes_) {
    const std::string trouble = without_server_text(lane.trouble(loop_.now()));
    if (trouble.empty()) continue;
    const std::string about =
        destination.empty() ? "" : fmt::format("{} {}: ", protocol_->traits.destination, destination);
    DeliveryTarget::add_held(out.receivers[lane.server], about + trouble);
  }
  protocol_->add_status(out);
  return out;
}

void DeliveryDriver::add_conditions(const UpstreamStatus& now, Conditions& to) const {
  UpstreamOutput::add_conditions(now, to);
  protocol_->add_conditions(to);
}

}  // namespace ph::relay
