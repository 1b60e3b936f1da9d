#include "io/kafka/client.h"

#include <librdkafka/rdkafka.h>

#include <algorithm>
#include <array>
#include <map>
#include <tuple>
#include <utility>

#include "base/json_text.h"

namespace ph::io {
namespace {

using Outcome = port::KafkaReport::Outcome;

constexpr size_t kReportsPerTurn = 16'384;

Outcome outcome_of(rd_kafka_resp_err_t error) {
  switch (error) {
    case RD_KAFKA_RESP_ERR_NO_ERROR:
      return Outcome::stored;
    case RD_KAFKA_RESP_ERR_MSG_SIZE_TOO_LARGE:
    case RD_KAFKA_RESP_ERR_RECORD_LIST_TOO_LARGE:
    case RD_KAFKA_RESP_ERR_INVALID_RECORD:
      return Outcome::refused;
    case RD_KAFKA_RESP_ERR_INVALID_TIMESTAMP:
      return Outcome::bad_time;
    case RD_KAFKA_RESP_ERR_THROTTLING_QUOTA_EXCEEDED:
    case RD_KAFKA_RESP_ERR_POLICY_VIOLATION:
      return Outcome::throttled;
    case RD_KAFKA_RESP_ERR_UNKNOWN_TOPIC_OR_PART:
    case RD_KAFKA_RESP_ERR__UNKNOWN_TOPIC:
    case RD_KAFKA_RESP_ERR__UNKNOWN_PARTITION:
    case RD_KAFKA_RESP_ERR_TOPIC_EXCEPTION:
    case RD_KAFKA_RESP_ERR_TOPIC_AUTHORIZATION_FAILED:
    case RD_KAFKA_RESP_ERR_UNSUPPORTED_FOR_MESSAGE_FORMAT:
    case RD_KAFKA_RESP_ERR_UNSUPPORTED_COMPRESSION_TYPE:
      return Outcome::no_topic;
    default:  // also INVALID_MSG, which is CORRUPT_MESSAGE in Kafka: a batch that was damaged on its way
      return Outcome::interrupted;
  }
}

port::KafkaReport report_of(void* tag, rd_kafka_resp_err_t error, bool maybe_stored) {
  if (error == RD_KAFKA_RESP_ERR_NO_ERROR) return {tag};
  // err2str() formats unknown codes in a buffer of the thread.
  const std::string_view text = rd_kafka_err2str(error);
  return {tag, outcome_of(error), maybe_stored, text.starts_with("Err-") ? "unknown error" : text};
}

/// Looks for a broker with the state UP or UPDATE. An address of the configuration has the id -1 unless the cluster
/// advertises it, and takes no records. The statistics have several hundred bytes for each partition, so they are
/// searched instead of parsed.
bool has_connected_broker(ByteView statistics) {
  const auto next = [&statistics](ByteView key) {
    statistics.remove_prefix(std::min(statistics.find(key), statistics.size()));
    statistics.remove_prefix(std::min(statistics.find_first_not_of(' ', key.size()), statistics.size()));
    return statistics;
  };
  while (!statistics.empty())
    if (const bool advertised = !next("\"nodeid\":").starts_with('-');
        next("\"state\":").starts_with("\"UP") && advertised)
      return true;
  return false;
}

std::vector<std::pair<const char*, std::string>> properties_of(const port::KafkaOptions& from) {
  std::string brokers;
  for (const std::string& broker : from.brokers) brokers.append(brokers.empty() ? "" : ",").append(broker);
  const int64_t timeout =
      std::clamp<int64_t>(std::chrono::ceil<std::chrono::milliseconds>(from.request_timeout).count(), 1000, 300'000);
  const bool login = !from.username.empty();
  std::vector<std::pair<const char*, std::string>> out = {
      {"bootstrap.servers", brokers},
      {"client.id", from.client_id},
      {"enable.idempotence", "true"},
      {"acks", "all"},
      {"enable.gapless.guarantee", from.ends_at_refusal ? "true" : "false"},
      {"max.in.flight", from.one_request ? "1" : "5"},
      {"message.timeout.ms", "0"},
      {"partitioner", "murmur2_random"},  // a key has the partition that the Java client gives it
      {"compression.type", from.compression},
      {"batch.size", std::to_string(from.batch_bytes)},
      {"message.max.bytes", std::to_string(from.batch_bytes + 1024)},
      {"linger.ms", from.ends_at_refusal ? "5" : "2"},
      // The window of the upstream limits the queue.
      {"queue.buffering.max.messages", "10000000"},
      {"queue.buffering.max.kbytes", "2147483647"},
      {"request.timeout.ms", std::to_string(timeout)},
      {"socket.timeout.ms", std::to_string(timeout)},
      {"socket.keepalive.enable", "true"},
      {"socket.nagle.disable", "true"},
      // Both times limit the delay until a new or a missing topic is noticed.
      {"topic.metadata.refresh.interval.ms", "10000"},
      {"topic.metadata.propagation.max.ms", "5000"},
      {"statistics.interval.ms", "500"},
      {"enable.sparse.connections", "false"},  // shows unreachable advertised brokers before the first record
      {"log.connection.close", "false"},
      {"security.protocol", from.tls ? (login ? "sasl_ssl" : "ssl") : (login ? "sasl_plaintext" : "plaintext")}};
  if (login)
    out.insert(
        out.end(),
        {{"sasl.mechanism", from.mechanism}, {"sasl.username", from.username}, {"sasl.password", from.password}});
  // TCP, TLS, versions and SCRAM take seven round trips, which must fit into this time. Its default is 30 s.
  if (login) out.emplace_back("socket.connection.setup.timeout.ms", "60000");
  if (from.tls)
    out.insert(out.end(), {{"ssl.ca.location", from.ca_file}, {"ssl.endpoint.identification.algorithm", "https"}});
  if (from.tls && !from.certificate_file.empty())
    out.insert(out.end(), {{"ssl.certificate.location", from.certificate_file}, {"ssl.key.location", from.key_file}});
  return out;
}

/// Before 2.6.1 the library repeats its SCRAM nonce (librdkafka#4895), which Kafka 4 reports as invalid credentials.
std::string error_text(rd_kafka_event_t* event) {
  constexpr int kCorrectNonceSince = 0x02060100;
  std::string text = rd_kafka_event_error_string(event);
  text.resize(std::min(text.find(" (after "), text.size()));  // repeated errors differ only in this duration
  if (rd_kafka_version() >= kCorrectNonceSince || !text.contains("SCRAM") || !text.contains("invalid credentials"))
    return text;
  return text + "; librdkafka " + rd_kafka_version_str() +
         " fails SCRAM at Kafka 4 even with the right password: install 2.6.1 or later, or use the portable archive";
}

}  // namespace

class KafkaClient::Producer final : public port::KafkaProducer {
 public:
  Producer(KafkaClient& client, rd_kafka_t* handle, port::KafkaHandler& handler)
      : client_(client), handle_(handle), queue_(rd_kafka_queue_get_main(handle)), handler_(handler) {
    rd_kafka_queue_cb_event_enable(
        queue_, [](rd_kafka_t*, void* self) { static_cast<Producer*>(self)->read_soon(); }, this);
    read_soon();
  }

