#include "service/bridge/outbox_feeder.h"

#include <algorithm>
#include <utility>

#include "base/backoff.h"
#include "base/guarded.h"
#include "base/printable.h"
#include "codec/event/line_positions.h"
#include "codec/event/original_text.h"
#include "service/events/message_age.h"
#include "service/events/mqtt_target.h"

namespace ph::relay {
namespace {

constexpr size_t kBatchBytes = 64UL * 1024;
constexpr size_t kBatchesMax = 16384;  // of a source; each denied file keeps at least one
constexpr int kBatchesPerTurn = 16;    // so that the loop serves its sockets between
constexpr std::string_view kDenial = "not_authorized";
constexpr std::string_view kSharedQueue = "#";  // for the topics that get no parked queue of their own
constexpr Backoff kProbeDelay{250ms, 15s};      // a probe costs two syncs, and with some brokers the connection
constexpr Duration kProbeSpread = 250ms;        // for each other denied topic, so that probes leave room for messages
constexpr Duration kProbeSpreadMax = 1min;
constexpr Duration kLateAfter = 1s;  // a retained message that has waited so long may have a successor

std::string topic_of(const event::Block& block, const MessageOptions& options) {
  std::string_view topic = block.topic;
  if (topic.starts_with(options.strip)) topic.remove_prefix(options.strip.size());
  return fill_topic(options.topic, topic, block.category,
                    block.hops.empty() ? std::string_view(options.site) : block.hops.front());
}

/// Returns the message for the event at `offset` in the payload, without its topic. It is skipped if it has expired.
bridge::Message message_of(const event::Block& block, size_t offset, const MessageOptions& options,
                           const port::Loop& loop) {
  bridge::Message out{.payload = options.envelope ? envelope::mqtt_payload(block, offset, *options.envelope)
                                                  : event::original_slice(block, offset),
                      .qos_max = std::min(options.qos.value_or(std::max<uint8_t>(block.qos, 1)), options.qos_max)};
  if (block.kind != event::BlockKind::message) {
    if (!options.envelope) out.properties = envelope::mqtt_properties(block, offset, options.here);
    return out;
  }
  const Age age = age_of(block, options.clock, loop.now(), loop.wall_now());
  const auto left = remaining_expiry(block, age.time);  // plus one
  out.retain = block.retain;
  out.properties = block.properties;
  out.skipped = !left;
  out.read_at = loop.now();
  if (left.value_or(0) > 0) out.expiry = static_cast<uint32_t>(std::min<uint64_t>(*left - 1, UINT32_MAX));
  return out;
}

}  // namespace

OutboxFeeder::OutboxFeeder(const std::string& upstream, size_t window_bytes,
                           std::map<std::string, MessageOptions> routes, bridge::Outbox& outbox, port::Loop& on)
    : DeliveryTarget({.name = "mqtt", .failure_log = "upstream_disconnected"}, upstream, on),
      options_{.name = upstream, .window_bytes = window_bytes, .batch_bytes = kBatchBytes},
      routes_(std::move(routes)),
      outbox_(outbox) {}

void OutboxFeeder::start(const std::vector<port::EventSource*>& sources) {
  std::map<StreamId, std::pair<DeliveryQueue*, uint64_t>> open;  // with the settled position
  for (port::EventSource* source : sources) {
    DeliveryQueue& queue = queues_.emplace_back(options_, *this, *source, obsolete_);
    for (const port::OpenStream& s : queue.open_streams()) open[s.stream] = {&queue, s.settled};
  }
  route_queues_ = queues_.size();
  for (const auto& [route, messages] : routes_)
    if (messages.copies) (void)queues_.emplace_back(options_, *this, *messages.copies, obsolete_).open_streams();
  for (const bridge::Outbox::Restored& r : outbox_.restored()) {
    const auto it = open.find(r.stream);
    if (it == open.end() || r.first.position < it->second.second)
      outbox_.abandon(r.run);  // its messages do not come again
    else
      (runs_[r.run] = &stream_of(r.stream, *it->second.first))->restored.push_back(r);
  }
  outbox_.progress().keep_streams([&open](StreamId id) { return open.contains(id); });
}

void OutboxFeeder::connected() {
  connected_at_ = loop.now();
  std::map<std::string, std::optional<Duration>> backlogs;  // a route can have several sources
  for (size_t i = 0; i < route_queues_; ++i) {
    const port::EventSource& source = queues_[i].source();
    std::optional<Duration>& backlog = backlogs[source.route()];
    if (const auto oldest = source.counters().oldest_unacked)
      backlog = std::max<Duration>(backlog.value_or(Duration()), loop.wall_now() - *oldest);
  }
  for (const auto& [route, backlog] : backlogs)
    if (const auto& copies = routes_[route].copies) copies->connected(backlog);
}

void OutboxFeeder::advance() {
  for (DeliveryQueue& queue : queues_) queue.settle();
}

void OutboxFeeder::stop() {
  advance();
  for (DeliveryQueue& queue : queues_) queue.stop();
}

OutboxFeeder::Stream& OutboxFeeder::stream_of(StreamId id, DeliveryQueue& queue) {
  const auto [stream, fresh] = streams_.try_emplace(id, Stream{id, &queue, &routes_[queue.source().route()]});
  stream->second.is_copies = &queue.source() == stream->second.options->copies.get();
  // The id of the stream has to be on disk before its packet ids refer to it.
  if (fresh)
    queue.source().will_use(id, traits.name, guarded(token_, [this, id] {
                              if (streams_.contains(id)) streams_.at(id).usable = true;
                              wake();
                            }));
  return stream->second;
}

void OutboxFeeder::stream_closed(StreamId id) {
  const auto it = streams_.find(id);
  if (it == streams_.end() || std::ranges::any_of(works_, [id](const auto& w) { return w.second.stream->id == id; }))
    return;
  abandon_before(it->second, UINT64_MAX);
  streams_.erase(it);
}

// --- to the outbox

Instant OutboxFeeder::feed() {
  const Instant due = probe();
  read_ready();
  int pulls = 0;
  const auto has_room = [&] { return ready_.empty() && reachable() && pulls < kBatchesPerTurn; };
  for (size_t idle = 0; idle < route_queues_ && has_room();) {
    idle = pull(queues_[next_queue_++ % route_queues_]) ? 0 : idle + 1;
    pulls += idle == 0;
    read_ready();
  }
  // Copies of retained values follow the backlog, which has older ones.
  for (size_t i = route_queues_; i < queues_.size(); ++i)
    for (; has_room() && pull(queues_[i]); ++pulls) read_ready();
  if (pulls == kBatchesPerTurn) wake();
  return due;
}

/// One pull at a time, because a batch of several streams would lose their order.
bool OutboxFeeder::pull(DeliveryQueue& queue) {
  if (queue.batches().unsettled() >= kBatchesMax ||
      queue.batches().bytes() >= options_.window_bytes + DeliveryQueue::kHeldBytesMax)
    return false;
  const bool restoring = std::ranges::any_of(rewinding_, [](const Stream* s) { return !s->restored.empty(); });
  queue.resume([&](const std::string& topic) { return restoring || !holds_.contains(topic); });
  const bool pulled = queue.pull_once({});
  while (post::Batch* const batch = queue.take()) {
    Stream& stream = stream_of(batch->entries.front().stream, queue);
    if (const post::Entry& first = batch->entries.front();
        !queue.source().parking() && event::is_of_source_file(first.block, first.first, first.last))
      stream.topic = topic_of(first.block, *stream.options);
    for (const post::Entry& entry : batch->entries)
      if (entry.block.id.origin == stream.options->broker) returned_[queue.source().route()] += entry.block.events;
    DeliveryQueue::pin(*batch);
    works_.emplace(++last_work_, Work{&stream, batch});
    ready_.insert(last_work_);
  }
  return pulled;
}

/// Sends the oldest message of each denied topic whose delay is over.
Instant OutboxFeeder::probe() {
  Instant due = Instant::max();
  for (auto& [topic, hold] : holds_) {
    if (hold.probe_at > loop.now()) due = std::min(due, hold.probe_at);
    while (hold.probe_at <= loop.now() && !hold.waiting.empty() && reachable() &&
           std::ranges::count(rewinding_, topic, &Stream::topic) == 0) {
      const Stream& stream = *works_.at(*hold.waiting.begin()).stream;
      const size_t runs = stream.runs.size();
      if (read(*hold.waiting.begin(), true)) hold.waiting.erase(hold.waiting.begin());
      if (stream.runs.size() > runs) hold.probe_at = Instant::max();
    }
  }
  return due;
}

void OutboxFeeder::read_ready() {
  for (; !ready_.empty(); ready_.erase(ready_.begin())) {
    const Stream& stream = *works_.at(*ready_.begin()).stream;
    if (!stream.usable) return;
    // The broker may have the messages of restored runs, so these are completed in any case.
    if (const auto hold = holds_.find(stream.topic); hold != holds_.end() && stream.restored.empty()) {
      hold->second.waiting.insert(*ready_.begin());
      stream.queue->pause(stream.id, stream.topic);
    } else if (!read(*ready_.begin(), false)) {
      return;
    }
  }
}

/// Makes runs of the messages of a batch. Returns false if some have to wait longer.
bool OutboxFeeder::read(uint64_t number, bool probe) {
  Work& work = works_.at(number);
  Stream& stream = *work.stream;
  const std::vector<post::Entry>& entries = work.batch->entries;
  stream.queue->note_sent({.pieces = {{&entries.back()}}});
  while (work.next.entry < entries.size() &&
         (probe ? stream.messages.empty() : stream.open.number != 0 || outbox_.has_room()))
    if (entries[work.next.entry].block.id.origin == stream.options->broker)
      ++work.next.entry;
    else
      read_message(number, work);
  stream.open.probe = probe && !stream.messages.empty();
  if (stream.open.number == 0) close_run(stream);
  const bool all = work.next.entry == entries.size();
  finish_if_done(number);
  return all;
}

void OutboxFeeder::read_message(uint64_t number, Work& work) {
  Stream& stream = *work.stream;
  const Cursor at = work.next;
  const post::Entry& entry = work.batch->entries[at.entry];
  const ByteView text = entry.block.payload.view();
  const size_t end =
      std::min(entry.block.kind == event::BlockKind::message ? text.size() : text.find('\n', at.offset), text.size());
  work.next = end + 1 >= text.size() ? Cursor{at.entry + 1} : Cursor{at.entry, end + 1, at.line + 1};
  // Lines of a file have separate positions; others share the position of their block.
  Item item{number,
            at,
            {&entry, at.offset, std::min(end + 1, text.size()) - at.offset, 1},
            entry.last - entry.first >= entry.block.id.last - entry.block.id.first
                ? bridge::Place{entry.first + (event::position_at(entry.block, at.offset) - entry.block.id.first), 0}
                : bridge::Place{entry.first, at.line}};
  bridge::Message message = message_of(entry.block, at.offset, *stream.options, loop);
  if (std::exchange(work.described, at.entry) != at.entry) {
    work.topic = topic_of(entry.block, *stream.options);
    work.fault = publish_fault(entry.block, work.topic);
  }
  message.topic = work.topic;
  const std::string* known = outbox_.progress().outcome(stream.id, item.place);
  const bool denied = known && known->contains(kDenial);
  // A crash came before its copy was on disk, and now there is no room for that. So the broker gets it again.
  const bool unparked = denied && !park(item, message.topic);
  if (unparked) {
    item.reason = *std::exchange(known, nullptr);
    if (!stream.restored.empty()) deny(stream, item, message.topic);  // later, because a restored run has omitted it
  } else if (known) {
    item.reason = *known;
    if (!known->empty() && !denied) item.fate = Fate::refused;
  } else if (message.skipped) {
    item.fate = Fate::expired;
  } else if (!work.fault.empty() && work.fault != kReservedTopic) {
    item.fate = Fate::invalid;  // the other broker decides about its own reserved topics
    item.reason = work.fault;
  }
  // Complete messages come again if the cursor was not stored before a restart.
  if (!unparked && item.place < outbox_.progress().complete(stream.id)) return report(item);
  choose_run(stream, item.place, message.qos_max);
  const bool restored = stream.open.number != 0;
  if (!known && !restored && item.fate == Fate::delivered)
    if (const auto parked = stream.queue->source().parked(message.topic); parked && parked->stream != stream.id)
      park(item, message.topic);  // behind the earlier ones
  message.skipped = known || item.fate != Fate::delivered;
  if (!message.skipped) note_retained(stream, item, false);
  work.awaits_record |= restored;
  ++work.in_runs;
  stream.messages.push_back(std::move(message));
  if (stream.open.items.emplace_back(std::move(item)).fate == Fate::parked)
    remember(stream, stream.open, stream.messages.size() - 1);
  if (stream.messages.size() == (restored ? stream.restored.front().messages : bridge::Outbox::kRunMessagesMax))
    close_run(stream);
}

/// Decides to which run the next message belongs: to one of an earlier process, to the present one, or to a new one.
void OutboxFeeder::choose_run(Stream& stream, const bridge::Place& place, uint8_t qos) {
  if (stream.open.number != 0) return;
  abandon_before(stream, place.position);  // the stream is not what it was
  const bool restored = !stream.restored.empty() && stream.restored.front().first == place;
  if (restored || stream.open.qos != qos) close_run(stream);
  if (restored) stream.open.number = stream.restored.front().run;
  stream.open.qos = qos;
}

void OutboxFeeder::abandon_before(Stream& stream, uint64_t position) {
  for (; !stream.restored.empty() && stream.restored.front().first.position < position; stream.restored.pop_front()) {
    runs_.erase(stream.restored.front().run);
    outbox_.abandon(stream.restored.front().run);
  }
}

void OutboxFeeder::close_run(Stream& stream) {
  if (stream.messages.empty()) return;
  Run& run = stream.runs.emplace_back(std::exchange(stream.open, {}));
  if (run.number == 0) {
    run.number = outbox_.add(stream.id, run.items.front().place, run.qos, std::exchange(stream.messages, {}));
    runs_[run.number] = &stream;
  } else {
    outbox_.fill(run.number, std::exchange(stream.messages, {}));
    stream.restored.pop_front();
  }
}

// --- from the outbox

void OutboxFeeder::apply(const bridge::RunEvent& event) {
  if (!runs_.contains(event.run)) return;
  Stream& stream = *runs_.at(event.run);
  if (event.kind == bridge::RunEvent::Kind::uncertain)
    return stream.queue->source().rerouted_unasked(event.messages, guarded(token_, [this, run = event.run] {
                                                     outbox_.counted(run);
                                                     wake();
                                                   }));
  const auto run = std::ranges::find(stream.runs, event.run, &Run::number);
  PH_ASSERT(run != stream.runs.end(), "only a run with messages has outcomes");
  if (event.kind == bridge::RunEvent::Kind::refused) return refused(stream, *run, event.message, event.reason);
  run->settled = true;
  settle(stream);
  wake();
}

void OutboxFeeder::refused(Stream& stream, Run& run, size_t index, const std::string& reason) {
  Item& item = run.items.at(index);
  if (item.fate != Fate::delivered) return;
  item.fate = Fate::refused;
  item.reason = reason;
  if (!reason.contains(kDenial) || stream.is_copies) return;
  const std::string topic = topic_of(item.piece.entry->block, *stream.options);
  if (stream.topic.empty() && stream.queue->pause(stream.id, topic)) stream.topic = topic;
  const bool had_queue = stream.queue->source().parked(topic).has_value();
  if ((stream.topic.empty() || (stream.waits_whole && !rewinding_.contains(&stream))) && park(item, topic)) {
    remember(stream, run, index);
    if (!had_queue && stream.queue->source().parked(topic)) outbox_.refuse_unsent(stream.id, topic, reason);
  } else if (deny(stream, item, topic)) {
    outbox_.refuse_unsent(stream.id, {}, reason);
  }
}

/// On a nearly full disk, a spool cannot park. A dead letter would free nothing, because it stays on that disk. So the
/// whole spool waits, until a probe finds the topic granted, or can be parked.
bool OutboxFeeder::deny(Stream& stream, Item& item, const std::string& topic) {
  if (stream.topic.empty()) {
    stream.topic = topic;
    stream.waits_whole = true;
  }
  item.fate = Fate::denied;
  if (!rewinding_.insert(&stream).second) return false;
  holds_[stream.topic].reason = "topic " + printable(topic.substr(0, limits::kCategoryMax)) + ": " + item.reason;
  return true;
}

bool OutboxFeeder::park(Item& item, const std::string& topic) {
  Work& work = works_.at(item.work);
  const auto into = [&](std::string_view queue) {
    return work.stream->queue->park(*work.batch, {.destination = std::string(queue), .pieces = {item.piece}});
  };
  if (!work.reported.contains(item.at.entry) && !into(topic) && !into(kSharedQueue)) return false;
  if (item.piece.entry->block.events == 1) work.reported.insert(item.at.entry);
  item.fate = Fate::parked;
  item.reason = kDenial;
  return work.awaits_record = true;
}

void OutboxFeeder::remember(const Stream& stream, const Run& run, size_t index) {
  const Item& item = run.items[index];
  outbox_.progress().remember(stream.id, run.items[index - (index > 0)].place, item.place, item.reason);
}

void OutboxFeeder::note_retained(const Stream& stream, const Item& item, bool confirmed) const {
  const event::Block& block = item.piece.entry->block;
  if (!block.retain || !stream.options->copies || stream.is_copies) return;
  const Duration age = age_of(block, stream.options->clock, loop.now(), loop.wall_now()).time;
  const bool late = age > std::min(loop.now() - connected_at_, kLateAfter);
  if (late || !confirmed) stream.options->copies->note_sent(block, late, confirmed);
}

void OutboxFeeder::report(const Item& item) {
  if (item.fate == Fate::delivered || item.fate == Fate::parked) return;
  Work& work = works_.at(item.work);
  post::Piece piece = item.piece;
  if (item.fate == Fate::invalid && item.at.line == 0) piece.events = piece.entry->block.events;
  if (work.reported.contains(item.at.entry)) return;
  if (piece.events == piece.entry->block.events) work.reported.insert(item.at.entry);
  if (item.fate == Fate::expired) return work.stream->queue->expire(*work.batch, piece);
  work.stream->queue->reject(*work.batch, piece, item.reason);
}

/// Ends the settled runs in their order. From a denied message on, the stream is read again later.
void OutboxFeeder::settle(Stream& stream) {
  if (rewinding_.contains(&stream) && !(stream.restored.empty() && std::ranges::all_of(stream.runs, &Run::settled)))
    return;
  std::optional<bridge::Place> denied;
  uint64_t rewound = 0;
  bool probed = false;
  for (; !stream.runs.empty() && stream.runs.front().settled; stream.runs.pop_front()) {
    const Run& run = stream.runs.front();
    probed |= run.probe;
    for (size_t i = 0; i < run.items.size(); ++i) {
      const Item& item = run.items[i];
      Work& work = works_.at(item.work);
      if (item.fate == Fate::denied && !denied) denied = item.place;
      if (item.fate == Fate::refused || (denied && item.fate == Fate::delivered)) remember(stream, run, i);
      if (!denied && item.fate == Fate::delivered) note_retained(stream, item, true);
      if (!denied) report(item);
      if (denied && std::exchange(rewound, item.work) != item.work) {
        work.next = item.at;
        ready_.erase(item.work);
        holds_.at(stream.topic).waiting.insert(item.work);
      }
      if (--work.in_runs == 0) finish_if_done(item.work);
    }
    const bridge::Place& last = run.items.back().place;
    outbox_.forget(run.number, denied.value_or(bridge::Place{last.position, last.part + 1}));
    runs_.erase(run.number);
  }
  rewinding_.erase(&stream);
  if (!denied && !probed) return;
  Hold& hold = holds_.at(stream.topic);
  if (probed || hold.failures == 0) {  // at a whole second, so that the probes of many topics share their syncs
    const Duration spread = std::min<Duration>(kProbeSpread * (std::ssize(holds_) - 1), kProbeSpreadMax);
    hold.probe_at =
        std::chrono::ceil<std::chrono::seconds>(loop.now() + std::max(kProbeDelay.delay(++hold.failures, loop.random()),
                                                                      Duration(loop.random().below(spread.count()))));
  }
  if (denied || std::ranges::count(rewinding_, stream.topic, &Stream::topic) > 0) return;
  ready_.merge(hold.waiting);
  const std::string granted = stream.topic;
  holds_.erase(granted);
  for (auto& [id, other] : streams_)
    if (other.topic == granted && std::exchange(other.waits_whole, false)) other.topic.clear();
  // One rule of the broker often covers many topics.
  for (auto& [topic, other] : holds_)
    if (other.probe_at != Instant::max()) other.probe_at = {};
}

void OutboxFeeder::finish_if_done(uint64_t number) {
  Work& work = works_.at(number);
  if (work.in_runs > 0 || work.next.entry < work.batch->entries.size()) return;
  if (std::exchange(work.awaits_record, false)) {
    outbox_.touch();
    return unrecorded_.push_back(number);
  }
  work.stream->queue->finish(*work.batch);
  works_.erase(number);
  wake();
}

port::Task OutboxFeeder::saving() {
  return [this, done = std::exchange(unrecorded_, {})] {
    for (const uint64_t number : done) finish_if_done(number);
  };
}

void OutboxFeeder::add_status(UpstreamStatus& to, size_t server) const {
  to.receivers = receivers();
  to.looped_by_route.assign(returned_.begin(), returned_.end());
  for (const auto& [route, events] : returned_) to.looped += events;
  for (const auto& [topic, hold] : holds_) add_held(to.receivers[server], hold.reason);
}

}  // namespace ph::relay
