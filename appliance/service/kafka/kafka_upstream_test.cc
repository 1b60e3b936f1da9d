// KafkaUpstream with a model of the producer. tests/integration/test_kafka.py runs the real one.
#include "service/kafka/kafka_upstream.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <set>

#include "service/events/delivery_driver.h"
#include "support/line_source.h"
#include "support/manual_loop.h"
#include "support/memory_store.h"

namespace ph::relay {
namespace {

using Outcome = port::KafkaReport::Outcome;
using Values = std::vector<std::string>;

/// A cluster with one partition for each topic. It refuses each batch that has a record with "bad". The rules for the
/// end of a producer are those of enable.gapless.guarantee in the manual of librdkafka. A broker accepts any
/// first sequence number of a producer, so a short batch behind a refused first one is stored.
class KafkaModel : public port::Kafka {
 public:
  Result<std::unique_ptr<port::KafkaProducer>> open(const port::KafkaOptions& options,
                                                    port::KafkaHandler& handler) override {
    handler_ = &handler;
    ends_ = options.ends_at_refusal;
    ended_ = false;
    batch_limit_ = std::min(options.batch_bytes, options.batch_limit);
    begun_.clear();
    return std::make_unique<Producer>(*this);
  }

  /// Answers one batch of each topic.
  void step() {
    if (!handler_) return;
    port::KafkaState state{up};
    for (const std::string& topic : offline) state.standstills[topic] = port::KafkaState::Standstill::no_connection;
    handler_->on_state(state);
    for (auto& [topic, queue] : queues_) {
      if (!up || queue.empty() || offline.contains(topic)) continue;
      auto end = std::next(queue.begin());
      size_t bytes = queue.front().size();
      for (; end != queue.end() && end - queue.begin() < batch_max && bytes + end->size() <= batch_limit_; ++end)
        bytes += end->size();
      const std::vector<Record> batch(queue.begin(), end);
      const bool bad =
          refuses_all || std::ranges::any_of(batch, [](const Record& r) { return r.value.contains("bad"); });
      const bool given_up = hopeless_batches[topic] > 0;
      const Outcome outcome = given_up || (ended_ && begun_.contains(topic)) ? Outcome::interrupted
                              : bytes > topic_bytes_max                      ? Outcome::too_large
                              : missing.contains(topic)                      ? Outcome::no_topic
                              : bad                                          ? Outcome::refused
                                                                             : Outcome::stored;
      if (silent) continue;
      queue.erase(queue.begin(), end);
      hopeless_batches[topic] -= given_up;
      for (const Record& record : batch) {
        if (outcome == Outcome::stored) stored[topic].push_back(record.value);
        handler_->on_report({record.tag, outcome, false, "the reason", 0, {}, bytes, batch.size() == 1, given_up});
      }
      if (outcome == Outcome::stored) begun_.insert(topic);
      if ((outcome == Outcome::refused || outcome == Outcome::too_large) && ends_) end_producer();
    }
  }
  void end_producer() {
    if (handler_ && !std::exchange(ended_, true)) handler_->on_end("fatal");
  }

  std::map<std::string, Values> stored;
  std::set<std::string> missing, offline;
  std::map<std::string, int> hopeless_batches;  // the next ones of a topic, which use up their retries
  size_t topic_bytes_max = SIZE_MAX;
  ptrdiff_t batch_max = 5000;
  bool up = true, silent = false, refuses_all = false;

