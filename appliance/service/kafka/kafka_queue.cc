#include "service/kafka/kafka_queue.h"

#include <algorithm>
#include <set>
#include <utility>

#include "service/events/packed.h"

namespace ph::relay {
namespace {

constexpr std::string_view kKafkaReceiver = "kafka";  // in a source's list of possible receivers; it cannot be asked

void add_events(KafkaBatch& to, const event::Block& block) {
  const ByteView payload = block.payload.view();
  const auto index = static_cast<uint32_t>(to.parts.size());
  for (size_t left = block.events, at = 0; left > 0; --left) {
    const size_t end = block.kind == event::BlockKind::lines ? payload.find('\n', at) + 1 : payload.size();
    to.events.push_back(
        {.batch = &to, .block = index, .offset = static_cast<uint32_t>(at), .size = static_cast<uint32_t>(end - at)});
    at = end;
  }
}

}  // namespace

KafkaQueue::~KafkaQueue() {
  *alive_ = false;
  source_.on_ready([] {});
  source_.on_closed([](StreamId) {});
}

void KafkaQueue::start(std::function<void()> ready) {
  source_.on_ready([this, ready = std::move(ready)] {
    has_more_ = true;
    ready();
  });
  source_.on_closed([this](StreamId id) {
    given_back_.erase(id);
    marks_.passed(id, UINT64_MAX);
    if (const auto stream = streams_.find(id); stream != streams_.end() && stream->second.batches.empty())
      streams_.erase(stream);
  });
}

std::unique_ptr<KafkaBatch> KafkaQueue::pull() {
  const std::optional<port::Batch> from = source_.next(kPullBytes);
  has_more_ = from.has_value();
  if (!from) return nullptr;
  auto out = std::make_unique<KafkaBatch>(this, from->stream, from->first, from->last);
  out->bytes = from->packed.size();
  out->events.reserve(from->events);
  for_each_block(from->packed, from->first, from->last, [&](uint64_t first, uint64_t last, const Slice& encoded) {
    auto block = event::decode(encoded);
    if (!block) return source_.rejected(from->stream, first, last, encoded, block.error().to_string());
    if (block->gap) return;
    add_events(*out, *block);
    out->parts.push_back({first, last, encoded, std::move(*block)});
  });
  out->unfinished = out->events.size();
  return out;
}

bool KafkaQueue::give_back(const KafkaBatch& batch, const std::string& topic) {
  if (!source_.take_back(batch.stream, batch.first)) return false;
  given_back_[batch.stream] = topic;
  return true;
}

void KafkaQueue::resume_streams(const std::function<bool(const std::string&)>& waits) {
  for (auto& [stream, topic] : std::exchange(given_back_, {}))
    if (waits(topic))
      given_back_[stream] = std::move(topic);
    else
      source_.resume(stream);
}

KafkaBatch& KafkaQueue::keep(std::unique_ptr<KafkaBatch> fresh, const std::function<port::Task()>& wait) {
  Stream& stream = streams_[fresh->stream];
  KafkaBatch& batch = *stream.batches.emplace_back(std::move(fresh));
  ++batches_;
  bytes_ += batch.bytes;
  events_ += batch.events.size();
  largest_ = std::max<uint64_t>(largest_, batch.bytes + batch.events.size() * kEventCost);
  if (batch.events.empty()) finished_.push_back(&batch);
  if (!std::exchange(stream.used, true)) {
    // A stream that has ended since would not report that it is durable, so the events wait for persist_now().
    source_.will_use(batch.stream, std::string(kKafkaReceiver), [] {});
    source_.persist_now(wait());
  }
  uint64_t repeated = 0;
  const uint64_t sent_before = marks_.sent_before(batch.stream);
  for (KafkaEvent& event : std::span(batch.events).first(batch.first < sent_before ? batch.events.size() : 0)) {
    const KafkaBatch::Part& part = batch.parts[event.block];
    const bool by_byte = part.last - part.first == part.block.payload.size();
    event.counted = part.first + (by_byte ? event.offset : 0) < sent_before;
    repeated += event.counted;
  }
  if (repeated > 0) source_.rerouted_unasked(repeated, wait());
  marks_.raise(batch.stream, batch.last);
  return batch;
}

void KafkaQueue::finish(KafkaBatch& batch, size_t events) {
  batch.unfinished -= events;
  if (batch.unfinished == 0) finished_.push_back(&batch);
}

void KafkaQueue::stored(const KafkaEvent& event) {
  ++event.batch->stored;
  finish(*event.batch, 1);
}

void KafkaQueue::reject(std::span<KafkaEvent* const> events, const std::string& reason) {
  KafkaBatch& batch = *events.front()->batch;
  for (size_t first = 0, last = 0; first < events.size(); first = last) {
    while (last < events.size() && events[last]->block == events[first]->block) ++last;
    const KafkaBatch::Part& part = batch.parts[events[first]->block];
    const size_t offset = events[first]->offset, size = events[last - 1]->offset + events[last - 1]->size - offset;
    const event::Located letter = last - first == part.block.events
                                      ? event::Located{part.first, part.last, part.encoded}
                                      : event::locate_lines(part.block, part.first, part.last, offset, size);
    source_.rejected(batch.stream, letter.first, letter.last, letter.encoded, reason);
  }
  finish(batch, events.size());
}

void KafkaQueue::settle() {
  std::set<StreamId> moved;
  for (KafkaBatch* batch : std::exchange(finished_, {})) {
    bytes_ -= batch->bytes;
    events_ -= batch->events.size();
    batch->parts = decltype(batch->parts)();
    batch->events = decltype(batch->events)();
    moved.insert(batch->stream);
  }
  for (const StreamId id : moved)
    for (auto& batches = streams_[id].batches; !batches.empty() && batches.front()->unfinished == 0;) {
      const std::unique_ptr<KafkaBatch> batch = std::move(batches.front());
      batches.pop_front();
      --batches_;
      const bool more = !batches.empty();  // the source may close a stream without further batches
      advanced_[id] = batch->last;
      source_.advanced(id, batch->last, batch->stored, 0);
      if (source_.wants_far()) source_.far_advanced(id, batch->last);
      if (!more) break;
    }
  persist();
}

/// Writes the cursors at once, so that a crash repeats only the events in flight.
void KafkaQueue::persist() {
  if (persisting_ || advanced_.empty()) return;
  persisting_ = true;
  source_.persist_now([this, alive = alive_, positions = std::exchange(advanced_, {})] {
    if (!*alive) return;
    for (const auto& [stream, position] : positions) marks_.passed(stream, position);
    persisting_ = false;
    persist();
  });
}

std::vector<KafkaEvent*> KafkaQueue::in_flight() const {
  std::vector<KafkaEvent*> out;
  for (const auto& [id, stream] : streams_)
    for (const auto& batch : stream.batches)
      for (KafkaEvent& event : batch->events)
        if (event.in_flight) out.push_back(&event);
  return out;
}

}  // namespace ph::relay
