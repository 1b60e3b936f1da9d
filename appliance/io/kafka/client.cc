#include "io/kafka/client.h"

#include <unistd.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <charconv>
#include <map>
#include <set>
#include <thread>
#include <tuple>
#include <utility>

#include "base/json_text.h"
#include "io/kafka/broker_paths.h"
#include "io/kafka/connection_chain.h"
#include "io/kafka/failure_text.h"
#include "io/kafka/functions.h"
#include "io/kafka/library.h"
#include "io/kafka/statistics.h"

namespace ph::io {
namespace {

using Outcome = port::KafkaReport::Outcome;

using Properties = std::vector<std::pair<const char*, std::string>>;

constexpr size_t kReportsPerTurn = 16'384;
constexpr int kLogError = 3;  // the level up to which a log entry also is an error event
constexpr int kRetentionTimeoutMs = 5000;
constexpr Duration kCreatorLife = 1min;  // as long as a login may take

rd_kafka_headers_t* headers_of(const port::KafkaRecord& record) {
  rd_kafka_headers_t* const headers = kafka().rd_kafka_headers_new(record.context.size() + 2);
  const auto add = [headers](ByteView name, ByteView value) {
    kafka().rd_kafka_header_add(headers, name.data(), std::ssize(name), value.data(), std::ssize(value));
  };
  add("posthouse-id", record.id);
  if (record.original_time) add("posthouse-time", to_rfc3339(*record.original_time));
  for (const port::KafkaHeader& header : record.context) add(header.name, header.value);
  return headers;
}

/// Returns about the size of a record in its batch.
size_t batch_bytes_of(const rd_kafka_message_t& message) {
  constexpr size_t kRecordRest = 8, kHeaderRest = 2;
  size_t bytes = kRecordRest + message.key_len + message.len, size = 0;
  rd_kafka_headers_t* headers = nullptr;
  if (kafka().rd_kafka_message_headers(&message, &headers) != RD_KAFKA_RESP_ERR_NO_ERROR) return bytes;
  const char* name = nullptr;
  const void* value = nullptr;
  for (size_t i = 0; kafka().rd_kafka_header_get_all(headers, i, &name, &value, &size) == RD_KAFKA_RESP_ERR_NO_ERROR;
       ++i)
    bytes += kHeaderRest + ByteView(name).size() + size;
  return bytes;
}

Outcome outcome_of(rd_kafka_resp_err_t error) {
  switch (error) {
    case RD_KAFKA_RESP_ERR_NO_ERROR:
      return Outcome::stored;
    case RD_KAFKA_RESP_ERR_MSG_SIZE_TOO_LARGE:
    case RD_KAFKA_RESP_ERR_RECORD_LIST_TOO_LARGE:
      return Outcome::too_large;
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
  const std::string_view text = kafka().rd_kafka_err2str(error);
  return {tag, outcome_of(error), maybe_stored, text.starts_with("Err-") ? "unknown error" : text};
}

bool is_unknown_topic(rd_kafka_resp_err_t error) {
  return error == RD_KAFKA_RESP_ERR_UNKNOWN_TOPIC_OR_PART || error == RD_KAFKA_RESP_ERR__UNKNOWN_TOPIC ||
         error == RD_KAFKA_RESP_ERR__UNKNOWN_PARTITION;
}

/// Returns true for the errors that count as retries. A record gets one as its report only after its last retry.
bool is_retried(rd_kafka_resp_err_t error) {
  static constexpr std::array kErrors = {RD_KAFKA_RESP_ERR__TRANSPORT,
                                         RD_KAFKA_RESP_ERR__SSL,
                                         RD_KAFKA_RESP_ERR__MSG_TIMED_OUT,
                                         RD_KAFKA_RESP_ERR_REQUEST_TIMED_OUT,
                                         RD_KAFKA_RESP_ERR_INVALID_MSG,
                                         RD_KAFKA_RESP_ERR_NOT_ENOUGH_REPLICAS,
                                         RD_KAFKA_RESP_ERR_NOT_ENOUGH_REPLICAS_AFTER_APPEND,
                                         RD_KAFKA_RESP_ERR_KAFKA_STORAGE_ERROR,
                                         RD_KAFKA_RESP_ERR_COORDINATOR_LOAD_IN_PROGRESS};
  return std::ranges::contains(kErrors, error);
}

int64_t timeout_ms(const port::KafkaOptions& from) {
  return std::clamp<int64_t>(std::chrono::ceil<std::chrono::milliseconds>(from.request_timeout).count(), 1000, 300'000);
}

Properties connection_properties(const port::KafkaOptions& from) {
  std::string brokers;
  for (const std::string& broker : from.brokers) brokers.append(brokers.empty() ? "" : ",").append(broker);
  const bool login = !from.username.empty();
  Properties out = {
      {"bootstrap.servers", brokers},
      {"client.id", from.client_id},
      {"socket.timeout.ms", std::to_string(timeout_ms(from))},
      {"socket.keepalive.enable", "true"},
      {"socket.nagle.disable", "true"},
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

Properties producer_properties(const port::KafkaOptions& from) {
  return {{"enable.idempotence", "true"},
          {"acks", "all"},
          {"enable.gapless.guarantee", from.ends_at_refusal ? "true" : "false"},
          {"max.in.flight", from.one_request ? "1" : "5"},
          {"message.timeout.ms", "0"},
          {"retries", std::to_string(kafka_library_retries_max(kafka_library_version()))},
          {"compression.type", from.compression},
          {"batch.size", std::to_string(std::min(from.batch_bytes, from.batch_limit))},
          {"message.max.bytes", std::to_string(from.batch_bytes + 1024)},
          {"linger.ms", "5"},
          // The window of the upstream limits the queue.
          {"queue.buffering.max.messages", "10000000"},
          {"queue.buffering.max.kbytes", "2147483647"},
          {"request.timeout.ms", std::to_string(timeout_ms(from))},
          // Both times limit the delay until a new or a missing topic is noticed.
          {"topic.metadata.refresh.interval.ms", "10000"},
          {"topic.metadata.propagation.max.ms", "5000"},
          {"allow.auto.create.topics", "false"},
          {"statistics.interval.ms", "500"},
          {"enable.sparse.connections", "false"},  // shows unreachable advertised brokers before the first record
          {"log.queue", "true"}};                  // only the log tells of a connection that the broker has closed
}

/// Reads the answer to DescribeConfigs for one topic.
std::optional<Duration> retention_of(rd_kafka_event_t* event) {
  if (kafka().rd_kafka_event_error(event) != RD_KAFKA_RESP_ERR_NO_ERROR) return std::nullopt;
  size_t count = 0;
  const auto** resources =
      kafka().rd_kafka_DescribeConfigs_result_resources(kafka().rd_kafka_event_DescribeConfigs_result(event), &count);
  if (count != 1) return std::nullopt;
  const rd_kafka_ConfigEntry_t** entries = kafka().rd_kafka_ConfigResource_configs(resources[0], &count);
  std::optional<Duration> out;
  for (size_t i = 0; i < count; ++i) {
    if (!kafka().rd_kafka_ConfigEntry_value(entries[i])) continue;
    const std::string_view name = kafka().rd_kafka_ConfigEntry_name(entries[i]),
                           value = kafka().rd_kafka_ConfigEntry_value(entries[i]);
    if (name == "cleanup.policy" && !value.contains("delete")) return Duration::max();
    if (name != "retention.ms") continue;
    int64_t ms = -1;
    std::from_chars(value.data(), value.data() + value.size(), ms);
    out = ms < 0 || ms > Duration::max() / 1ms ? Duration::max() : std::chrono::milliseconds(ms);
  }
  return out;
}

/// The library gives each broker a thread, and that is all that its callbacks for answers and sockets have in common.
ConnectionChain::Broker broker_of_this_thread() {
  return std::hash<std::thread::id>()(std::this_thread::get_id());
}

thread_local bool is_broker_thread = false;

rd_kafka_resp_err_t note_thread(rd_kafka_t* /*handle*/, rd_kafka_thread_type_t type, const char* /*name*/,
                                void* /*chain*/) {
  is_broker_thread = type == RD_KAFKA_THREAD_BROKER;
  return RD_KAFKA_RESP_ERR_NO_ERROR;
}

/// Runs before the reports of the answer are queued. Connections to the configured addresses have no broker id. Older
/// libraries go on to use them for records, while newer ones close them after their first use.
rd_kafka_resp_err_t note_answer(rd_kafka_t* /*handle*/, int /*socket*/, const char* /*name*/, int32_t broker_id,
                                int16_t api, int16_t /*version*/, int32_t /*correlation*/, size_t /*size*/,
                                int64_t /*round_trip*/, rd_kafka_resp_err_t error, void* chain) {
  using enum ConnectionChain::Request;
  constexpr int16_t kProduce = 0, kMetadata = 3, kInitProducerId = 22;
  const ConnectionChain::Request request = api == kProduce ? records : api == kInitProducerId ? producer_id : other;
  constexpr uint32_t kClosesFirstConnectionsSince = 0x020a0000;
  const bool passing = broker_id < 0 && kafka_library_version() >= kClosesFirstConnectionsSince;
  if (is_broker_thread && error == RD_KAFKA_RESP_ERR_NO_ERROR)
    static_cast<ConnectionChain*>(chain)->answered(passing ? std::nullopt : std::optional(broker_of_this_thread()),
                                                   request);
  // A server that is no broker of this cluster can answer the handshake, too.
  if (error == RD_KAFKA_RESP_ERR_NO_ERROR && (api == kProduce || api == kMetadata)) broker_path_delivered();
  return RD_KAFKA_RESP_ERR_NO_ERROR;
}

/// Makes the library tell `chain` about its connections.
void watch_connections(rd_kafka_conf_t* settings, ConnectionChain& chain) {
  kafka().rd_kafka_conf_set_opaque(settings, &chain);
  choose_broker_paths(settings);
  kafka().rd_kafka_conf_set_closesocket_cb(settings, [](int socket, void* own) {
    static_cast<ConnectionChain*>(own)->closed(broker_of_this_thread());
    broker_path_ended(socket);
    return ::close(socket);
  });
  const auto on_new = [](rd_kafka_t* handle, const rd_kafka_conf_t*, void* own, char*, size_t) {
    const rd_kafka_resp_err_t error =
        kafka().rd_kafka_interceptor_add_on_thread_start(handle, "chain", note_thread, own);
    if (error != RD_KAFKA_RESP_ERR_NO_ERROR) return error;
    return kafka().rd_kafka_interceptor_add_on_response_received(handle, "chain", note_answer, own);
  };
  kafka().rd_kafka_conf_interceptor_add_on_new(settings, "chain", on_new, &chain);
}

template <typename Work>
void run_in_background(std::list<std::future<void>>& running, Work work) {
  running.remove_if([](const std::future<void>& one) { return one.wait_for(0s) == std::future_status::ready; });
  running.push_back(std::async(std::launch::async, std::move(work)));
}

/// Stands for a producer while the library is being loaded, and passes all calls to it afterwards. Until then it is
/// like a producer that has no connection yet. If the library or the producer cannot be opened, it ends with the
/// reason.
class AwaitedProducer final : public port::KafkaProducer {
 public:
  AwaitedProducer(port::Kafka& client, port::KafkaOptions options, port::KafkaHandler& handler)
      : client_(client), options_(std::move(options)), handler_(handler) {}
  ~AwaitedProducer() override { *alive_ = false; }

  void load(port::Loop& loop, std::list<std::future<void>>& background) {
    run_in_background(background, [this, &loop, alive = alive_] {
      loop.post([this, alive, loaded = load_kafka_library()] {
        if (!*alive) return;
        if (const Result<> opened = loaded ? open() : loaded; !opened) handler_.on_end(opened.error().to_string());
      });
    });
  }

  std::optional<port::KafkaReport> produce(const port::KafkaRecord& record) override {
    if (producer_) return producer_->produce(record);
    return port::KafkaReport{record.tag, Outcome::interrupted, false, "librdkafka is not loaded"};
  }
  std::optional<int32_t> partition_of(const std::string& topic, ByteView key) override {
    return producer_ ? producer_->partition_of(topic, key) : std::nullopt;
  }
  void recall() override {
    if (producer_) producer_->recall();
  }
  void ask_retention(const std::string& topic) override {
    producer_ ? producer_->ask_retention(topic) : handler_.on_retention(topic, std::nullopt);
  }

 private:
  Result<> open() {
    PH_ASSIGN(producer_, client_.open(options_, handler_));
    return {};
  }

  port::Kafka& client_;
  const port::KafkaOptions options_;
  port::KafkaHandler& handler_;
  std::unique_ptr<port::KafkaProducer> producer_;
  const std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace

/// An instance of the library, with its topics. The destructor joins its threads.
class KafkaInstance {
 public:
  struct Topic {
    rd_kafka_topic_t* handle = nullptr;
    std::atomic<int32_t> partitions = 0;  // set by any thread that gives a record its partition
  };

  /// `events`: the kinds of events in the main queue. `chain` is null unless the connections are watched.
  static Result<std::unique_ptr<KafkaInstance>> open(const port::KafkaOptions& options, const Properties& own,
                                                     int events, std::unique_ptr<ConnectionChain> chain = nullptr) {
    std::array<char, 512> fault{};
    std::unique_ptr<rd_kafka_conf_t, void (*)(rd_kafka_conf_t*)> settings(kafka().rd_kafka_conf_new(),
                                                                          kafka().rd_kafka_conf_destroy);
    for (const Properties& properties : {connection_properties(options), own})
      for (const auto& [name, value] : properties)
        if (kafka().rd_kafka_conf_set(settings.get(), name, value.c_str(), fault.data(), fault.size()) !=
            RD_KAFKA_CONF_OK)
          return fail(port::kafka_errors::no_producer, fault.data());
    kafka().rd_kafka_conf_set_events(settings.get(), events);
    kafka().rd_kafka_conf_set_log_cb(settings.get(), nullptr);
    if (chain) watch_connections(settings.get(), *chain);
    rd_kafka_t* const handle = kafka().rd_kafka_new(RD_KAFKA_PRODUCER, settings.get(), fault.data(), fault.size());
    // The instance owns the settings. After a failure, the library has freed their interceptors, and would do so again.
    if (handle || chain) std::ignore = settings.release();
    if (!handle) return fail(port::kafka_errors::no_producer, fault.data());
    return std::make_unique<KafkaInstance>(handle, std::move(chain));
  }

  /// Destroys an instance on another thread.
  static void end(std::unique_ptr<KafkaInstance> instance, std::list<std::future<void>>& background) {
    if (instance) run_in_background(background, [own = std::move(instance)]() mutable { own.reset(); });
  }

  KafkaInstance(rd_kafka_t* handle, std::unique_ptr<ConnectionChain> chain)
      : chain_(std::move(chain)), handle_(handle), queue_(kafka().rd_kafka_queue_get_main(handle)) {}
  KafkaInstance(const KafkaInstance&) = delete;
  KafkaInstance& operator=(const KafkaInstance&) = delete;
  ~KafkaInstance() {
    for (const auto& [name, topic] : topics_)
      if (topic.handle) kafka().rd_kafka_topic_destroy(topic.handle);
    kafka().rd_kafka_queue_destroy(queue_);
    kafka().rd_kafka_destroy(handle_);
  }

  rd_kafka_t* handle() const { return handle_; }
  rd_kafka_queue_t* queue() const { return queue_; }
  const ConnectionChain& chain() const { return *chain_; }

  /// From the first call on, the instance asks the brokers about the topic. Its handle is null if the name is invalid.
  Topic& topic(const std::string& name) {
    const auto [entry, added] = topics_.try_emplace(name);
    if (!added) return entry->second;
    rd_kafka_topic_conf_t* const settings = kafka().rd_kafka_default_topic_conf_dup(handle_);
    kafka().rd_kafka_topic_conf_set_partitioner_cb(settings, partition);
    kafka().rd_kafka_topic_conf_set_opaque(settings, &entry->second);
    entry->second.handle = kafka().rd_kafka_topic_new(handle_, name.c_str(), settings);
    return entry->second;
  }

 private:
  /// Gives a key the partition that the Java client gives it.
  static int32_t partition(const rd_kafka_topic_t* topic, const void* key, size_t size, int32_t count, void* own,
                           void* tag) {
    static_cast<Topic*>(own)->partitions.store(count, std::memory_order_relaxed);
    return kafka().rd_kafka_msg_partitioner_murmur2_random(topic, key, size, count, own, tag);
  }

  const std::unique_ptr<ConnectionChain> chain_;
  rd_kafka_t* const handle_;
  rd_kafka_queue_t* const queue_;
  std::map<std::string, Topic> topics_;
};

class KafkaClient::Producer final : public port::KafkaProducer {
 public:
  Producer(KafkaClient& client, port::KafkaOptions options, std::unique_ptr<KafkaInstance> instance,
           port::KafkaHandler& handler)
      : client_(client),
        options_(std::move(options)),
        instance_(std::move(instance)),
        handle_(instance_->handle()),
        queue_(instance_->queue()),
        handler_(handler) {
    kafka().rd_kafka_set_log_queue(handle_, nullptr);
    kafka().rd_kafka_queue_cb_event_enable(
        queue_, [](rd_kafka_t*, void* self) { static_cast<Producer*>(self)->read_soon(); }, this);
    read_soon();
  }

  ~Producer() override {
    kafka().rd_kafka_queue_cb_event_enable(queue_, nullptr, nullptr);  // waits for a running callback
    *alive_ = false;
    recall();
    end(std::move(instance_));
    end(std::move(creator_));
  }

  std::optional<port::KafkaReport> produce(const port::KafkaRecord& record) override {
    rd_kafka_topic_t* const topic = instance_->topic(record.topic).handle;
    if (!topic) return report_of(record.tag, RD_KAFKA_RESP_ERR_TOPIC_EXCEPTION, false);
    // A value without an address would be null, which deletes its key in a compacted topic.
    char* const value = const_cast<char*>(record.value.empty() ? "" : record.value.data());
    rd_kafka_headers_t* const headers = headers_of(record);
    const rd_kafka_resp_err_t error = kafka().rd_kafka_producev(
        handle_, RD_KAFKA_VTYPE_RKT, topic, RD_KAFKA_VTYPE_MSGFLAGS, RD_KAFKA_MSG_F_COPY, RD_KAFKA_VTYPE_VALUE, value,
        record.value.size(), RD_KAFKA_VTYPE_KEY, record.key.empty() ? nullptr : record.key.data(), record.key.size(),
        RD_KAFKA_VTYPE_HEADERS, headers, RD_KAFKA_VTYPE_TIMESTAMP, int64_t{to_unix_ms(record.time)},
        RD_KAFKA_VTYPE_OPAQUE, record.tag, RD_KAFKA_VTYPE_END);
    if (error == RD_KAFKA_RESP_ERR_NO_ERROR) return std::nullopt;
    kafka().rd_kafka_headers_destroy(headers);  // the library owns them only after a success
    if (is_unknown_topic(error)) create(record.topic);
    return report_of(record.tag, error, false);
  }

  std::optional<int32_t> partition_of(const std::string& name, ByteView key) override {
    const KafkaInstance::Topic& topic = instance_->topic(name);
    const int32_t count = topic.partitions.load(std::memory_order_relaxed);
    if (count == 0) return std::nullopt;
    return kafka().rd_kafka_msg_partitioner_murmur2(topic.handle, key.data(), key.size(), count, nullptr, nullptr);
  }

  void recall() override { kafka().rd_kafka_purge(handle_, RD_KAFKA_PURGE_F_QUEUE | RD_KAFKA_PURGE_F_NON_BLOCKING); }

  void ask_retention(const std::string& topic) override {
    rd_kafka_ConfigResource_t* resource = kafka().rd_kafka_ConfigResource_new(RD_KAFKA_RESOURCE_TOPIC, topic.c_str());
    if (!resource) return handler_.on_retention(topic, std::nullopt);
    rd_kafka_AdminOptions_t* const options =
        kafka().rd_kafka_AdminOptions_new(handle_, RD_KAFKA_ADMIN_OP_DESCRIBECONFIGS);
    kafka().rd_kafka_AdminOptions_set_request_timeout(options, kRetentionTimeoutMs, nullptr, 0);
    kafka().rd_kafka_AdminOptions_set_opaque(options, const_cast<char*>(asked_.insert(topic).first->c_str()));
    kafka().rd_kafka_DescribeConfigs(handle_, &resource, 1, options, queue_);
    kafka().rd_kafka_AdminOptions_destroy(options);
    kafka().rd_kafka_ConfigResource_destroy(resource);
  }

 private:
  void end(std::unique_ptr<KafkaInstance> instance) { KafkaInstance::end(std::move(instance), client_.background_); }

  /// Lets the brokers create a topic, if they are set to. An instance asks about its topics as long as it lives, and
  /// the library permits their creation for all of these requests or for none. The producer itself would therefore
  /// bring back each topic that an operator deletes, so a second instance asks, only while records lack their topic.
  void create(const std::string& topic) {
    if (!creator_) {
      auto opened = KafkaInstance::open(
          options_, {{"allow.auto.create.topics", "true"}, {"topic.metadata.refresh.interval.ms", "-1"}}, 0);
      if (!opened) return handler_.on_error(opened.error().to_string());
      creator_ = std::move(*opened);
      creator_until_ = client_.loop_.now() + kCreatorLife;
    }
    if (creating_.insert(topic).second) creator_->topic(topic);
  }

  /// Is called as soon as one of its topics exists, which could be deleted next. Waiting records bring back the others.
  void end_creator() {
    end(std::move(creator_));
    creating_.clear();
  }

  /// For any thread.
  void read_soon() {
    client_.loop_.post([this, alive = alive_] {
      if (*alive) read();
    });
  }

  void read() {
    for (size_t reports = 0; reports < kReportsPerTurn;) {
      rd_kafka_event_t* const event = kafka().rd_kafka_queue_poll(queue_, 0);
      if (!event) return;
      check_chain();
      const rd_kafka_event_type_t type = kafka().rd_kafka_event_type(event);
      if (type == RD_KAFKA_EVENT_DR) reports += read_reports(event);
      if (type == RD_KAFKA_EVENT_STATS) read_state(read_kafka_statistics(kafka().rd_kafka_event_stats(event)));
      if (type == RD_KAFKA_EVENT_ERROR) read_error(event);
      if (type == RD_KAFKA_EVENT_LOG) read_log(event);
      if (type == RD_KAFKA_EVENT_DESCRIBECONFIGS_RESULT)
        handler_.on_retention(static_cast<const char*>(kafka().rd_kafka_event_opaque(event)), retention_of(event));
      kafka().rd_kafka_event_destroy(event);
    }
    read_soon();
  }

  /// The end comes before the library can repeat its requests on new connections, where they would cause duplicates.
  void check_chain() {
    if (ended_ || !instance_->chain().broken()) return;
    ended_ = true;
    recall();
    handler_.on_state({});
    handler_.on_end("the connections to the brokers were lost");
  }

  /// The answer to one batch is one event. Returns the number of its records.
  size_t read_reports(rd_kafka_event_t* event) {
    std::vector<const rd_kafka_message_t*> batch;
    size_t bytes = 0;
    while (const rd_kafka_message_t* message = kafka().rd_kafka_event_message_next(event)) {
      batch.push_back(message);
      if (message->err != RD_KAFKA_RESP_ERR_NO_ERROR) bytes += batch_bytes_of(*message);
    }
    if (batch.empty()) return 0;
    const char* const topic = kafka().rd_kafka_topic_name(batch.front()->rkt);
    if (is_unknown_topic(batch.front()->err)) create(topic);
    if (creator_ && batch.front()->err == RD_KAFKA_RESP_ERR_NO_ERROR && creating_.contains(topic)) end_creator();
    const bool doubted = batch.front()->err == RD_KAFKA_RESP_ERR_NO_ERROR && instance_->chain().doubts_reports();
    for (const rd_kafka_message_t* message : batch) {
      const bool maybe_stored = kafka().rd_kafka_message_status(message) != RD_KAFKA_MSG_STATUS_NOT_PERSISTED;
      port::KafkaReport report =
          report_of(message->_private, doubted ? RD_KAFKA_RESP_ERR__TRANSPORT : message->err, maybe_stored);
      report.partition = message->partition;
      report.time = from_unix_ms(kafka().rd_kafka_message_timestamp(message, nullptr));
      report.batch_bytes = bytes;
      report.alone = batch.size() == 1;
      report.given_up = is_retried(message->err);
      handler_.on_report(report);
    }
    return batch.size();
  }

  void read_state(const KafkaStatistics& statistics) {
    // A response that arrives after the end returns its records to the queue, where they would get no report.
    if (ended_) recall();
    const auto unknown = [&statistics](const std::string& topic) { return statistics.unknown.contains(topic); };
    if (creator_ && (!std::ranges::all_of(creating_, unknown) || client_.loop_.now() >= creator_until_)) end_creator();
    connected_ = statistics.state.connected;
    if (connected_)
      for (const std::string& topic : statistics.wanted) create(topic);
    handler_.on_state(statistics.state);
  }

  void read_error(rd_kafka_event_t* event) {
    if (kafka().rd_kafka_event_error(event) == RD_KAFKA_RESP_ERR__ALL_BROKERS_DOWN) return handler_.on_state({});
    std::array<char, 512> text{};
    if (kafka().rd_kafka_fatal_error(handle_, text.data(), text.size()) == RD_KAFKA_RESP_ERR_NO_ERROR)
      return handler_.on_error(
          kafka_failure_text(kafka().rd_kafka_event_error_string(event), options_, kafka_library_version()));
    if (!std::exchange(ended_, true)) handler_.on_end(text.data());
  }

  void read_log(rd_kafka_event_t* event) {
    const char *facility = nullptr, *entry = nullptr;
    int level = 0;
    if (kafka().rd_kafka_event_log(event, &facility, &entry, &level) != 0 || level <= kLogError) return;
    std::string_view text = entry;
    if (std::string_view(facility) != "FAIL" || is_ordinary_kafka_close(text)) return;
    if (connected_ && text.contains("in state UP")) return;  // the settings are right, and the broker has stopped
    if (const size_t thread = text.find("]: "); text.starts_with("[thrd:") && thread != std::string_view::npos)
      text.remove_prefix(thread + 3);
    handler_.on_error(kafka_failure_text(text, options_, kafka_library_version()));
  }

  KafkaClient& client_;
  const port::KafkaOptions options_;
  std::unique_ptr<KafkaInstance> instance_;
  rd_kafka_t* const handle_;
  rd_kafka_queue_t* const queue_;
  port::KafkaHandler& handler_;
  std::unique_ptr<KafkaInstance> creator_;
  std::set<std::string> creating_;  // the topics of the creator
  Instant creator_until_{};
  std::set<std::string> asked_;  // topics; each question about a retention points to its name
  bool connected_ = false;       // in the last statistics
  bool ended_ = false;
  const std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

Result<std::unique_ptr<port::KafkaProducer>> KafkaClient::open(const port::KafkaOptions& options,
                                                               port::KafkaHandler& handler) {
  if (!kafka_library_loaded()) {
    auto awaited = std::make_unique<AwaitedProducer>(*this, options, handler);
    awaited->load(loop_, background_);
    return awaited;
  }
  // A watched instance that fails leaks its settings. So one without brokers tries the files and the login first.
  if (options.tls || !options.username.empty()) {
    PH_ASSIGN(std::unique_ptr<KafkaInstance> trial, KafkaInstance::open(options, {{"bootstrap.servers", ""}}, 0));
    KafkaInstance::end(std::move(trial), background_);
  }
  PH_ASSIGN(std::unique_ptr<KafkaInstance> instance,
            KafkaInstance::open(options, producer_properties(options),
                                RD_KAFKA_EVENT_DR | RD_KAFKA_EVENT_ERROR | RD_KAFKA_EVENT_STATS | RD_KAFKA_EVENT_LOG,
                                std::make_unique<ConnectionChain>()));
  return std::make_unique<Producer>(*this, options, std::move(instance), handler);
}

}  // namespace ph::io