 private:
  struct Record {
    std::string value;
    void* tag;
    size_t size() const { return value.size() + 64; }
  };
  struct Producer : port::KafkaProducer {
    explicit Producer(KafkaModel& of) : model(of) {}
    ~Producer() override {
      model.queues_.clear();
      model.handler_ = nullptr;
    }
    std::optional<port::KafkaReport> produce(const port::KafkaRecord& record) override {
      model.queues_[record.topic].push_back({std::string(record.value), record.tag});
      return std::nullopt;
    }
    std::optional<int32_t> partition_of(const std::string& /*topic*/, ByteView /*key*/) override { return 0; }
    void recall() override {
      for (const auto& [topic, queue] : std::exchange(model.queues_, {}))
        for (const Record& record : queue) model.handler_->on_report({record.tag, Outcome::interrupted});
    }
    void ask_retention(const std::string& topic) override { model.handler_->on_retention(topic, std::nullopt); }
    KafkaModel& model;
  };
  std::map<std::string, std::vector<Record>> queues_;
  port::KafkaHandler* handler_ = nullptr;
  std::set<std::string> begun_;
  size_t batch_limit_ = 0;
  bool ends_ = false, ended_ = false;
};

struct KafkaUpstreamTest : testing::Test {
  test::ManualLoop loop;
  test::ManualDisk disk{loop};
  test::MemoryStore store;
  commit::Committer committer{loop, disk, store};
  test::LineSource source;
  KafkaModel kafka;
  KafkaUpstreamOptions options{.name = "k"};
  std::unique_ptr<DeliveryDriver> upstream;

