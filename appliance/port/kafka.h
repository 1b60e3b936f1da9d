// Kafka: an idempotent producer that waits for all replicas. io/ implements it with librdkafka, whose threads the
// simulator cannot run. All calls and callbacks are on the event plane's loop.
//
// A producer retries temporary errors without duplicates and in order, for at least 20 s. Kafka accepts or refuses
// whole batches, so a refusal names each record of the batch.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"
#include "base/time.h"

namespace ph::port {

struct KafkaOptions {
  std::vector<std::string> brokers;  // host:port
  std::string client_id;
  bool tls = false;
  std::string ca_file;
  std::string certificate_file;  // empty: none
  std::string key_file;
  std::string mechanism;  // of SASL
  std::string username;   // empty: no login
  std::string password;
  std::string compression = "none";
  size_t batch_bytes = 1'000'000;
  size_t batch_limit = SIZE_MAX;  // if it is lower, a larger record is sent in a batch of its own
  Duration request_timeout = 30s;
  /// If true, the producer ends when a broker refuses a batch, so no later record overtakes the refused ones.
  bool ends_at_refusal = true;
  bool one_request = false;  // in flight for each broker
};

struct KafkaHeader {
  ByteView name;
  ByteView value;
};

struct KafkaRecord {
  const std::string& topic;
  ByteView key;  // empty: none
  ByteView value;
  ByteView id;  // the header posthouse-id
  WallTime time;
  std::optional<WallTime> original_time{};  // the header posthouse-time
  void* tag = nullptr;                      // returned in the report
  std::span<const KafkaHeader> context{};   // further headers

  /// Returns at least the bytes that `context` takes in a batch.
  size_t context_bytes() const {
    constexpr size_t kLengths = 4;
    size_t bytes = 0;
    for (const KafkaHeader& header : context) bytes += kLengths + header.name.size() + header.value.size();
    return bytes;
  }
};

struct KafkaReport {
  enum class Outcome : uint8_t {
    stored,
    interrupted,  // neither the record nor its topic is the reason
    refused,      // a record of the batch is invalid
    too_large,    // the batch is
    no_topic,     // the topic does not exist, or takes no records from this producer
    bad_time,     // the timestamp of a record is too far from the clock of the broker
    throttled,    // by an error instead of a delay, as Azure Event Hubs does
  };
  void* tag = nullptr;
  Outcome outcome = Outcome::stored;
  bool maybe_stored = false;
  std::string_view reason{};  // static
  int32_t partition = 0;      // stored
  WallTime time{};            // stored: the timestamp, which is the broker's own with LogAppendTime
  size_t batch_bytes = 0;     // too_large: about the size of the batch before compression
  bool alone = false;         // too_large: the batch has no other record
  bool given_up = false;      // interrupted: the retries are used up, and the producer goes on with the next batch
};

struct KafkaState {
  /// Why none of a topic's records is on its way to a broker.
  enum class Standstill : uint8_t {
    idle,           // it has none, or they wait for a retry, as they do while too few replicas are in sync
    no_leader,      // of a partition
    no_connection,  // to the leader of a partition; a failover may follow
  };
  bool connected = false;                           // a broker has accepted the connection and the login
  std::map<std::string, Standstill> standstills{};  // by topic
};

class KafkaHandler {
 public:
  virtual ~KafkaHandler() = default;
  /// Each record has one report, unless its producer is destroyed before.
  virtual void on_report(const KafkaReport& report) = 0;
  /// Runs twice a second.
  virtual void on_state(const KafkaState& state) = 0;
  /// Duration::max(): the topic deletes no records by age. nullopt: the broker does not tell.
  virtual void on_retention(const std::string& topic, std::optional<Duration> retention) = 0;
  /// A connection has failed; the producer tries again.
  virtual void on_error(std::string text) = 0;
  /// The producer accepts no more records. Reports may follow.
  virtual void on_end(std::string reason) = 0;
};

class KafkaProducer {
 public:
  /// Discards the records without a report. Does not block. Must not be called by a callback.
  virtual ~KafkaProducer() = default;
  /// Copies the record. Returns its report if it fails at once. Nothing else makes a broker create a topic.
  virtual std::optional<KafkaReport> produce(const KafkaRecord& record) = 0;
  /// Returns nullopt until a record of the topic has got a partition. Requires a key.
  virtual std::optional<int32_t> partition_of(const std::string& topic, ByteView key) = 0;
  /// Reports all records that are not on their way to a broker as interrupted. The producer must not be used
  /// afterwards.
  virtual void recall() = 0;
  /// Causes one call of on_retention().
  virtual void ask_retention(const std::string& topic) = 0;
};

class Kafka {
 public:
  virtual ~Kafka() = default;
  /// `handler` must outlive the producer. Errors: kafka.no_producer.
  virtual Result<std::unique_ptr<KafkaProducer>> open(const KafkaOptions& options, KafkaHandler& handler) = 0;
};

namespace kafka_errors {
inline constexpr ErrorCode no_producer{"kafka.no_producer"};
}  // namespace kafka_errors

}  // namespace ph::port