  ~Producer() override {
    rd_kafka_queue_cb_event_enable(queue_, nullptr, nullptr);  // waits for a running callback
    *alive_ = false;
    rd_kafka_purge(handle_, RD_KAFKA_PURGE_F_QUEUE | RD_KAFKA_PURGE_F_NON_BLOCKING);
    client_.ending_.remove_if(
        [](const std::future<void>& end) { return end.wait_for(0s) == std::future_status::ready; });
    client_.ending_.push_back(
        std::async(std::launch::async, [handle = handle_, queue = queue_, topics = std::move(topics_)] {
          for (const auto& [name, topic] : topics) rd_kafka_topic_destroy(topic);
          rd_kafka_queue_destroy(queue);
          rd_kafka_destroy(handle);
        }));
  }

  std::optional<port::KafkaReport> produce(const port::KafkaRecord& record) override {
    rd_kafka_topic_t* const topic = topic_named(record.topic);
    if (!topic) return report_of(record.tag, RD_KAFKA_RESP_ERR_TOPIC_EXCEPTION, false);
    // A value without an address would be null, which deletes its key in a compacted topic.
    char* const value = const_cast<char*>(record.value.empty() ? "" : record.value.data());
    const std::string time = record.original_time ? to_rfc3339(*record.original_time) : "";
    const rd_kafka_resp_err_t error = rd_kafka_producev(
        handle_, RD_KAFKA_VTYPE_RKT, topic, RD_KAFKA_VTYPE_MSGFLAGS, RD_KAFKA_MSG_F_COPY, RD_KAFKA_VTYPE_VALUE, value,
        record.value.size(), RD_KAFKA_VTYPE_KEY, record.key.empty() ? nullptr : record.key.data(), record.key.size(),
        RD_KAFKA_VTYPE_HEADER, "posthouse-id", record.id.data(), static_cast<ssize_t>(record.id.size()),
        RD_KAFKA_VTYPE_TIMESTAMP, int64_t{to_unix_ms(record.time)}, RD_KAFKA_VTYPE_OPAQUE, record.tag,
        time.empty() ? RD_KAFKA_VTYPE_END : RD_KAFKA_VTYPE_HEADER, "posthouse-time", time.data(), std::ssize(time),
        RD_KAFKA_VTYPE_END);
    if (error == RD_KAFKA_RESP_ERR_NO_ERROR) return std::nullopt;
    return report_of(record.tag, error, false);
  }

