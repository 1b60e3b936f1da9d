#include "service/kafka/kafka_upstream.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <utility>

#include "base/log.h"
#include "service/events/retry_delay.h"

namespace ph::relay {
namespace {

constexpr std::string_view kMarksPrefix = "u/kafka/";
constexpr Duration kLastReports = 3s;    // the wait for reports of a producer that has ended
constexpr size_t kRecordOverhead = 128;  // of a record in a batch of its own
// A turn does a bounded amount, so that the loop serves its sockets between.
constexpr size_t kPullsPerTurn = 16;
constexpr size_t kRecordsPerTurn = 8192;

}  // namespace

KafkaUpstream::KafkaUpstream(KafkaUpstreamOptions options, port::Loop& loop, port::Kafka& kafka,
                             port::KeyedStore& store, commit::Committer& committer,
                             const std::vector<port::EventSource*>& sources)
    : options_(std::move(options)),
      loop_(loop),
      kafka_(kafka),
      store_(store),
      committer_(committer),
      writer_(options_.records),
      timer_(loop.make_timer()) {
  for (port::EventSource* source : sources) queues_.push_back(std::make_unique<KafkaQueue>(*source, marks_));
}

KafkaUpstream::~KafkaUpstream() {
  *alive_ = false;
}

void KafkaUpstream::start() {
  stopped_ = false;
  const auto record = store_.get(std::string(kMarksPrefix) + options_.name);
  for (const auto& queue : queues_) {
    port::EventSource& source = queue->source();
    const std::vector<port::OpenStream> open = source.open_streams();
    if (!record || *record) marks_.restore(record ? ByteView(**record) : ByteView(), open);
    if (source.wants_far())
      for (const port::OpenStream& stream : open) source.far_advanced(stream.stream, stream.settled);
    queue->start([this] { soon(); });
  }
  soon();
}

void KafkaUpstream::stop() {
  finishing_ = stopped_ = true;
  timer_->cancel();
  producer_.reset();
  for (const auto& queue : queues_) queue->settle();
}

bool KafkaUpstream::drained() const {
  if (!health_.connected || std::ranges::all_of(queues_, &KafkaQueue::empty)) return true;
  return admissions_.empty() && !busy_.empty() &&
         std::ranges::all_of(busy_, [this](const TopicLane* lane) { return waits(*lane); });
}

// --- from the producer

void KafkaUpstream::on_report(const port::KafkaReport& report) {
  using Outcome = port::KafkaReport::Outcome;
  KafkaEvent& event = *static_cast<KafkaEvent*>(report.tag);
  const Instant now = loop_.now();
  event.lane->reported(event, report, now);
  if (report.outcome == Outcome::stored) {
    ++stats_.stored;
    health_.stored_at = now;
    ends_in_row_ = 0;
    event.batch->queue->stored(event);
  } else {
    ++(report.outcome == Outcome::refused ? stats_.refused : stats_.failed);
    if (health_.refused_at) health_.refused_at = now;
    if (report.maybe_stored && !std::exchange(event.counted, true)) ++repeated_[event.batch->queue];
  }
  soon();
}

void KafkaUpstream::on_state(bool connected) {
  if (std::exchange(health_.connected, connected) == connected) return;
  if (connected) log_info("kafka_upstream_ready", {{"upstream", options_.name}});
  health_.failures += !connected;
  soon();
}

void KafkaUpstream::on_error(std::string text) {
  // The library repeats its errors, each time with another duration in parentheses.
  text.resize(std::min(text.find(" (after "), text.size()));
  ++health_.failures;
  if (text != health_.last_error) log_warn("kafka_upstream_failed", {{"upstream", options_.name}, {"reason", text}});
  health_.last_error = std::move(text);
}

void KafkaUpstream::on_end(std::string reason) {
  on_error(std::move(reason));
  ended_at_ = health_.refused_at = loop_.now();
  soon();
}

// --- each turn

void KafkaUpstream::soon() {
  if (stopped_ || std::exchange(pump_posted_, true)) return;
  loop_.post([this, alive = alive_] {
    if (!*alive) return;
    pump_posted_ = false;
    if (!stopped_) pump();
  });
}

void KafkaUpstream::pump() {
  tend_producer();
  resolve();
  const bool pulled = pull();
  admit();
  const bool sent = send();
  writer_.release_batch();
  for (const auto& queue : queues_) queue->settle();
  if (pulled || sent) soon();
  const Instant now = loop_.now();
  Instant due = producer_ ? now + 1s : open_at_;
  for (const TopicLane* lane : busy_)
    if (lane->not_before() > now) due = std::min(due, lane->not_before());
  timer_->start(std::max<Duration>(due - now, 1ms), [this] { pump(); });
}

bool KafkaUpstream::calm() const {
  return health_.refused_at && loop_.now() - *health_.refused_at >= kCalmAfter;
}

bool KafkaUpstream::needs_new_producer() const {
  const bool in_flight = std::ranges::any_of(busy_, [](const TopicLane* lane) { return lane->in_flight() > 0; });
  if (ended_at_) return !in_flight || loop_.now() - *ended_at_ >= kLastReports;
  if (!health_.connected) return options_.password().value_or(options_.producer.password) != options_.producer.password;
  if (in_flight) return false;
  return calm() || (lanes_.size() >= options_.topics_max && lanes_.size() > busy_.size());
}

void KafkaUpstream::close_producer() {
  const Instant now = loop_.now();
  producer_.reset();
  if (ended_at_)
    open_at_ = now + retry_delay(++ends_in_row_, limits::kProbeMax, loop_.random());
  else if (calm())
    health_.refused_at.reset();
  ended_at_.reset();
  for (const auto& queue : queues_)
    for (KafkaEvent* event : queue->in_flight())
      on_report({event, port::KafkaReport::Outcome::interrupted, true, "the producer has ended"});
  resolve();
  if (lanes_.size() >= options_.topics_max)
    std::erase_if(lanes_, [](const auto& entry) { return entry.second.idle(); });
}

void KafkaUpstream::tend_producer() {
  if (producer_ && needs_new_producer()) close_producer();
  if (producer_ || loop_.now() < open_at_) return;
  const Result<> opened = [this]() -> Result<> {
    PH_ASSIGN(options_.producer.password, options_.password());
    options_.producer.ends_at_refusal = !health_.refused_at;
    PH_ASSIGN(producer_, kafka_.open(options_.producer, *this));
    ++stats_.producers;
    return {};
  }();
  if (opened) return;
  health_.connected = false;
  on_error(opened.error().to_string());
  open_at_ = loop_.now() + retry_delay(++ends_in_row_, limits::kProbeMax, loop_.random());
}

/// Returns the callback of a write for which events wait.
port::Task KafkaUpstream::waited(const std::shared_ptr<size_t>& waits) {
  ++*waits;
  return [this, alive = alive_, waits] {
    --*waits;
    if (*alive) soon();
  };
}

bool KafkaUpstream::waits(const TopicLane& lane) const {
  return lane.refuses() || lane.stalled(loop_.now(), options_.producer.request_timeout);
}

/// Returns true if the sources may have more.
bool KafkaUpstream::pull() {
  if (finishing_ || !health_.connected || lanes_.size() >= options_.topics_max) return false;
  const auto topic_waits = [this](const std::string& topic) {
    const auto lane = lanes_.find(topic);
    return lane != lanes_.end() && waits(lane->second);
  };
  const bool any_waits = std::ranges::any_of(busy_, [this](const TopicLane* lane) { return waits(*lane); });
  Admission admission;
  bool more = false;
  for (const auto& queue : queues_) {
    queue->resume_streams(topic_waits);
    size_t pulls = 0;
    for (; pulls < kPullsPerTurn && queue->has_room(options_.window_bytes, any_waits); ++pulls) {
      std::unique_ptr<KafkaBatch> batch = queue->pull();
      if (!batch) break;
      const std::string topic = any_waits && !batch->parts.empty() ? writer_.topic_of(batch->parts.front().block) : "";
      if (topic_waits(topic) && queue->give_back(*batch, topic)) continue;
      KafkaBatch& kept = queue->keep(std::move(batch), [&] { return waited(admission.waits); });
      if (!kept.events.empty()) admission.batches.push_back(&kept);
    }
    more = more || pulls == kPullsPerTurn;
  }
  if (admission.batches.empty()) return more;
  port::WriteBatch entries;
  entries.put(std::string(kMarksPrefix) + options_.name, marks_.encode());
  committer_.request_alone(std::move(entries), waited(admission.waits));
  admissions_.push_back(std::move(admission));
  return more;
}

/// Adds the events whose writes are durable to their lanes.
void KafkaUpstream::admit() {
  for (; !admissions_.empty() && *admissions_.front().waits == 0; admissions_.pop_front())
    for (KafkaBatch* batch : admissions_.front().batches) {
      TopicLane* lane = nullptr;
      for (KafkaEvent& event : batch->events) {
        if (!lane || event.offset == 0) {
          const std::string topic = writer_.topic_of(batch->parts[event.block].block);
          lane = &lanes_.try_emplace(topic, topic).first->second;
        }
        if (lane->idle()) busy_.push_back(lane);
        lane->add(event);
      }
    }
}

/// Makes dead letters, counts possible duplicates, and removes the idle lanes from the busy ones.
void KafkaUpstream::resolve() {
  for (const auto& queue : queues_)
    if (const auto count = repeated_.extract(queue.get()))
      queue->source().rerouted_unasked(count.mapped(), waited(counting_));
  for (TopicLane* lane : busy_) {
    const std::vector<KafkaEvent*> dead = lane->resolve(loop_.now(), health_.stored_at);
    const std::string reason = dead.empty() ? "" : fmt::format("Kafka topic {}: {}", lane->topic(), lane->reason());
    for (size_t first = 0, last = 0; first < dead.size(); first = last) {
      for (++last; last < dead.size() && dead[last] == dead[last - 1] + 1 && dead[last]->batch == dead[first]->batch;)
        ++last;
      dead[first]->batch->queue->reject(std::span(dead).subspan(first, last - first), reason);
    }
  }
  std::erase_if(busy_, [](const TopicLane* lane) { return lane->idle(); });
}

/// Returns true if a lane has changed, so that another turn is needed.
bool KafkaUpstream::send() {
  if (!producer_ || ended_at_ || !health_.connected || *counting_ > 0) return false;
  // The lanes of a calm producer must become empty once, so that the faster kind can replace it.
  if (calm() && std::ranges::none_of(busy_, [this](const TopicLane* lane) { return waits(*lane); })) return false;
  size_t sent = 0;
  for (size_t turns = busy_.size(); turns > 0 && sent < kRecordsPerTurn; --turns) {
    TopicLane& lane = *busy_.front();
    busy_.pop_front();
    busy_.push_back(&lane);
    sent += send_round(lane, std::min(lane.room(loop_.now(), health_.refused_at.has_value()), kRecordsPerTurn));
  }
  return sent > 0;
}

/// Returns the number of events that have left the waiting ones.
size_t KafkaUpstream::send_round(TopicLane& lane, size_t events_max) {
  const size_t batch_bytes = options_.producer.batch_bytes;
  size_t bytes = 0;
  for (size_t count = 0; count < events_max; ++count) {
    KafkaEvent* const event = &lane.next();
    const port::KafkaRecord record = writer_.record_of(*event);
    const size_t size = record.key.size() + record.value.size() + record.id.size() + kRecordOverhead;
    if (size > batch_bytes) {
      lane.discard();
      event->batch->queue->reject({&event, 1},
                                  fmt::format("its Kafka record has {} bytes, more than upstream.message_max", size));
      continue;
    }
    // A round is one batch for each partition. A second batch could overtake a refused one.
    if (bytes += size; health_.refused_at && bytes > batch_bytes) return count;
    lane.take(loop_.now());
    if (const auto failure = producer_->produce(record)) {
      on_report(*failure);
      return count + 1;
    }
  }
  return events_max;
}

// --- status

UpstreamStatus KafkaUpstream::status() const {
  UpstreamStatus s;
  s.name = options_.name;
  for (const auto& queue : queues_) {
    s.unacked_events += queue->events();
    s.unacked_bytes += queue->bytes();
  }
  s.peers.emplace_back();
  link::ReceiverStatus& cluster = s.receivers.emplace_back();
  cluster.address = fmt::format("{}", fmt::join(options_.producer.brokers, ","));
  cluster.state = health_.connected ? link::ReceiverState::ready : link::ReceiverState::connecting;
  cluster.last_error = health_.last_error;
  cluster.connects = stats_.producers;
  cluster.failures = health_.failures;
  for (const TopicLane* lane : busy_) {
    cluster.in_flight_batches += lane->in_flight() > 0;
    if (!waits(*lane) || cluster.held_streams++ > 0) continue;
    cluster.pause_reason = fmt::format(
        "topic {}: {}", lane->topic(),
        lane->refuses() ? lane->reason() : "no delivery report; a partition may lack its leader or replicas");
  }
  return s;
}

std::vector<MetricValue> KafkaUpstream::metrics() const {
  KafkaUpstreamStats now = stats_;
  now.topics = lanes_.size();
  return values_of(now);
}

}  // namespace ph::relay
