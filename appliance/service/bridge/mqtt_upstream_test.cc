// MqttUpstream against a model of an MQTT broker, with lost connections, killed processes and power cuts.
#include "service/bridge/mqtt_upstream.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <deque>
#include <map>
#include <set>

#include "base/log.h"
#include "service/events/packed.h"
#include "store/spool/parking_source.h"
#include "support/foreign_broker.h"
#include "support/line_source.h"
#include "support/manual_loop.h"
#include "support/memory_dead_letters.h"
#include "support/memory_files.h"
#include "support/memory_network.h"
#include "support/memory_store.h"
#include "support/plain_crypto.h"

namespace ph::relay {
namespace {

using Reaction = test::ForeignBroker::Reaction;
using testing::ElementsAre;
using testing::HasSubstr;

const port::Endpoint kBrokerAddress{"broker", 1883};
const NodeId kHere = *NodeId::from_bytes("0123456789abcdef");

struct MqttUpstreamTest : testing::Test {
  test::ManualLoop loop;
  test::ManualDisk disk{loop};
  test::MemoryFiles files;
  test::MemoryStore store;
  test::MemoryFabric fabric;
  test::MemoryNetwork network{fabric, loop};
  test::PlainCrypto crypto;
  Random random{7};
  test::MemoryDeadLetters dead;
  test::ForeignBroker broker{network, loop, kBrokerAddress};
  MqttUpstreamOptions options;
  uint64_t appended = 0;
  bool room = true;  // for received messages
  test::MemoryFiles parking_disk;
  commit::DiskReserve parking_reserve{loop, parking_disk, "/", 1000};
  bool granted = false;

  // One process.
  std::unique_ptr<spool::SegmentLog> log, received;
  std::unique_ptr<commit::Committer> committer;
  std::unique_ptr<spool::LogRetention> retention;
  std::unique_ptr<spool::ParkingSource> source;
  std::unique_ptr<MqttUpstream> upstream;

