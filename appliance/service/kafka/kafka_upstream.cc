#include "service/kafka/kafka_upstream.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <utility>

#include "base/backoff.h"
#include "base/coding.h"

namespace ph::relay {
namespace {

constexpr char kSentMarksVersion = 1;
constexpr Duration kLastReports = 3s;    // the wait for reports of a producer that has ended
constexpr size_t kRecordOverhead = 128;  // of a record in a batch of its own, and in the producer's memory
constexpr size_t kRoundMax = 4096;       // records
constexpr Duration kAheadMax = 50min;    // Kafka 4 refuses records that are more than an hour ahead

}  // namespace

KafkaUpstream::KafkaUpstream(KafkaUpstreamOptions options, port::Loop& on, port::Kafka& kafka)
    : DeliveryProtocol({"kafka", "kafka_upstream_failed", "topic"}, options.name, on),
      options_(std::move(options)),
      kafka_(kafka),
      writer_(options_.records) {
  servers.push_back({fmt::format("{}", fmt::join(options_.producer.brokers, ","))});
}

std::map<StreamId, uint64_t> KafkaUpstream::load(port::KeyedStore& store, const std::vector<port::OpenStream>& open,
                                                 port::WriteBatch& obsolete) {
  const std::string key = "u/kafka/" + name;
  const auto record = store.get(key);
  if (!record || !*record) return {};
  Reader in(**record);
  const bool known = in.fixed<char>() == kSentMarksVersion;
  std::map<StreamId, uint64_t> ends, out;
  while (known && in.ok() && !in.at_end()) {
    const StreamId stream{in.fixed<uint64_t>()};
    ends[stream] = in.varint();
  }
  for (const port::OpenStream& stream : open)
    if (const uint64_t end = known && in.ok() ? ends[stream.stream] : stream.assigned; end > stream.settled)
      out[stream.stream] = end;
  if (out.empty() || !known || !in.ok()) obsolete.remove(key);
  return out;
}

// --- requests

std::optional<size_t> KafkaUpstream::free_server(size_t /*first*/) {
  return producer_ && !ended_at_ && connected_ && !outdated() ? std::optional<size_t>(0) : std::nullopt;
}

bool KafkaUpstream::serial(const std::string& topic) const {
  const auto known = topics_.find(topic);
  return !options_.producer.ends_at_refusal || known == topics_.end() || !known->second.proven ||
         known->second.in_rounds > 0 || known->second.records * kRecordOverhead >= options_.window_bytes;
}

void KafkaUpstream::send(const post::Request& request, size_t /*server*/, Done done) {
  const bool in_rounds = serial(request.destination);
  Topic& topic = topics_[request.destination];
  if (loop.now() >= topic.stamp_until) topic.stamp = Stamp::original;
  topic.in_rounds += in_rounds;
  Flight& flight = flights_.emplace_back(request.destination, topic, std::move(done), in_rounds, topic.stamp);
  flight.records.reserve(request.events);
  post::for_each_event(request, [&](const post::Piece& event) { flight.records.push_back({&flight, event}); });
  produce(flight);
}

void KafkaUpstream::produce(Flight& flight) {
  const size_t batch_bytes = options_.producer.batch_bytes;
  const WallTime now = loop.wall_now();
  flight.sent_at = loop.now();
  if (flight.topic.records == 0) flight.topic.silent_since = flight.sent_at;
  for (size_t bytes = 0; flight.produced < flight.records.size() && flight.answer.outcome == post::Outcome::accepted;
       ++flight.produced) {
    Record& next = flight.records[flight.produced];
    port::KafkaRecord record = writer_.record_of(next.event, flight.name);
    const size_t size = record.key.size() + record.value.size() + record.id.size() + kRecordOverhead;
    if (size > batch_bytes) {
      next.outcome = post::Outcome::invalid;
      continue;
    }
    // A round is one batch for each partition. A second batch could overtake a refused one.
    if (bytes += size; flight.in_rounds && (bytes > batch_bytes || flight.unreported == kRoundMax)) break;
    if (flight.stamp != Stamp::original || record.time > now + kAheadMax)
      record.original_time = std::exchange(record.time, flight.stamp == Stamp::none ? from_unix_ms(-1) : now);
    record.tag = &next;
    ++flight.unreported;
    ++flight.topic.records;
    if (const auto failure = producer_->produce(record)) on_report(*failure);
  }
  writer_.release_batch();
}

void KafkaUpstream::on_report(const port::KafkaReport& report) {
  using enum port::KafkaReport::Outcome;
  Record& record = *static_cast<Record*>(report.tag);
  Flight& flight = *record.flight;
  --flight.topic.records;
  if (--flight.unreported == 0) {
    flight.topic.silent_since = loop.now();
    wake();
  }
  ++(report.outcome == stored ? stats_.stored : report.outcome == refused ? stats_.refused : stats_.failed);
  if (report.outcome == stored) {
    record.outcome = post::Outcome::accepted;
    return;
  }
  flight.topic.proven = false;
  flight.answer.uncertain += report.maybe_stored;
  if (report.outcome == interrupted && flight.answer.outcome != post::Outcome::accepted) return;
  flight.answer.outcome = classify(flight, report.outcome);
  flight.answer.reason = report.reason;
}

post::Outcome KafkaUpstream::classify(Flight& flight, port::KafkaReport::Outcome outcome) {
  using enum port::KafkaReport::Outcome;
  if (outcome == interrupted) return post::Outcome::busy;
  if (outcome == bad_time && flight.stamp != Stamp::none) {
    // The clock of this node may be the wrong one, so the last choice is no timestamp at all.
    flight.topic.stamp = flight.stamp == Stamp::original ? Stamp::now : Stamp::none;
    flight.topic.stamp_until = loop.now() + 1h;
    return post::Outcome::busy;
  }
  (outcome == throttled ? throttled_until_ : rounds_until_) = loop.now() + kCalmAfter;
  if (outcome != refused) return post::Outcome::denied;
  // Without rounds, a batch can contain records of other requests.
  return flight.in_rounds ? post::Outcome::refused : post::Outcome::busy;
}

/// Sends the next round, or answers the request. Returns true if it is answered.
bool KafkaUpstream::advance(Flight& flight) {
  using enum post::Outcome;
  post::Answer& answer = flight.answer;
  const auto incomplete = [&] {
    return answer.outcome == accepted && (flight.unreported > 0 || flight.produced < flight.records.size());
  };
  if (producer_ && !ended_at_ && flight.unreported == 0 && incomplete()) produce(flight);
  if (producer_ && flight.unreported > 0) return false;
  if (incomplete()) answer = {busy, "the producer has ended"};
  answer.uncertain += flight.unreported;
  for (uint64_t place = 0; place < flight.records.size(); ++place)
    if (const post::Outcome own = flight.records[place].outcome; own != busy && own != answer.outcome)
      answer.faults.push_back(
          {place, own, own == invalid ? "its Kafka record is larger than upstream.message_max" : ""});
  if (answer.outcome == accepted && answer.faults.size() < flight.records.size()) {
    flight.topic.proven = true;
    flight.topic.abandoned = false;
    stored_at_ = loop.now();
    ends_in_row_ = 0;
  }
  flight.topic.records -= flight.unreported;
  flight.topic.in_rounds -= flight.in_rounds;
  flight.done(std::move(answer));
  return true;
}

// --- the producer

void KafkaUpstream::on_state(bool connected) {
  if (std::exchange(connected_, connected) == connected) return;
  if (connected) server_works(0);
  for (auto& [topic, state] : topics_) state.silent_since = loop.now();
  servers[0].ready = connected;
  servers[0].failures += !connected;
  wake();
}

void KafkaUpstream::on_error(std::string text) {
  server_failed(0, text);
}

void KafkaUpstream::on_end(std::string reason) {
  ended_at_ = loop.now();
  on_error(std::move(reason));
}

Instant KafkaUpstream::tend(bool /*busy*/) {
  flights_.remove_if([this](Flight& flight) { return advance(flight); });
  if (producer_ && needs_new_producer()) close_producer();
  if (!producer_ && loop.now() >= open_at_) open_producer();
  return producer_ ? loop.now() + 1s : open_at_;
}

/// Returns true if the producer should be replaced once its records have their reports. A silent topic prevents that.
bool KafkaUpstream::outdated() const {
  const Instant now = loop.now();
  if (!flights_.empty() && now - flights_.front().sent_at >= kLastReports) return false;
  return topics_.size() >= options_.topics_max || (!options_.producer.ends_at_refusal && now >= rounds_until_) ||
         (options_.producer.one_request && now >= throttled_until_);
}

bool KafkaUpstream::needs_new_producer() {
  const Instant now = loop.now();
  if (ended_at_) return flights_.empty() || now - *ended_at_ >= kLastReports;
  if (!connected_) return options_.password().value_or(options_.producer.password) != options_.producer.password;
  // Only the end of a producer recalls the records of a silent topic, which keep the cursor of their spool.
  for (Flight& flight : flights_) {
    Topic& topic = flight.topic;
    // If all topics are silent, the connection may be dead. librdkafka gets time to notice that, and repeats nothing.
    const int timeouts = topic.proven && stored_at_ <= topic.silent_since + kLastReports ? 3 : 1;
    if (now - topic.silent_since >= timeouts * options_.producer.request_timeout &&
        !std::exchange(topic.abandoned, true))
      ended_at_ = now;
  }
  return flights_.empty() && outdated();
}

void KafkaUpstream::close_producer() {
  producer_.reset();
  if (std::exchange(ended_at_, std::nullopt)) open_at_ = loop.now() + Backoff().delay(++ends_in_row_, loop.random());
  flights_.remove_if([this](Flight& flight) { return advance(flight); });
  if (topics_.size() >= options_.topics_max) topics_.clear();
  for (auto& [topic, state] : topics_) state.proven = false;
}

void KafkaUpstream::open_producer() {
  const Result<> opened = [this]() -> Result<> {
    PH_ASSIGN(options_.producer.password, options_.password());
    options_.producer.ends_at_refusal = loop.now() >= rounds_until_;
    options_.producer.one_request = loop.now() < throttled_until_;
    PH_ASSIGN(producer_, kafka_.open(options_.producer, *this));
    servers[0].attempts = ++stats_.producers;
    return {};
  }();
  if (opened) return wake();
  connected_ = false;
  on_error(opened.error().to_string());
  open_at_ = servers[0].not_before;
}

void KafkaUpstream::add_status(UpstreamStatus& to) const {
  to.receivers[0].state = connected_ ? link::ReceiverState::ready : link::ReceiverState::connecting;
}

std::vector<MetricValue> KafkaUpstream::metrics() const {
  KafkaUpstreamStats now = stats_;
  now.topics = topics_.size();
  return values_of(now);
}

}  // namespace ph::relay
