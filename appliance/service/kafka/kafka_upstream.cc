#include "service/kafka/kafka_upstream.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <utility>

#include "base/backoff.h"
#include "base/coding.h"
#include "base/log.h"
#include "base/stored_records.h"

namespace ph::relay {
namespace {

constexpr char kSentMarksVersion = stored::version("kafka_marks");
constexpr Duration kLastReports = 3s;    // the wait for reports of a producer that has ended
constexpr size_t kRecordOverhead = 128;  // of a record in a batch of its own, and in the producer's memory
constexpr size_t kRoundMax = 4096;       // records
constexpr Duration kAheadMax = 50min;    // Kafka 4 refuses records that are more than an hour ahead
constexpr size_t kBatchLimitMin = 512;   // if smaller batches are too large, the topic may refuse everything
constexpr int32_t kUnknownPartition = -1;
constexpr Duration kBegunFor = 1h;       // a broker forgets a producer that has not used a partition for a day
constexpr unsigned kStandstillsMin = 4;  // a single state can fall between two batches
constexpr unsigned kUnservedMin = 8;     // during a failover, the library briefly knows no leader
constexpr Duration kStandstillMax = 6s;  // longer than a lane needs to notice it
constexpr Duration kTlsCheckInterval = 2s;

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
  const std::string key = stored::prefix("kafka_marks") + name;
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
  if (!known || !in.ok()) stored::removing("kafka_marks", key);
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
         known->second.exclusive > 0 || known->second.records * kRecordOverhead >= options_.window_bytes;
}

bool KafkaUpstream::stalls(const std::string& topic) const {
  const auto known = topics_.find(topic);
  return known != topics_.end() && known->second.standstills >= kStandstillsMin;
}

void KafkaUpstream::send(const post::Request& request, size_t /*server*/, Done done) {
  const bool in_rounds = serial(request.destination);
  Topic& topic = topics_[request.destination];
  if (loop.now() >= topic.stamp_until) topic.stamp = Stamp::original;
  if (loop.now() >= topic.begun_until) {
    topic.begun.clear();
    topic.begun_until = loop.now() + kBegunFor;
  }
  topic.exclusive += in_rounds;
  Flight& flight = flights_.emplace_back(request.destination, topic, std::move(done), in_rounds, topic.stamp,
                                         topic.sent++, in_rounds);
  flight.records.reserve(request.events);
  post::for_each_event(request, [&](const post::Piece& event) { flight.records.push_back({&flight, event}); });
  produce(flight);
}

/// Returns the partition of a key if its leader would accept a later batch after it has refused the first one.
std::optional<int32_t> KafkaUpstream::new_partition(const Flight& flight, ByteView key) const {
  if (key.empty()) return std::nullopt;  // such records have no order
  const std::optional<int32_t> partition = producer_->partition_of(flight.name, key);
  if (!partition) return kUnknownPartition;
  return options_.producer.ends_at_refusal && !flight.topic.begun.contains(*partition) ? partition : std::nullopt;
}

void KafkaUpstream::produce(Flight& flight) {
  const size_t batch_bytes = options_.producer.batch_bytes;
  const size_t round_bytes = std::min({batch_bytes, options_.producer.batch_limit, batch_limit_});
  std::set<int32_t> beginning;           // partitions that get their first record
  const post::Entry* cleared = nullptr;  // its events have one key, whose partition has begun
  const WallTime now = loop.wall_now();
  flight.sent_at = loop.now();
  if (flight.topic.records == 0) flight.topic.heard(flight.sent_at);
  for (size_t bytes = 0; flight.produced < flight.records.size() && flight.answer.outcome == post::Outcome::accepted;
       ++flight.produced) {
    Record& next = flight.records[flight.produced];
    port::KafkaRecord record = writer_.record_of(next.event, flight.name);
    const size_t size =
        record.key.size() + record.value.size() + record.id.size() + record.context_bytes() + kRecordOverhead;
    if (size > batch_bytes) {
      next.outcome = post::Outcome::invalid;
      continue;
    }
    // A round is one batch for each partition. A second batch could overtake a refused one.
    bytes += size;
    if (flight.in_rounds && flight.unreported > 0 && (bytes > round_bytes || flight.unreported == kRoundMax)) break;
    if (beginning.contains(kUnknownPartition)) break;
    if (const auto partition = next.event.entry == cleared ? std::nullopt : new_partition(flight, record.key)) {
      flight.topic.exclusive += !std::exchange(flight.exclusive, true);
      if (!beginning.insert(*partition).second) break;
    } else {
      cleared = next.event.entry;
    }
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
    if (flight.number == flight.topic.answered) flight.topic.heard(loop.now());
    wake();
  }
  const bool refusal = report.outcome == refused || report.outcome == too_large;
  ++(report.outcome == stored ? stats_.stored : refusal ? stats_.refused : stats_.failed);
  if (report.outcome == stored) {
    record.outcome = post::Outcome::accepted;
    flight.topic.begun.insert(report.partition);
    if (flight.stamp == Stamp::original)
      flight.oldest = std::min(flight.oldest, std::max(report.time, record.event.entry->block.accepted_at));
    return;
  }
  flight.topic.proven = false;
  flight.topic.begun.clear();
  flight.answer.uncertain += report.maybe_stored;
  // Later batches of the partition would overtake this one, so the producer ends. In the next one, the topic sends one
  // record for each partition until it stores something. That producer can stay, and other topics are not interrupted.
  if (report.given_up && !std::exchange(flight.topic.abandoned, true) && !ended_at_) {
    ended_at_ = loop.now();
    wake();
  }
  if (report.outcome == interrupted && flight.answer.outcome != post::Outcome::accepted) return;
  const bool explained = report.outcome == too_large && limit_batches(flight, report);
  if (explained && report.alone && !options_.producer.ends_at_refusal) {
    record.outcome = post::Outcome::refused;
    return;
  }
  flight.answer.outcome = explained ? post::Outcome::busy : classify(flight, refusal ? refused : report.outcome);
  flight.answer.reason = report.reason;
}

/// Halves the size of batches after one that was too large. In the end a record above the limit of its topic is always
/// alone in its batch, so its refusal disturbs no other record. Returns false if the batch was small already.
bool KafkaUpstream::limit_batches(const Flight& flight, const port::KafkaReport& report) {
  const size_t in_use = std::min(options_.producer.batch_bytes, options_.producer.batch_limit);
  const size_t limit = (report.alone ? report.batch_bytes : std::min(report.batch_bytes, in_use)) / 2;
  if (limit < kBatchLimitMin) return false;
  if (limit < batch_limit_) {
    log_warn("kafka_batches_reduced", {{"upstream", name}, {"topic", flight.name}, {"bytes", std::to_string(limit)}});
    batch_limit_ = limit;
    ends_in_row_ = 0;
  }
  batch_limit_until_ = loop.now() + kBatchLimitFor;
  rounds_until_ = report.alone ? loop.now() + kCalmAfter : loop.now();
  return true;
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

/// Sends the next round, or answers the request. Returns true if it is answered. The requests of a topic get their
/// answers in order. Otherwise those for its healthy partitions would hide from the lane that another one is offline.
bool KafkaUpstream::advance(Flight& flight) {
  using enum post::Outcome;
  if (flight.number != flight.topic.answered) return false;
  post::Answer& answer = flight.answer;
  const auto incomplete = [&] {
    return answer.outcome == accepted && (flight.unreported > 0 || flight.produced < flight.records.size());
  };
  const bool overtakes = !flight.in_rounds && !flight.topic.proven;  // an earlier request has failed
  if (producer_ && !ended_at_ && !overtakes && flight.unreported == 0 && incomplete()) produce(flight);
  if (producer_ && flight.unreported > 0) return false;
  if (incomplete()) answer = {busy, "the producer has ended"};
  answer.uncertain += flight.unreported;
  bool stored = false;
  for (uint64_t place = 0; place < flight.records.size(); ++place) {
    const post::Outcome own = flight.records[place].outcome;
    stored |= own == accepted;
    if (own == busy || own == answer.outcome || (own == refused && answer.outcome != accepted)) continue;
    answer.faults.push_back({place, own,
                             own == invalid   ? "its Kafka record is larger than upstream.message_max"
                             : own == refused ? "Message size too large for max.message.bytes of the topic"
                                              : ""});
  }
  // A lane takes any stored event as a sign of health. It parks the rest only after a request that stores none.
  if (stored) flight.topic.abandoned = false;
  if (stored && answer.outcome == accepted) {
    flight.topic.proven = true;
    stored_at_ = loop.now();
    ends_in_row_ = 0;
  }
  if (flight.oldest != WallTime::max())
    retention_.stored(flight.name, std::chrono::duration_cast<Duration>(loop.wall_now() - flight.oldest));
  flight.topic.records -= flight.unreported;
  flight.topic.exclusive -= flight.exclusive;
  ++flight.topic.answered;
  flight.topic.heard(loop.now());
  flight.done(std::move(answer));
  return true;
}

// --- the producer

void KafkaUpstream::on_state(const port::KafkaState& state) {
  using enum port::KafkaState::Standstill;
  for (const auto& [topic_name, standstill] : state.standstills) {
    const auto topic = topics_.find(topic_name);
    if (!state.connected || topic == topics_.end() || topic->second.records == 0) continue;
    ++topic->second.standstills;
    topic->second.unserved = standstill == no_connection ? 0 : topic->second.unserved + 1;
    topic->second.leaderless = standstill == no_leader;
  }
  if (std::exchange(connected_, state.connected) == state.connected) return;
  if (connected_) server_works(0);
  for (auto& [topic_name, topic] : topics_) topic.heard(loop.now());
  servers[0].ready = connected_;
  servers[0].failures += !connected_;
  wake();
}

void KafkaUpstream::on_retention(const std::string& topic, std::optional<Duration> retention) {
  if (retention_.answered(topic, retention))
    log_warn("kafka_retention_exceeded", {{"upstream", name}, {"reason", retention_.last_warning()}});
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
  if (loop.now() >= batch_limit_until_) batch_limit_ = SIZE_MAX;
  if (producer_ && !ended_at_) check_tls_files();
  if (producer_ && !ended_at_ && connected_) {
    abandon_silent_topics();
    for (const std::string& topic : retention_.questions(loop.now())) producer_->ask_retention(topic);
  }
  if (producer_ && needs_new_producer()) close_producer();
  if (!producer_ && loop.now() >= open_at_) open_producer();
  return producer_ ? loop.now() + 1s : open_at_;
}

/// Returns true if the producer should be replaced once its records have their reports. A silent topic prevents that.
bool KafkaUpstream::outdated() const {
  const Instant now = loop.now();
  if (tls_.renewed_at) return true;
  if (!flights_.empty() && now - flights_.front().sent_at >= kLastReports) return false;
  return topics_.size() >= options_.topics_max || (!options_.producer.ends_at_refusal && now >= rounds_until_) ||
         (options_.producer.one_request && now >= throttled_until_) || options_.producer.batch_limit != batch_limit_;
}

/// Ends the producer if a topic gets no reports. Only that recalls its records, which keep the cursor of their spool.
void KafkaUpstream::abandon_silent_topics() {
  const Instant now = loop.now();
  for (Flight& flight : flights_) {
    Topic& topic = flight.topic;
    // If all topics are silent, the connection may be dead. librdkafka gets time to notice that, and repeats nothing.
    // For the same reason it gets time for a failover.
    const bool stalled = topic.standstills >= kStandstillsMin;
    const int timeouts = topic.proven && !stalled && stored_at_ <= topic.silent_since + kLastReports ? 3 : 1;
    const Duration patience =
        topic.unserved >= kUnservedMin ? kStandstillMax : timeouts * options_.producer.request_timeout;
    if (now - topic.silent_since < patience || std::exchange(topic.abandoned, true)) continue;
    ended_at_ = now;
    for (Flight& other : flights_)
      if (&other.topic == &topic && other.unreported > 0 && other.answer.outcome == post::Outcome::accepted) {
        other.answer.outcome = post::Outcome::busy;
        other.answer.reason = stalled && topic.leaderless
                                  ? "a partition has no leader"
                                  : "no delivery report; a partition may lack its leader or replicas";
      }
  }
}

/// The library reads the files for TLS only once, so a renewed certificate needs a new producer.
void KafkaUpstream::check_tls_files() {
  if (loop.now() < tls_.check_at) return;
  tls_.check_at = loop.now() + kTlsCheckInterval;
  const uint64_t digest = options_.tls_digest();
  if (std::exchange(tls_.digest, digest) == digest) return;
  // The key may be written long after its certificate. Until they match, the present producer is the better one.
  if (const auto trial = kafka_.open(options_.producer, *this); !trial) {
    log_warn("kafka_tls_files_rejected", {{"upstream", name}, {"reason", trial.error().to_string()}});
    tls_.renewed_at.reset();
    return;
  }
  log_info("kafka_tls_files_changed", {{"upstream", name}});
  tls_.renewed_at = tls_.renewed_at.value_or(loop.now());
}

bool KafkaUpstream::needs_new_producer() {
  const Instant now = loop.now();
  const bool only_abandoned = std::ranges::all_of(flights_, [](const Flight& f) { return f.topic.abandoned; });
  if (tls_.renewed_at && !ended_at_ && !flights_.empty() &&
      (only_abandoned || !connected_ || now - *tls_.renewed_at >= options_.producer.request_timeout))
    ended_at_ = now;
  if (ended_at_ && !flights_.empty() && (only_abandoned || !connected_)) producer_->recall();
  if (ended_at_) return flights_.empty() || now - *ended_at_ >= kLastReports;
  if (!connected_ && !tls_.renewed_at)
    return options_.password().value_or(options_.producer.password) != options_.producer.password;
  return flights_.empty() && outdated();
}

void KafkaUpstream::close_producer() {
  producer_.reset();
  if (std::exchange(ended_at_, std::nullopt)) open_at_ = loop.now() + Backoff().delay(++ends_in_row_, loop.random());
  flights_.remove_if([this](Flight& flight) { return advance(flight); });
  if (topics_.size() >= options_.topics_max) topics_.clear();
  for (auto& [topic, state] : topics_) {
    state.proven = false;
    state.begun.clear();
  }
}

void KafkaUpstream::open_producer() {
  const Result<> opened = [this]() -> Result<> {
    PH_ASSIGN(options_.producer.password, options_.password());
    options_.producer.ends_at_refusal = loop.now() >= rounds_until_;
    options_.producer.one_request = loop.now() < throttled_until_;
    options_.producer.batch_limit = batch_limit_;
    tls_.digest = options_.tls_digest();
    tls_.renewed_at.reset();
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

void KafkaUpstream::add_conditions(Conditions& to) const {
  if (retention_.warnings() > 0)
    to.push_back({"upstream_retention_exceeded", "upstream " + name, retention_.last_warning(), retention_.warnings()});
}

std::vector<MetricValue> KafkaUpstream::metrics() const {
  KafkaUpstreamStats now = stats_;
  now.topics = topics_.size();
  return values_of(now);
}

}  // namespace ph::relay