  void start() {
    upstream.reset();
    upstream = std::make_unique<DeliveryDriver>(DeliveryOptions{.name = "k"},
                                                std::make_unique<KafkaUpstream>(options, loop, kafka), store, committer,
                                                std::vector<port::EventSource*>{&source});
    upstream->start();
  }
  void run(Duration time, Duration round_trip = 20ms) {
    for (; time > Duration::zero(); time -= round_trip) {
      loop.advance(round_trip);
      kafka.step();
    }
  }
  /// Adds numbered lines as one block. Returns the good ones.
  Values add(const std::string& category, int first, int count, const std::function<bool(int)>& bad = nullptr) {
    Values good;
    std::string lines;
    for (int n = first; n < first + count; ++n) {
      const std::string line = (bad && bad(n) ? "bad " : "good ") + std::to_string(n);
      if (line.starts_with("good")) good.push_back(line);
      lines += (lines.empty() ? "" : "\n") + line;
    }
    source.add(1, category, lines);
    return good;
  }
  uint64_t dead() const {
    uint64_t sum = 0;
    for (const auto& letter : source.letters) sum += count_newlines(letter.payload);
    return sum;
  }
  std::string pause_reason() const { return upstream->status().receivers.at(0).pause_reason; }
};

TEST_F(KafkaUpstreamTest, a_cursor_moves_only_with_reports) {
  const Values good = add("a", 0, 3);
  kafka.silent = true;
  start();
  run(31s);
  EXPECT_TRUE(source.settled_at.empty());
  EXPECT_TRUE(pause_reason().contains("no delivery report"));
  kafka.silent = false;
  run(1s);
  EXPECT_EQ(kafka.stored["a"], good);
  EXPECT_EQ(source.delivered, 3U);
  EXPECT_EQ(source.far_at[1], 21U);
  EXPECT_EQ(pause_reason(), "");
}

TEST_F(KafkaUpstreamTest, a_slow_link_with_a_full_window_repeats_nothing) {
  start();
  add("a", 0, 1);
  run(1s);
  kafka.silent = true;
  for (int n = 1; n <= 30; ++n) {
    add("a", n, 1);
    run(100ms);
  }
  kafka.silent = false;
  kafka.batch_max = 1;
  run(200s, 5s);
  EXPECT_EQ(source.delivered, 31U);
  EXPECT_EQ(source.maybe_duplicate, 0U);
}

TEST_F(KafkaUpstreamTest, files_of_one_category_keep_their_order) {
  source.add(9, "a", "rotated");
  source.add(2, "a", "new");
  start();
  run(1s);
  EXPECT_EQ(kafka.stored["a"], (Values{"rotated", "new"}));
}

TEST_F(KafkaUpstreamTest, no_event_is_sent_before_its_mark_is_on_disk) {
  add("a", 0, 3);
  disk.hold();
  start();
  run(2s);
  EXPECT_TRUE(kafka.stored.empty());
  disk.release();
  run(1s);
  EXPECT_EQ(kafka.stored["a"].size(), 3U);
}

TEST_F(KafkaUpstreamTest, a_restart_counts_exactly_the_events_that_were_in_flight) {
  add("a", 0, 3);
  kafka.silent = true;
  start();
  run(1s);
  upstream.reset();
  kafka.silent = false;
  source.open = {{.stream = StreamId{1}}};
  source.begin_at(1, 0);
  add("a", 0, 8);
  start();
  run(1s);
  EXPECT_EQ(source.maybe_duplicate, 3U);
  EXPECT_EQ(source.delivered, 8U);
}

TEST_F(KafkaUpstreamTest, a_bad_event_costs_only_itself_and_the_others_keep_their_order) {
  kafka.batch_max = 64;
  const Values good = add("a", 0, 200, [](int n) { return n % 10 == 3; });
  start();
  run(30s);
  EXPECT_EQ(dead(), 20U);
  EXPECT_EQ(source.delivered, 180U);
  EXPECT_EQ(kafka.stored["a"], good);
}

TEST_F(KafkaUpstreamTest, a_topic_that_refuses_everything_keeps_its_backlog) {
  kafka.refuses_all = true;
  add("a", 0, 500);
  start();
  run(5min, 200ms);
  EXPECT_EQ(dead(), post::kRefusalsMax);
  EXPECT_EQ(pause_reason(), "topic a: the reason");
  kafka.refuses_all = false;
  run(5s);
  EXPECT_EQ(source.delivered, 500 - post::kRefusalsMax);
}

TEST_F(KafkaUpstreamTest, good_events_pass_a_long_run_of_bad_ones) {
  add("a", 0, 1100, [](int n) { return n < 1000; });
  const Values other = add("b", 0, 5);
  start();
  run(1s, 3ms);
  EXPECT_EQ(kafka.stored["b"], other);
  run(10s, 3ms);
  EXPECT_EQ(dead(), 1000U);
  EXPECT_EQ(source.delivered, 105U);
}

TEST_F(KafkaUpstreamTest, a_missing_topic_keeps_its_events_also_while_another_one_works) {
  kafka.missing = {"a"};
  add("a", 0, 100);
  start();
  run(5min, 200ms);
  EXPECT_EQ(dead(), 0U);
  const Values good = add("b", 0, 5);
  run(1s);
  EXPECT_EQ(kafka.stored["b"], good);
  run(11s);
  kafka.missing = {};
  run(20s);
  EXPECT_EQ(dead(), 0U);
  EXPECT_EQ(kafka.stored["a"].size(), 100U);
  EXPECT_EQ(source.delivered, 105U);
}

TEST_F(KafkaUpstreamTest, an_event_above_the_maximum_is_never_sent) {
  options.producer.batch_bytes = 1024;
  source.add(1, "a", "one\n" + std::string(1000, 'x') + "\ntwo");
  start();
  run(1s);
  EXPECT_EQ(kafka.stored["a"], (Values{"one", "two"}));
  EXPECT_EQ(dead(), 1U);
  EXPECT_EQ(source.delivered, 2U);
}

TEST_F(KafkaUpstreamTest, a_topic_with_a_low_limit_keeps_its_order) {
  options.records.key = "{category}";
  kafka.topic_bytes_max = 100'000;
  kafka.batch_max = 4000;  // so the rest of a round is a second batch, which is below the limit
  Values good = add("a", 0, 20'000);
  source.add(1, "a", std::string(150'000, 'x'));
  for (std::string& line : add("a", 20'000, 10'000)) good.push_back(std::move(line));
  start();
  run(1min);
  EXPECT_TRUE(kafka.stored["a"] == good);
  EXPECT_EQ(dead(), 1U);
  EXPECT_EQ(source.maybe_duplicate, 0U);
}

TEST_F(KafkaUpstreamTest, a_topic_that_waits_for_a_failover_leaves_the_window_to_others_and_repeats_nothing) {
  start();
  Values good = add("a", 0, 1);
  run(1s);
  kafka.offline = {"a"};
  for (int n = 1; n <= 50; ++n) {
    good.push_back(add("a", n, 1).front());
    run(60ms);
  }
  const Values other = add("b", 0, 5);
  run(4s);
  EXPECT_EQ(kafka.stored["b"], other);
  EXPECT_TRUE(pause_reason().starts_with("topic a: "));
  run(15s);
  kafka.offline = {};
  run(2s);
  EXPECT_EQ(kafka.stored["a"], good);
  EXPECT_EQ(upstream->status().receivers.at(0).connects, 1U);
}

TEST_F(KafkaUpstreamTest, no_batch_overtakes_one_whose_retries_are_used_up) {
  options.records.key = "{category}";
  start();
  Values good = add("a", 0, 1);
  run(1s);
  kafka.batch_max = 1;
  kafka.hopeless_batches["a"] = 1;
  for (std::string& line : add("a", 1, 5)) good.push_back(std::move(line));
  run(10s);
  EXPECT_EQ(kafka.stored["a"], good);
}

TEST_F(KafkaUpstreamTest, a_topic_that_keeps_using_up_its_retries_ends_only_one_producer) {
  options.records.key = "{category}";
  kafka.batch_max = 1;
  kafka.hopeless_batches["a"] = 5;
  const Values good = add("a", 0, 5), other = add("b", 0, 5);
  start();
  run(2min);
  EXPECT_EQ(kafka.stored["a"], good);
  EXPECT_EQ(kafka.stored["b"], other);
  EXPECT_EQ(upstream->status().receivers.at(0).connects, 2U);
}

TEST_F(KafkaUpstreamTest, the_number_of_topics_in_use_has_a_limit) {
  options.topics_max = 10;
  for (int n = 0; n < 200; ++n) add("c" + std::to_string(n), n, 1);
  start();
  run(10s);
  EXPECT_EQ(source.delivered, 200U);
  EXPECT_EQ(source.maybe_duplicate, 0U);
  EXPECT_LT(upstream->metrics().back().value, 10U + 16);
}

TEST_F(KafkaUpstreamTest, seeded_faults_lose_no_event_and_change_no_order) {
  Random random(7);
  std::map<std::string, Values> expected;
  uint64_t all = 0;
  start();
  for (int round = 0; round < 300; ++round) {
    const std::string topic = "t" + std::to_string(random.next() % 3);
    const int count = 1 + static_cast<int>(random.next() % 40);
    for (std::string& line : add(topic, static_cast<int>(all), count, [&](int) { return random.next() % 50 == 0; }))
      expected[topic].push_back(std::move(line));
    all += count;
    kafka.up = random.next() % 5 != 0;
    kafka.silent = random.next() % 5 == 0;
    if (random.next() % 20 == 0) kafka.end_producer();
    run(random.next() % 30 == 0 ? 70s : 1s, 100ms);
  }
  kafka.up = true;
  kafka.silent = false;
  run(2min, 50ms);
  EXPECT_EQ(kafka.stored, expected);
  EXPECT_EQ(source.delivered + dead(), all);
}

TEST(KafkaTopicName, different_categories_get_different_names) {
  EXPECT_EQ(kafka_topic_name("app.v2/x-1_"), "app.v2.x-1_");
  const std::set<std::string> names = {kafka_topic_name("заказы"),
                                       kafka_topic_name("оплаты"),
                                       kafka_topic_name("a b"),
                                       kafka_topic_name("a_b"),
                                       kafka_topic_name(std::string(300, 'a')),
                                       kafka_topic_name(std::string(301, 'a'))};
  EXPECT_EQ(names.size(), 6U);
  for (const std::string& name : names) EXPECT_EQ(kafka_topic_name(name), name);
}

}  // namespace
}  // namespace ph::relay
