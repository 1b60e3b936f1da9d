// KafkaUpstream: sends events to Kafka. A request has its answer when each record has a report. Event plane's loop.
//
// No record may overtake a failed one:
// - A producer ends when a broker fails a batch. The broker refuses the later batches by their sequence numbers. It
//   cannot know the first number of a producer, so each partition begins with a round of one record.
// - After a batch that was too large, the next producers send smaller ones, for kBatchLimitFor.
// - After throttling, the next producers also have only one request in flight.
// - After a refusal, the next producer continues after failures, because a search causes many. All topics use rounds.
// After kCalmAfter without such a fault, the first kind returns.
//
// Store: u/kafka/<name>, written by release 0.2.0: u8 version 1, then for each stream: u64 id, varint end of the sent
// positions.
#pragma once

#include <functional>
#include <list>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "port/kafka.h"
#include "service/events/delivery_protocol.h"
#include "service/kafka/record_writer.h"
#include "service/kafka/retention_watch.h"

namespace ph::relay {

struct KafkaUpstreamOptions {
  std::string name;
  port::KafkaOptions producer;  // without the password
  std::function<Result<std::string>()> password = [] { return std::string(); };
  /// Returns a value that changes with the content of the files for TLS.
  std::function<uint64_t()> tls_digest = [] { return uint64_t{0}; };
  RecordOptions records;
  size_t window_bytes = limits::kWindowDefault;  // of the records of one topic in the producer
  /// At this number of topics, the upstream waits for its events and continues with a new producer.
  size_t topics_max = 2000;
};

struct KafkaUpstreamStats {
  uint64_t stored = 0;
  uint64_t refused = 0;
  uint64_t failed = 0;
  uint64_t producers = 0;
  uint64_t topics = 0;

  using Self = KafkaUpstreamStats;
  static constexpr MetricFamily kReports{"kafka_reports_total", "Delivery reports of Kafka records.", "result"};
  static constexpr Metric<Self> kMetrics[] = {
      PH_METRIC(stored, kReports, "stored"),
      PH_METRIC(refused, kReports, "refused"),
      PH_METRIC(failed, kReports, "failed"),
      PH_METRIC(producers, {"kafka_producers_total", "Kafka producers started."}),
      PH_METRIC(topics, {"kafka_topics", "Kafka topics in use."}),
  };
};
static_assert(all_declared<KafkaUpstreamStats>());

class KafkaUpstream final : public DeliveryProtocol, private port::KafkaHandler {
 public:
  static constexpr Duration kCalmAfter = 1min;
  static constexpr Duration kBatchLimitFor = 1h;

  KafkaUpstream(KafkaUpstreamOptions options, port::Loop& on, port::Kafka& kafka);
  std::map<StreamId, uint64_t> load(port::KeyedStore& store, const std::vector<port::OpenStream>& open,
                                    port::WriteBatch& obsolete) override;
  Instant tend(bool busy) override;
  bool reachable() const override { return connected_; }
  std::optional<size_t> free_server(size_t first) override;
  bool serial(const std::string& topic) const override;
  bool stalls(const std::string& topic) const override;
  std::string destination_of(const event::Block& block) override { return writer_.topic_of(block); }
  void send(const post::Request& request, size_t server, Done done) override;
  void stop() override { producer_.reset(); }
  void add_status(UpstreamStatus& to) const override;
  void add_conditions(Conditions& to) const override;
  std::vector<MetricValue> metrics() const override;

 private:
  /// The timestamp of a record whose time a topic does not accept. Each refusal selects the next one.
  enum class Stamp : uint8_t { original, now, none };
  struct Topic {
    bool proven = false;     // this producer has stored a record
    bool abandoned = false;  // a producer has been ended because it stored nothing
    size_t exclusive = 0;    // requests
    size_t records = 0;      // in the producer
    Stamp stamp = Stamp::original;
    Instant stamp_until{};
    uint64_t sent = 0;  // requests
    uint64_t answered = 0;
    std::set<int32_t> begun{};  // partitions whose leader knows the sequence numbers of this producer
    Instant begun_until{};
    Instant silent_since{};    // the oldest request's last complete round, or the first record or connection after it
    unsigned standstills = 0;  // states of the producer since then in which no record of the topic was on its way
    unsigned unserved = 0;     // the last ones of them, in which no failover was in sight
    bool leaderless = false;   // in the last one

    void heard(Instant now) {
      silent_since = now;
      standstills = unserved = 0;
    }
  };
  /// The watch over the certificate and key, which a producer reads only once.
  struct TlsFiles {
    uint64_t digest = 0;
    Instant check_at{};
    std::optional<Instant> renewed_at;  // the files are newer than the producer
  };
  struct Flight;
  struct Record {
    Flight* flight;
    post::Piece event;
    post::Outcome outcome = post::Outcome::busy;
  };
  struct Flight {
    const std::string& name;
    Topic& topic;
    Done done;
    bool in_rounds = false;
    Stamp stamp = Stamp::original;
    uint64_t number = 0;     // within the topic
    bool exclusive = false;  // later requests wait for this one
    Instant sent_at{};
    WallTime oldest = WallTime::max();  // of the stored timestamps
    std::vector<Record> records{};
    size_t produced = 0;
    size_t unreported = 0;
    post::Answer answer{};
  };

  void on_report(const port::KafkaReport& report) override;
  void on_state(const port::KafkaState& state) override;
  void on_retention(const std::string& topic, std::optional<Duration> retention) override;
  void on_error(std::string text) override;
  void on_end(std::string reason) override;

  post::Outcome classify(Flight& flight, port::KafkaReport::Outcome outcome);
  bool limit_batches(const Flight& flight, const port::KafkaReport& report);
  void produce(Flight& flight);
  std::optional<int32_t> new_partition(const Flight& flight, ByteView key) const;
  bool advance(Flight& flight);
  bool outdated() const;
  void abandon_silent_topics();
  void check_tls_files();
  bool needs_new_producer();
  void close_producer();
  void open_producer();

  KafkaUpstreamOptions options_;
  port::Kafka& kafka_;
  RecordWriter writer_;
  std::map<std::string, Topic> topics_;
  std::list<Flight> flights_;
  std::unique_ptr<port::KafkaProducer> producer_;
  std::optional<Instant> ended_at_;  // of the producer
  Instant open_at_{};                // of the next one
  unsigned ends_in_row_ = 0;         // without a stored event
  bool connected_ = false;
  Instant stored_at_{};  // the last complete request
  Instant rounds_until_{};
  Instant throttled_until_{};
  size_t batch_limit_ = SIZE_MAX;  // for all topics, because the library has one size of batches
  Instant batch_limit_until_{};
  TlsFiles tls_;
  RetentionWatch retention_;
  KafkaUpstreamStats stats_;
};

}  // namespace ph::relay