  void SetUp() override {
    log_configure(LogLevel::off, false);
    files.make_directories("/data").value();
    options.name = "hq";
    options.brokers.push_back({"mqtt://broker:1883", kBrokerAddress, false, ""});
    options.client.client_id = "gw";
    options.messages["r"] = {.topic = "site1/{topic}", .broker = broker_id(kHere, "hq")};
  }
  void start() {
    log = spool::SegmentLog::open({"r", "/data/r", 1 << 20}, files, store, random).value();
    received = spool::SegmentLog::open({"in", "/data/in", 1 << 20}, files, store, random).value();
    committer = std::make_unique<commit::Committer>(loop, disk, store);
    retention = std::make_unique<spool::LogRetention>(*log, std::vector<std::string>{"hq"});
    spool::ParkingContext context{*log, *retention, loop, disk, files, store, dead, "/data", 1 << 20};
    context.reserve = &parking_reserve;
    source = spool::ParkingSource::open({.route = "r", .target = "hq"}, context).value();
    auto queue = std::make_unique<BridgeQueue>(BridgeQueueOptions{.name = "hq",
                                                                  .broker = broker_id(kHere, "hq"),
                                                                  .topics = {{"#", "hq/{topic}", ""}},
                                                                  .room = [this] { return room; }},
                                               *received, loop, store, *committer);
    upstream = std::make_unique<MqttUpstream>(options, loop, network, store, *committer, crypto,
                                              std::vector<port::EventSource*>{source.get()}, std::move(queue));
    upstream->load().value();
    upstream->start();
  }
  /// Ends the process at any moment. Jobs of the disk that have not begun never run.
  void kill() {
    disk.drop();
    upstream.reset();
    source.reset();
    retention.reset();
    committer.reset();
    log.reset();
    received.reset();
    loop.run_posted();
  }
  ~MqttUpstreamTest() override { kill(); }
  void append(size_t count, uint8_t qos = 1, const std::string& topic = "t", bool retain = false) {
    for (size_t i = 0; i < count; ++i) {
      event::Block b;
      b.kind = event::BlockKind::message;
      b.category = "c";
      b.topic = topic;
      b.qos = qos;
      b.retain = retain;
      b.events = 1;
      b.id = {kHere, StreamId{1}, appended, appended + 1};
      b.payload = Slice(std::to_string(appended++));
      b.accepted_at = loop.wall_now();
      log->append(Slice(event::encode(b)), 1, b.accepted_at);
    }
    committer->touch(*log);
  }
  void append_lines(const std::string& lines) {
    event::Block b;
    b.category = "c";
    b.events = count_newlines(lines);
    b.id = {kHere, StreamId{2}, 0, lines.size()};
    b.payload = Slice(std::string(lines));
    b.accepted_at = loop.wall_now();
    log->append(Slice(event::encode(b)), b.events, b.accepted_at);
    committer->touch(*log);
  }
  void deny(const std::string& prefix) {
    broker.answer = [this, prefix](const mqtt::Publish& m) {
      return !granted && m.topic.starts_with(prefix) ? mqtt::ReasonCode::not_authorized : mqtt::ReasonCode::success;
    };
  }
  /// Returns the first arrival of each message.
  std::vector<std::string> arrivals() const {
    std::set<std::string> seen;
    std::vector<std::string> out;
    for (const std::string& m : broker.delivered)
      if (seen.insert(m).second) out.push_back(m);
    return out;
  }
  /// Passes the time in steps that are shorter than all pauses of the bridge.
  void run_finely(Duration time) {
    for (; time > Duration::zero(); time -= 5ms) loop.advance(5ms);
  }
  void run(Duration time = 5s) {
    for (int i = 0; i < 100; ++i) loop.advance(time / 100);
  }
  std::vector<std::string> expected(size_t count, size_t from = 0) const {
    std::vector<std::string> out;
    for (size_t i = from; i < count; ++i) out.push_back("site1/t " + std::to_string(i));
    return out;
  }
  /// Returns "topic payload" of all stored messages of the broker.
  std::vector<std::string> stored() {
    std::vector<std::string> out;
    auto cursor = received->read_from(received->first_sequence());
    while (auto record = cursor->next().value()) {
      const event::Block block = event::decode(record->block).value();
      out.push_back(block.topic + " " + std::string(block.payload.view()));
    }
    return out;
  }
};

TEST_F(MqttUpstreamTest, publishes_under_the_topic_of_its_route_and_moves_the_cursor) {
  start();
  append(1000);
  append(10, 2);
  run();
  EXPECT_EQ(broker.delivered, expected(1010));
  EXPECT_EQ(source->counters().delivered, 1010U);
  EXPECT_EQ(source->counters().queued, 0U);
  EXPECT_EQ(source->counters().maybe_duplicate, 0U);
  EXPECT_EQ(upstream->status().receivers[0].state, link::ReceiverState::ready);
  EXPECT_EQ(upstream->status().unacked_events, 0U);
}

TEST_F(MqttUpstreamTest, events_wait_while_the_broker_is_away) {
  start();
  run(100ms);
  broker.cut();
  append(20);
  run(50ms);
  EXPECT_EQ(broker.delivered.size(), 0U);
  run();
  EXPECT_EQ(broker.delivered, expected(20));
}

TEST_F(MqttUpstreamTest, continues_after_a_restart_with_a_full_outbox) {
  broker.react = [](const mqtt::Publish&) { return Reaction::ignore; };
  start();
  append(bridge::Outbox::kMessagesMax + 1000);
  run();
  ASSERT_GE(upstream->status().unacked_events, bridge::Outbox::kMessagesMax);
  kill();
  broker.react = [](const mqtt::Publish&) { return Reaction::accept; };
  start();
  run();
  EXPECT_EQ(broker.delivered.size(), appended);
  EXPECT_EQ(source->counters().delivered, appended);
}

/// QoS 2 delivers each message once and in order, whatever ends when, as long as the broker keeps its session.
TEST_F(MqttUpstreamTest, qos_2_delivers_once_over_killed_processes_and_power_cuts) {
  for (uint64_t seed = 1; seed <= 10; ++seed) {
    Random chance(seed);
    const size_t before = broker.delivered.size();
    const uint64_t first = appended;
    start();
    while (appended < first + 300) {
      append(1 + chance.below(40), 2);
      run(std::chrono::milliseconds(1 + chance.below(30)));
      if (chance.chance(0.2)) broker.cut();
      if (!chance.chance(0.3)) continue;
      // Appended events are acknowledged to nobody before they are durable; wait for that.
      while (log->durable_end() < appended) loop.advance(1ms);
      for (uint64_t steps = chance.below(60); steps > 0; --steps) loop.run_one();
      kill();
      if (chance.chance(0.5)) {
        files.cut_power();
        store.cut_power(chance);
      }
      start();
    }
    run(30s);
    const std::vector<std::string> got(broker.delivered.begin() + static_cast<ptrdiff_t>(before),
                                       broker.delivered.end());
    std::vector<std::string> wanted;
    for (uint64_t i = first; i < appended; ++i) wanted.push_back("site1/t " + std::to_string(i));
    ASSERT_EQ(got, wanted) << "seed " << seed;
    kill();
  }
}

TEST_F(MqttUpstreamTest, qos_2_repeats_no_lines_of_a_block_that_is_partly_complete) {
  options.messages["r"].qos = 2;
  bool full = true;
  broker.answer = [&](const mqtt::Publish& m) {
    return full && std::stoi(std::string(m.payload)) >= 260 ? mqtt::ReasonCode::quota_exceeded
                                                            : mqtt::ReasonCode::success;
  };
  start();
  std::vector<std::string> wanted;
  for (uint64_t i = 0; i < 3; ++i) {
    event::Block b;
    b.category = "c";
    b.events = 100;
    std::string lines;
    for (int line = 0; line < 100; ++line) {
      wanted.push_back("site1/c " + std::to_string(wanted.size()));
      lines += std::to_string(wanted.size() - 1) + "\n";
    }
    b.id = {kHere, StreamId{1}, i * 1000, i * 1000 + lines.size()};
    b.payload = Slice(std::move(lines));
    b.accepted_at = loop.wall_now();
    log->append(Slice(event::encode(b)), b.events, b.accepted_at);
  }
  committer->touch(*log);
  run();
  EXPECT_EQ(broker.delivered.size(), 260U);
  kill();
  full = false;
  start();
  run();
  EXPECT_EQ(broker.delivered, wanted);
}

/// QoS 1 loses nothing, and counts what may have arrived twice.
TEST_F(MqttUpstreamTest, qos_1_loses_nothing_and_counts_repetitions) {
  Random chance(5);
  start();
  for (int round = 0; round < 60; ++round) {
    append(1 + chance.below(40));
    run(std::chrono::milliseconds(1 + chance.below(30)));
    if (chance.chance(0.3)) broker.cut();
    if (chance.chance(0.1)) broker.forget_session();
    if (!chance.chance(0.2)) continue;
    while (log->durable_end() < appended) loop.advance(1ms);
    kill();
    start();
  }
  run(30s);
  std::map<std::string, size_t> times;
  for (const std::string& m : broker.delivered) ++times[m];
  EXPECT_EQ(times.size(), appended);
  EXPECT_LE(broker.delivered.size() - times.size(), source->counters().maybe_duplicate);
}

TEST_F(MqttUpstreamTest, a_lost_session_loses_no_message) {
  start();
  append(50, 2);
  run(20ms);
  broker.forget_session();
  run();
  std::vector<std::string> got = broker.delivered;
  std::ranges::sort(got);
  got.erase(std::ranges::unique(got).begin(), got.end());
  EXPECT_EQ(got.size(), 50U);
  EXPECT_LE(broker.delivered.size() - got.size(), source->counters().maybe_duplicate);
}

TEST_F(MqttUpstreamTest, refused_messages_become_dead_letters_and_hold_no_others) {
  broker.answer = [](const mqtt::Publish& m) {
    return m.payload == "3"   ? mqtt::ReasonCode::topic_name_invalid
           : m.payload == "5" ? mqtt::ReasonCode::payload_format_invalid
                              : mqtt::ReasonCode::success;
  };
  start();
  append(5, 1);
  append(5, 2);
  run();
  EXPECT_EQ(broker.delivered.size(), 8U);
  ASSERT_EQ(dead.letters.size(), 2U);
  EXPECT_EQ(dead.letters[0].reason, "topic_name_invalid");
  EXPECT_EQ(dead.letters[1].reason, "payload_format_invalid");
  EXPECT_EQ(source->counters().dead_lettered, 2U);
  EXPECT_EQ(source->counters().delivered, 8U);
}

TEST_F(MqttUpstreamTest, a_spool_that_cannot_park_waits_for_the_grant_or_for_room) {
  parking_disk.capacity = 0;
  broker.answer = [this](const mqtt::Publish& m) {
    const bool denied = m.payload == "8" || (m.payload == "3" && !granted);
    return denied ? mqtt::ReasonCode::not_authorized : mqtt::ReasonCode::success;
  };
  const auto wait = [this] {
    for (int second = 0; second < 40; ++second) {
      loop.advance(1s);
      run();
    }
  };
  start();
  append(5, 1);
  wait();
  append(5, 1);
  wait();
  EXPECT_EQ(upstream->status().receivers[0].held_streams, 1U);
  EXPECT_LT(broker.delivered.size(), 5U);
  granted = true;
  wait();
  EXPECT_EQ(upstream->status().receivers[0].held_streams, 1U);
  parking_disk.capacity = 1 << 30;
  wait();
  EXPECT_EQ(source->queues().all().size(), 1U);
  EXPECT_EQ(arrivals().size(), broker.delivered.size());
  EXPECT_EQ(source->counters().delivered + source->counters().queued, 10U);
  EXPECT_GE(source->counters().delivered, 7U);
  EXPECT_TRUE(dead.letters.empty());
}

TEST_F(MqttUpstreamTest, denied_topics_wait_and_arrive_once_and_in_order_over_power_cuts) {
  options.messages["r"].qos = 2;
  deny("site1/c");
  for (uint64_t seed = 1; seed <= 20; ++seed) {
    Random chance(seed);
    broker.delivered.clear();
    broker.connack.properties.receive_maximum = static_cast<uint16_t>(1 + chance.below(200));
    std::map<std::string, std::vector<std::string>> wanted, got;
    start();
    for (const bool access : {false, true}) {
      granted = access;
      for (int round = 0; round < 30; ++round) {
        for (uint64_t n = chance.below(20); n > 0; --n) {
          const std::string topic = std::array{"t", "c", "c2"}[chance.below(3)], number = std::to_string(appended);
          wanted["site1/" + topic].push_back(number);
          if (topic == "c") wanted["site1/c"].push_back("after" + std::to_string(appended++));
          topic == "c" ? append_lines(number + "\nafter" + number + "\n") : append(1, 2, topic);
        }
        while (log->pending_bytes() > 0 || log->committing()) loop.advance(1ms);
        run(std::chrono::milliseconds(chance.below(chance.chance(0.2) ? 2000 : 20)));
        if (chance.chance(0.1)) broker.cut();
        if (!chance.chance(0.3)) continue;
        for (uint64_t steps = chance.below(60); steps > 0; --steps) loop.run_one();
        kill();
        files.cut_power();
        store.cut_power(chance);
        start();
      }
      run(60s);
      if (!granted) {
        ASSERT_EQ(broker.delivered.size(), wanted["site1/t"].size()) << "seed " << seed;
      }
      EXPECT_EQ(upstream->status().receivers[0].pause_reason.contains("topic site1/c: not_authorized"), !granted);
    }
    for (const std::string& m : broker.delivered) got[m.substr(0, m.find(' '))].push_back(m.substr(m.find(' ') + 1));
    ASSERT_EQ(got, wanted) << "seed " << seed;
    ASSERT_EQ(source->counters().delivered, source->counters().in);
    kill();
  }
}

TEST_F(MqttUpstreamTest, more_denied_topics_than_parked_queues_lose_nothing) {
  deny("site1/no");
  start();
  for (int i = 0; i < 2000; ++i) append(1, 2, "no/" + std::to_string(i));
  append(10);
  run();
  EXPECT_EQ(broker.delivered, expected(2010, 2000));
  granted = true;
  run(60s);
  EXPECT_EQ(broker.delivered.size(), 2010U);
  EXPECT_EQ(arrivals().size(), 2010U);
}

TEST_F(MqttUpstreamTest, messages_that_pass_a_denied_one_are_not_repeated) {
  deny("site1/t");
  start();
  append(300, 2);
  run();
  broker.answer = [this](const mqtt::Publish& m) {
    return !granted && m.payload == "7" ? mqtt::ReasonCode::not_authorized : mqtt::ReasonCode::success;
  };
  run(60s);
  ASSERT_GT(broker.delivered.size(), 7U);
  kill();
  granted = true;
  start();
  run();
  EXPECT_THAT(broker.delivered, testing::UnorderedElementsAreArray(expected(300)));
}

TEST_F(MqttUpstreamTest, a_topic_that_is_denied_with_disconnect_waits_too) {
  broker.react = [this](const mqtt::Publish& m) {
    return !granted && m.topic == "site1/t" ? Reaction::refuse : Reaction::accept;
  };
  start();
  append(20, 2);
  append(1, 2, "good");
  run_finely(20s);
  EXPECT_THAT(std::exchange(broker.delivered, {}), ElementsAre("site1/good 20"));
  granted = true;
  run_finely(40s);
  EXPECT_EQ(broker.delivered, expected(20));
}

TEST_F(MqttUpstreamTest, the_text_of_a_refusal_is_only_among_the_answers_and_in_dead_letters) {
  auto code = mqtt::ReasonCode::quota_exceeded;
  broker.answer = [&](const mqtt::Publish&) { return code; };
  broker.refusal_text = "a quote";
  start();
  append(1);
  run(60s);
  const UpstreamStatus status = upstream->status();
  EXPECT_EQ(status.receivers[0].pause_reason, "messages refused: quota_exceeded");
  EXPECT_FALSE(status.receivers[0].last_error.contains("a quote"));
  EXPECT_THAT(status.answers, ElementsAre(HasSubstr("a quote")));
  code = mqtt::ReasonCode::payload_format_invalid;
  run(60s);
  ASSERT_EQ(dead.letters.size(), 1U);
  EXPECT_EQ(dead.letters[0].reason, "payload_format_invalid; the server says: a quote");
}

TEST_F(MqttUpstreamTest, a_full_broker_gets_its_messages_later) {
  bool full = true;
  broker.answer = [&](const mqtt::Publish&) {
    return full ? mqtt::ReasonCode::quota_exceeded : mqtt::ReasonCode::success;
  };
  start();
  append(10);
  run(60s);
  EXPECT_TRUE(dead.letters.empty());
  EXPECT_THAT(upstream->status().receivers[0].pause_reason, HasSubstr("quota_exceeded"));
  full = false;
  run();
  EXPECT_EQ(broker.delivered.size(), 10U);
  EXPECT_EQ(upstream->status().receivers[0].pause_reason, "");
}

TEST_F(MqttUpstreamTest, many_messages_refused_at_once_are_one_attempt) {
  bool failing = true;
  broker.answer = [&](const mqtt::Publish&) {
    return failing ? mqtt::ReasonCode::unspecified_error : mqtt::ReasonCode::success;
  };
  start();
  append(20);
  run(5s);
  EXPECT_TRUE(dead.letters.empty());
  failing = false;
  run();
  EXPECT_EQ(broker.delivered.size(), 20U);
}

TEST_F(MqttUpstreamTest, keeps_the_limits_of_the_broker) {
  broker.connack.properties.receive_maximum = 3;
  broker.connack.properties.maximum_packet_size = 40;
  broker.connack.properties.maximum_qos = 1;
  broker.connack.properties.topic_alias_maximum = 1;
  size_t most = 0, aliased = 0;
  broker.answer = [&](const mqtt::Publish& m) {
    EXPECT_EQ(m.qos, 1);
    most = std::max<size_t>(most, m.payload.size());
    aliased += m.topic.empty() ? 1 : 0;
    return mqtt::ReasonCode::success;
  };
  start();
  append(10, 2);
  append(1, 1, std::string(60, 't'));
  run();
  EXPECT_EQ(broker.delivered.size(), 10U);
  EXPECT_EQ(aliased, 9U);
  ASSERT_EQ(dead.letters.size(), 1U);
  EXPECT_EQ(dead.letters[0].reason, "packet_too_large");
}

TEST_F(MqttUpstreamTest, a_refused_login_is_the_cause_in_the_status) {
  broker.connack.reason = mqtt::ReasonCode::use_another_server;
  broker.connack.properties.server_reference = "other:1883";
  start();
  run(1s);
  EXPECT_EQ(upstream->status().receivers[0].last_error, "refused: use_another_server; the broker refers to other:1883");
  EXPECT_GT(upstream->status().receivers[0].failures, 1U);
}

/// Messages of the broker are stored before they are acknowledged, those with QoS 2 once.
TEST_F(MqttUpstreamTest, stores_what_the_broker_sends_over_killed_processes) {
  options.client.subscriptions = {{"#", 2}};
  size_t sent = 0;
  for (uint64_t seed = 1; seed <= 8; ++seed) {
    Random chance(seed);
    start();
    for (int round = 0; round < 30; ++round) {
      for (uint64_t n = chance.below(10); n > 0; --n) broker.publish("a", std::to_string(sent++), 2);
      run(std::chrono::milliseconds(1 + chance.below(20)));
      if (chance.chance(0.2)) broker.cut();
      if (!chance.chance(0.2)) continue;
      for (uint64_t steps = chance.below(40); steps > 0; --steps) loop.run_one();
      kill();
      if (chance.chance(0.5)) {
        files.cut_power();
        store.cut_power(chance);
      }
      start();
    }
    run(30s);
    EXPECT_EQ(broker.unacknowledged(), 0U);
    std::vector<std::string> wanted;
    for (size_t i = 0; i < sent; ++i) wanted.push_back("hq/a " + std::to_string(i));
    ASSERT_EQ(stored(), wanted) << "seed " << seed;
    kill();
  }
}

TEST_F(MqttUpstreamTest, drops_messages_with_qos_0_while_others_wait_for_the_disk) {
  options.client.subscriptions = {{"#", 1}};
  start();
  run(1s);
  room = false;
  broker.publish("a", "0", 1);
  run(10ms);
  broker.publish("a", "1", 0);
  run(10ms);
  room = true;
  run();
  EXPECT_THAT(stored(), ElementsAre("hq/a 0"));
}

TEST_F(MqttUpstreamTest, a_message_of_a_lost_session_does_not_keep_its_packet_id) {
  options.client.subscriptions = {{"#", 2}};
  start();
  run(1s);
  room = false;
  broker.publish("a", "0", 2);
  run(100ms);
  broker.forget_session();
  run();
  room = true;
  run();
  kill();
  start();
  run(1s);
  broker.publish("a", "1", 2);  // with the same packet id
  run(1s);
  EXPECT_THAT(stored(), ElementsAre("hq/a 0", "hq/a 1"));
  EXPECT_EQ(broker.unacknowledged(), 0U);
}

TEST_F(MqttUpstreamTest, removes_subscriptions_that_are_no_longer_configured) {
  options.client.subscriptions = {{"a/#", 1}, {"b", 1}};
  start();
  run(1s);
  upstream->stop();
  run(1s);
  kill();
  options.client.subscriptions = {{"b", 1}};
  start();
  run(1s);
  EXPECT_THAT(broker.unsubscribed, ElementsAre("a/#"));
}

TEST_F(MqttUpstreamTest, an_orderly_stop_repeats_nothing) {
  start();
  for (int i = 0; i < 10; ++i) {
    append(300);
    run(7ms);
    upstream->finish();
    while (!upstream->drained()) loop.advance(1ms);
    while (log->durable_end() < appended) loop.advance(1ms);
    upstream->stop();
    run(100ms);
    kill();
    start();
  }
  run(10s);
  EXPECT_EQ(broker.delivered, expected(3000));
  EXPECT_EQ(source->counters().maybe_duplicate, 0U);
}

TEST_F(MqttUpstreamTest, abandons_the_messages_of_a_stream_that_has_ended) {
  struct EndingSource final : test::LineSource {
    void on_closed(std::move_only_function<void(StreamId)> callback) override { closed = std::move(callback); }
    std::move_only_function<void(StreamId)> closed;
  };
  EndingSource lines;
  options.messages[lines.route()] = options.messages["r"];
  committer = std::make_unique<commit::Committer>(loop, disk, store);
  const auto open = [&] {
    upstream = std::make_unique<MqttUpstream>(options, loop, network, store, *committer, crypto,
                                              std::vector<port::EventSource*>{&lines}, nullptr);
    upstream->load().value();
    upstream->start();
  };
  broker.react = [](const mqtt::Publish&) { return Reaction::ignore; };
  open();
  lines.add(5, "c", "a\nb");
  run(1s);
  upstream.reset();
  broker.react = [](const mqtt::Publish&) { return Reaction::accept; };
  lines.open.emplace_back().stream = StreamId{5};
  open();
  EXPECT_EQ(upstream->status().unacked_events, 2U);
  lines.closed(StreamId{5});
  run();
  EXPECT_EQ(upstream->status().unacked_events, 0U);
  upstream.reset();
}

TEST_F(MqttUpstreamTest, messages_of_the_broker_are_not_returned_to_it) {
  start();
  event::Block b;
  b.kind = event::BlockKind::message;
  b.category = "c";
  b.topic = "t";
  b.events = 1;
  b.id = {broker_id(kHere, "hq"), StreamId{9}, 0, 1};
  log->append(Slice(event::encode(b)), 1, loop.wall_now());
  append(1);
  run();
  EXPECT_EQ(broker.delivered, expected(1));
  EXPECT_EQ(source->counters().queued, 0U);
  EXPECT_EQ(upstream->status().looped, 1U);
}

// --- brokers with limits that they do not announce

TEST_F(MqttUpstreamTest, version_3_has_one_message_with_qos_2_in_flight) {
  options.client.version = mqtt::Version::v311;
  broker.limits.unreleased_max = 1;
  start();
  for (int i = 0; i < 20; ++i) append(5, i % 3 == 0 ? 1 : 2);
  run_finely(5s);
  EXPECT_EQ(broker.delivered, expected(100));
}

TEST_F(MqttUpstreamTest, retained_values_keep_their_order_over_a_lost_connection) {
  broker.react = [](const mqtt::Publish& m) { return m.payload == "1" && !m.dup ? Reaction::close : Reaction::accept; };
  start();
  append(2, 1, "t", true);
  while (broker.connects == 0 || broker.connected()) loop.advance(1ms);
  append(2, 1, "t", true);
  run();
  EXPECT_EQ(arrivals(), expected(4));
  EXPECT_EQ(broker.retained["site1/t"], "3");
}

TEST_F(MqttUpstreamTest, a_delayed_message_does_not_replace_a_newer_retained_value) {
  bool refused = false;
  broker.answer = [&](const mqtt::Publish&) {
    return std::exchange(refused, true) ? mqtt::ReasonCode::success : mqtt::ReasonCode::quota_exceeded;
  };
  start();
  append(3, 1, "t", true);
  run();
  EXPECT_EQ(broker.delivered.size(), 3U);
  EXPECT_EQ(broker.retained["site1/t"], "2");
}

TEST_F(MqttUpstreamTest, missing_acknowledgements_end_the_connection_and_lower_the_rate) {
  broker.limits.per_second = 100;
  start();
  append(300);
  run_finely(20s);
  EXPECT_EQ(broker.delivered.size(), 100U);
  EXPECT_THAT(upstream->status().receivers[0].pause_reason, HasSubstr("does not acknowledge"));
  run_finely(15s);
  EXPECT_EQ(broker.delivered, expected(300));
  EXPECT_EQ(broker.connects, 2U);
  EXPECT_EQ(upstream->status().receivers[0].pause_reason, "");
}

TEST_F(MqttUpstreamTest, a_rate_in_messages_or_bytes_is_spread_evenly) {
  bridge::Rate rate{.per_second = 100, .messages = true};
  options.rate = [&rate](WallTime) { return rate; };
  broker.limits.per_second = 100;
  start();
  append(300);
  run_finely(3200ms);
  EXPECT_EQ(broker.delivered, expected(300));
  rate = {.per_second = 0};
  append(100);
  run_finely(40s);
  EXPECT_EQ(broker.delivered.size(), 300U);
  rate = {.per_second = 170};  // a packet has 17 bytes
  run_finely(6s);
  EXPECT_NEAR(static_cast<double>(broker.delivered.size()), 355, 7);
  EXPECT_EQ(broker.connects, 1U);
}

TEST_F(MqttUpstreamTest, a_message_that_ends_the_connection_costs_only_itself) {
  options.client.version = mqtt::Version::v311;
  broker.react = [](const mqtt::Publish& m) { return m.topic.contains("no/") ? Reaction::close : Reaction::accept; };
  start();
  std::vector<std::string> good;
  for (int i = 0; i < 200; ++i) {
    if (i % 10 != 9) good.push_back("site1/t " + std::to_string(i));
    append(1, 1, i % 10 == 9 ? "no/" + std::to_string(i) : "t");
  }
  run_finely(20s);
  EXPECT_EQ(arrivals(), good);
  EXPECT_EQ(source->counters().dead_lettered, 20U);
  EXPECT_EQ(source->counters().delivered, 180U);
}

TEST_F(MqttUpstreamTest, bad_messages_in_a_row_cause_no_back_off_beside_subscriptions) {
  options.client.subscriptions = {{"a", 1}};
  broker.react = [](const mqtt::Publish& m) { return m.topic.contains("no/") ? Reaction::close : Reaction::accept; };
  start();
  for (int i = 0; i < 20; ++i) append(1, 1, "no/" + std::to_string(i));
  append(180);
  run_finely(20s);
  EXPECT_EQ(arrivals(), expected(200, 20));
  EXPECT_EQ(source->counters().dead_lettered, 20U);
}

TEST_F(MqttUpstreamTest, messages_that_the_broker_ignores_between_accepted_ones_become_dead_letters) {
  broker.react = [](const mqtt::Publish& m) { return m.payload.ends_with('5') ? Reaction::ignore : Reaction::accept; };
  start();
  append(20);
  run_finely(70s);
  EXPECT_EQ(source->counters().delivered, 18U);
  EXPECT_EQ(source->counters().dead_lettered, 2U);
}

TEST_F(MqttUpstreamTest, a_broker_that_closes_above_its_rate_causes_no_dead_letters) {
  std::deque<Instant> recent;
  broker.react = [&](const mqtt::Publish&) {
    while (!recent.empty() && loop.now() - recent.front() >= 1s) recent.pop_front();
    if (recent.size() == 10) return Reaction::refuse;
    recent.push_back(loop.now());
    return Reaction::accept;
  };
  options.client.version = mqtt::Version::v311;
  start();
  append(150);
  run_finely(60s);
  EXPECT_EQ(source->counters().delivered, 150U);
  EXPECT_LT(broker.connects, 100U);
}

TEST_F(MqttUpstreamTest, a_connection_that_breaks_at_each_message_blames_none) {
  bool broken = true;
  broker.react = [&](const mqtt::Publish&) { return broken ? Reaction::close : Reaction::accept; };
  start();
  append(10);
  run_finely(10min);
  EXPECT_THAT(upstream->status().receivers[0].last_error, HasSubstr("closed"));
  EXPECT_LT(broker.connects, 200U);
  broken = false;
  run_finely(1min);
  EXPECT_EQ(arrivals().size(), 10U);
  EXPECT_TRUE(dead.letters.empty());
}

TEST_F(MqttUpstreamTest, a_broker_that_fails_for_every_message_makes_no_dead_letters) {
  broker.answer = [](const mqtt::Publish&) { return mqtt::ReasonCode::unspecified_error; };
  start();
  append(20);
  run_finely(5min);
  EXPECT_TRUE(dead.letters.empty());
  broker.answer = [](const mqtt::Publish& m) {
    return m.payload == "7" ? mqtt::ReasonCode::unspecified_error : mqtt::ReasonCode::success;
  };
  run_finely(1min);
  EXPECT_EQ(broker.delivered.size(), 19U);
  EXPECT_EQ(dead.letters.size(), 1U);
}

TEST_F(MqttUpstreamTest, a_lower_qos_also_applies_to_the_messages_of_an_earlier_process) {
  broker.react = [](const mqtt::Publish& m) { return m.qos == 2 ? Reaction::close : Reaction::accept; };
  start();
  append(10, 2);
  run();
  kill();
  options.messages["r"].qos_max = 1;
  start();
  run();
  EXPECT_EQ(broker.delivered, expected(10));
}

TEST_F(MqttUpstreamTest, a_refused_line_is_the_only_dead_letter_of_its_block_also_over_a_restart) {
  options.client.send_packet_max = 100;
  bool full = true;
  broker.answer = [&](const mqtt::Publish& m) {
    return full && m.payload == "290" ? mqtt::ReasonCode::quota_exceeded : mqtt::ReasonCode::success;
  };
  std::string lines;
  const std::string oversize = std::string(200, 'x') + "\n";
  for (int i = 0; i < 300; ++i) lines += i == 50 ? oversize : std::to_string(i) + "\n";
  start();
  append_lines(lines);
  run();
  kill();
  full = false;
  start();
  run();
  EXPECT_EQ(arrivals().size(), 299U);
  EXPECT_EQ(source->counters().delivered, 299U);
  EXPECT_EQ(source->counters().dead_lettered, 1U);
  ASSERT_FALSE(dead.letters.empty());
  for (const port::DeadLetter& letter : dead.letters) EXPECT_EQ(event::decode(letter.block)->payload.view(), oversize);
}

TEST_F(MqttUpstreamTest, subscribes_to_as_many_filters_at_a_time_as_the_broker_allows) {
  for (int i = 0; i < 9; ++i) options.client.subscriptions.push_back({"f" + std::to_string(i), 1});
  for (const size_t allowed : {8, 3}) {
    broker.limits.filters_max = allowed;
    broker.subscriptions.clear();
    start();
    append(1);
    run();
    EXPECT_EQ(broker.subscriptions.size(), 9U);
    EXPECT_EQ(arrivals(), expected(appended));
    kill();
  }
}

TEST_F(MqttUpstreamTest, a_filter_that_ends_the_connection_does_not_stop_the_bridge) {
  options.client.subscriptions = {{"a", 1}, {"secret", 1}, {"b", 1}};
  broker.limits.forbidden_filter = "secret";
  start();
  append(10);
  run_finely(10s);
  EXPECT_EQ(arrivals(), expected(10));
  EXPECT_THAT(broker.subscriptions, ElementsAre("a", "b"));
  EXPECT_THAT(upstream->status().receivers[0].pause_reason, HasSubstr("subscription to secret refused"));
  broker.limits.forbidden_filter.clear();
  run_finely(30s);
  EXPECT_EQ(broker.subscriptions.size(), 3U);
  EXPECT_EQ(upstream->status().receivers[0].pause_reason, "");
}

TEST_F(MqttUpstreamTest, connects_without_the_bridge_flag_if_the_broker_does_not_know_it) {
  options.client.version = mqtt::Version::v311;
  options.client.bridge_flag = true;
  for (const Reaction reaction : {Reaction::accept, Reaction::refuse, Reaction::close}) {
    broker.limits.bridge_flag = reaction;
    start();
    append(1);
    run();
    EXPECT_EQ(arrivals(), expected(appended));
    EXPECT_EQ(broker.is_bridge, reaction == Reaction::accept);
    kill();
  }
}

TEST_F(MqttUpstreamTest, an_unreadable_message_of_the_broker_is_dropped_and_counted) {
  options.client.subscriptions = {{"#", 2}};
  options.client.packet_max = 1000;
  fabric.chunk_max = 3;
  start();
  broker.publish("a", std::string(5000, 'x'), 1);
  broker.publish("a/\xFF", "1", 2);
  broker.publish("a", "2", 1);
  run();
  EXPECT_THAT(stored(), ElementsAre("hq/a 2"));
  EXPECT_EQ(broker.unacknowledged(), 0U);
  EXPECT_EQ(broker.connects, 1U);
}

TEST_F(MqttUpstreamTest, the_state_topic_follows_the_connection) {
  std::vector<bool> local;
  options.on_state = [&local](bool connected) { local.push_back(connected); };
  options.client.state_topic = "gw/state";
  options.client.clean_session = true;
  start();
  run();
  EXPECT_EQ(broker.retained["gw/state"], "1");
  EXPECT_TRUE(broker.is_clean);
  broker.cut();
  EXPECT_EQ(broker.retained["gw/state"], "0");
  run();
  EXPECT_EQ(broker.retained["gw/state"], "1");
  EXPECT_TRUE(broker.is_clean);
  upstream->stop();
  run();
  EXPECT_EQ(broker.retained["gw/state"], "0");
  EXPECT_THAT(local, ElementsAre(false, true, false, true, false));
}

}  // namespace
}  // namespace ph::relay
