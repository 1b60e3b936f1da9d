// KafkaUpstream: sends events to Kafka, at least once. Owned by the event plane's loop.
//
// - A cursor moves only over events with a delivery report. Before an event is sent, its position is on disk
//   (sent_marks.h). After a restart, such events are counted as possible duplicates.
// - The first producer ends when a broker refuses a batch, so no later record overtakes the refused ones. The next
//   producer continues after refusals, and each topic sends in rounds (topic_lane.h). After kCalmAfter without a
//   refusal, the first kind returns.
// - The upstream takes events only while a broker is connected.
//
// Memory: for each source, `window_bytes` of events, and as much again while a topic takes none. The producer has a
// copy of the events in flight.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/limits.h"
#include "port/kafka.h"
#include "port/keyed_store.h"
#include "port/loop.h"
#include "service/events/output.h"
#include "service/kafka/kafka_queue.h"
#include "service/kafka/record_writer.h"
#include "store/commit/committer.h"

namespace ph::relay {

struct KafkaUpstreamOptions {
  std::string name;
  port::KafkaOptions producer;  // without the password
  std::function<Result<std::string>()> password = [] { return std::string(); };
  RecordOptions records;
  size_t window_bytes = limits::kWindowDefault;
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

class KafkaUpstream final : public UpstreamOutput, private port::KafkaHandler {
 public:
  static constexpr Duration kCalmAfter = 1min;

  KafkaUpstream(KafkaUpstreamOptions options, port::Loop& loop, port::Kafka& kafka, port::KeyedStore& store,
                commit::Committer& committer, const std::vector<port::EventSource*>& sources);
  ~KafkaUpstream() override;
  void start() override;
  /// Takes no more events. Those that it has are sent until stop(), because they would count as possible duplicates.
  void finish() override { finishing_ = true; }
  bool drained() const override;
  void stop() override;
  UpstreamStatus status() const override;
  std::vector<MetricValue> metrics() const override;

 private:
  /// Batches whose events wait for writes.
  struct Admission {
    std::shared_ptr<size_t> waits = std::make_shared<size_t>(0);
    std::vector<KafkaBatch*> batches;
  };
  /// The state of the connection to the cluster.
  struct Health {
    bool connected = false;
    uint64_t failures = 0;
    std::string last_error;
    std::optional<Instant> stored_at;   // the last report of this kind
    std::optional<Instant> refused_at;  // likewise; nullopt: the topics need no rounds
  };

  void on_report(const port::KafkaReport& report) override;
  void on_state(bool connected) override;
  void on_error(std::string text) override;
  void on_end(std::string reason) override;

  void soon();
  void pump();
  void tend_producer();
  bool calm() const;
  bool needs_new_producer() const;
  void close_producer();
  port::Task waited(const std::shared_ptr<size_t>& waits);
  bool pull();
  void admit();
  void resolve();
  bool send();
  size_t send_round(TopicLane& lane, size_t events_max);
  bool waits(const TopicLane& lane) const;

  KafkaUpstreamOptions options_;
  port::Loop& loop_;
  port::Kafka& kafka_;
  port::KeyedStore& store_;
  commit::Committer& committer_;
  RecordWriter writer_;
  SentMarks marks_;
  std::vector<std::unique_ptr<KafkaQueue>> queues_;
  std::deque<Admission> admissions_;
  std::map<std::string, TopicLane> lanes_;    // by topic
  std::deque<TopicLane*> busy_;               // lanes that are not idle, in the order of their turns
  std::map<KafkaQueue*, uint64_t> repeated_;  // possible duplicates that their source has not counted yet
  std::shared_ptr<size_t> counting_ = std::make_shared<size_t>(0);  // writes of such counts
  std::unique_ptr<port::KafkaProducer> producer_;
  std::optional<Instant> ended_at_;  // of the producer
  Instant open_at_{};                // of the next one
  unsigned ends_in_row_ = 0;         // without a stored event
  Health health_;
  KafkaUpstreamStats stats_;
  std::unique_ptr<port::Timer> timer_;
  bool pump_posted_ = false;
  bool finishing_ = false;
  bool stopped_ = true;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace ph::relay