 private:
  rd_kafka_topic_t* topic_named(const std::string& name) {
    if (const auto known = topics_.find(name); known != topics_.end()) return known->second;
    rd_kafka_topic_t* const topic = rd_kafka_topic_new(handle_, name.c_str(), nullptr);
    if (topic) topics_.emplace(name, topic);
    return topic;
  }

  /// For any thread.
  void read_soon() {
    client_.loop_.post([this, alive = alive_] {
      if (*alive) read();
    });
  }

  void read() {
    for (size_t reports = 0; reports < kReportsPerTurn;) {
      rd_kafka_event_t* const event = rd_kafka_queue_poll(queue_, 0);
      if (!event) return;
      while (const rd_kafka_message_t* message = rd_kafka_event_message_next(event)) {
        ++reports;
        const bool maybe_stored = rd_kafka_message_status(message) != RD_KAFKA_MSG_STATUS_NOT_PERSISTED;
        handler_.on_report(report_of(message->_private, message->err, maybe_stored));
      }
      if (rd_kafka_event_type(event) == RD_KAFKA_EVENT_STATS) read_state(rd_kafka_event_stats(event));
      if (rd_kafka_event_type(event) == RD_KAFKA_EVENT_ERROR) read_error(event);
      rd_kafka_event_destroy(event);
    }
    read_soon();
  }

  void read_state(ByteView statistics) {
    // A response that arrives after the end returns its records to the queue, where they would get no report.
    if (ended_) rd_kafka_purge(handle_, RD_KAFKA_PURGE_F_QUEUE | RD_KAFKA_PURGE_F_NON_BLOCKING);
    handler_.on_state(has_connected_broker(statistics));
  }

  void read_error(rd_kafka_event_t* event) {
    if (rd_kafka_event_error(event) == RD_KAFKA_RESP_ERR__ALL_BROKERS_DOWN) return handler_.on_state(false);
    std::array<char, 512> text{};
    if (rd_kafka_fatal_error(handle_, text.data(), text.size()) == RD_KAFKA_RESP_ERR_NO_ERROR)
      return handler_.on_error(error_text(event));
    if (!std::exchange(ended_, true)) handler_.on_end(text.data());
  }

  KafkaClient& client_;
  rd_kafka_t* const handle_;
  rd_kafka_queue_t* const queue_;
  port::KafkaHandler& handler_;
  std::map<std::string, rd_kafka_topic_t*> topics_;
  bool ended_ = false;
  const std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

Result<std::unique_ptr<port::KafkaProducer>> KafkaClient::open(const port::KafkaOptions& options,
                                                               port::KafkaHandler& handler) {
  std::array<char, 512> fault{};
  std::unique_ptr<rd_kafka_conf_t, void (*)(rd_kafka_conf_t*)> settings(rd_kafka_conf_new(), rd_kafka_conf_destroy);
  for (const auto& [name, value] : properties_of(options))
    if (rd_kafka_conf_set(settings.get(), name, value.c_str(), fault.data(), fault.size()) != RD_KAFKA_CONF_OK)
      return fail(port::kafka_errors::no_producer, fault.data());
  rd_kafka_conf_set_events(settings.get(), RD_KAFKA_EVENT_DR | RD_KAFKA_EVENT_ERROR | RD_KAFKA_EVENT_STATS);
  rd_kafka_conf_set_log_cb(settings.get(), nullptr);  // the events have the same errors
  rd_kafka_t* const handle = rd_kafka_new(RD_KAFKA_PRODUCER, settings.get(), fault.data(), fault.size());
  if (!handle) return fail(port::kafka_errors::no_producer, fault.data());
  std::ignore = settings.release();  // the producer owns them
  return std::make_unique<Producer>(*this, handle, handler);
}

}  // namespace ph::io
