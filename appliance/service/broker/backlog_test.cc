// Long queues of durable sessions, and backlogs of shared groups, with the default limits.
#include <gtest/gtest.h>

#include <deque>
#include <numeric>

#include "service/broker/node_indexes.h"
#include "support/broker_rig.h"

namespace ph::broker {
namespace {

/// A subscriber that keeps its state over connections.
struct BacklogReader {
  std::string connect;
  test::MqttClient* client = nullptr;
  std::vector<int> got;
  std::set<std::string> awaiting_release;
  std::deque<std::string> answers;  // that it withholds
  bool hangs = false;

  void on(const std::string& line) {
    const std::string id = test::field(line, "id");
    if (line.starts_with("publish")) {
      const bool qos2 = test::field(line, "qos") == "2";
      if (!qos2 || awaiting_release.insert(id).second) got.push_back(std::stoi(test::field(line, "payload")));
      if (!id.empty()) answers.push_back((qos2 ? "pubrec id=" : "puback id=") + id);
    } else if (line.starts_with("pubrel")) {
      awaiting_release.erase(id);
      answers.push_back("pubcomp id=" + id);
    }
    if (!hangs) answer(SIZE_MAX);
  }
  void answer(size_t count) {
    for (; count > 0 && !answers.empty(); --count, answers.pop_front()) client->send(answers.front());
  }
};

class Backlogs : public testing::TestWithParam<size_t> {
 protected:
  void open(BacklogReader& reader) {
    if (reader.client) reader.client->on_packet = nullptr;
    reader.answers.clear();
    reader.client = &rig.open();
    reader.client->on_packet = [&reader](const std::string& line) { reader.on(line); };
    reader.client->send(reader.connect);
  }
  BacklogReader& join(const std::string& filter = "$share/g/t/#:1", bool durable = true) {
    BacklogReader& reader = readers.emplace_back();
    reader.connect = "connect id=r" + std::to_string(readers.size()) + (durable ? test::kKept : "");
    open(reader);
    reader.client->send("subscribe id=1 filter=" + filter);
    rig.run();
    return reader;
  }
  void leave(BacklogReader& reader) {
    reader.client->drop();
    rig.run();
  }
  void resume(BacklogReader& reader) {
    reader.hangs = false;
    reader.answer(SIZE_MAX);
    rig.run();
  }
  void crash(Random* cut = nullptr) {
    for (BacklogReader& reader : readers) reader.client = nullptr;
    rig.kill(cut);
    rig.start();
  }
  /// Publishes the next numbers. No time passes, so a paused publisher fails the test.
  void publish(int count, int qos = 1, const std::string& topic = "t/x", size_t padding = 0) {
    test::MqttClient& p = rig.connect("id=p");
    int acknowledged = 0;
    p.on_packet = [&](const std::string& line) {
      if (line.starts_with("pubrec")) p.send("pubrel id=" + test::field(line, "id"));
      acknowledged += line.starts_with("puback") || line.starts_with("pubcomp");
    };
    for (int i = 1; i <= count; ++i) {
      p.send("publish topic=" + topic + " qos=" + std::to_string(qos) + (qos > 0 ? " id=" + std::to_string(i) : "") +
             " payload=" + std::to_string(sent++) + (padding > 0 ? " content_type=" + std::string(padding, 'x') : ""));
      if (padding > 0 || i % 25 == 0 || i == count) rig.run();
    }
    p.on_packet = nullptr;
    EXPECT_EQ(acknowledged, qos > 0 ? count : 0);
  }
  void wait(Duration time) {
    for (; time > 0s; time -= 100ms) rig.advance(100ms);
  }
  static std::vector<int> numbers(int count) {
    std::vector<int> out(static_cast<size_t>(count));
    std::iota(out.begin(), out.end(), 0);
    return out;
  }
  void expect_each_once() {
    std::vector<int> all;
    for (const BacklogReader& reader : readers) all.insert(all.end(), reader.got.begin(), reader.got.end());
    std::ranges::sort(all);
    EXPECT_TRUE(all == numbers(sent)) << all.size() << " of " << sent;
    auto records = test::broker_records(rig.store);
    EXPECT_EQ(records['q'] + records['m'] + records['c'] + records['e'], 0U);
    EXPECT_EQ(rig.journal().stats().damaged_records, 0U);
    EXPECT_EQ(rig.stats().dropped_session_ended, 0U);
  }

  std::deque<BacklogReader> readers;
  test::DurableRig rig{GetParam()};
  int sent = 0;
};
INSTANTIATE_TEST_SUITE_P(Broker, Backlogs, testing::Values(1, 3));

TEST_P(Backlogs, a_slow_subscriber_gets_all_messages_over_a_reconnect_and_a_crash) {
  BacklogReader& slow = join("t/#:2");
  slow.hangs = true;
  publish(1200, 2);
  open(slow);
  publish(150, 2, "t/x", 60'000);
  crash();
  publish(100, 2);
  open(slow);
  resume(slow);
  EXPECT_EQ(slow.got, numbers(sent));
}

TEST_P(Backlogs, qos_0_keeps_the_limit_of_memory_beside_a_long_queue) {
  BacklogReader& away = join("t/#:1");
  leave(away);
  publish(1100);
  publish(1100, 0);
  EXPECT_EQ(rig.stats().dropped_queue_full, 100U);
  EXPECT_EQ(rig.stats().limit_queue_disk, 0U);
  open(away);
  rig.run();
  EXPECT_EQ(away.got.size(), 2100U);
}

TEST_P(Backlogs, a_message_for_many_sessions_counts_once) {
  session::DiskPool& disk = rig.broker().budgets().disk();
  disk.set_free(2'000'000);
  for (int i = 0; i < 40; ++i) leave(join("t/#:1"));
  publish(10, 1, "t/x", 60'000);
  wait(2s);
  const uint64_t used = disk.used();
  EXPECT_NEAR(static_cast<double>(used), 600'000 + 400 * session::kStoredEntryBytes, 1000);
  crash();
  wait(1s);
  EXPECT_EQ(rig.broker().budgets().disk().used(), used) << "counted again after a restart";
  for (BacklogReader& reader : readers) open(reader);
  wait(1s);
  for (const BacklogReader& reader : readers) EXPECT_EQ(reader.got, numbers(10));
  EXPECT_EQ(rig.broker().budgets().disk().used(), 0U);
}

TEST_P(Backlogs, the_longest_absent_sessions_are_evicted_when_the_budget_is_reached) {
  rig.broker().budgets().disk().set_free(8'000'000);
  for (const char* topic : {"a", "b", "c", "d", "e", "f", "g", "h"}) {
    leave(join(std::string(topic) + ":1"));
    EXPECT_EQ(rig.stats().limit_queue_disk, topic[0] == 'h' ? 22U : 0U);
    publish(22, 1, topic, 40'000);
    wait(2s);
  }
  for (BacklogReader& reader : readers) open(reader);
  wait(1s);
  for (size_t i = 0; i < readers.size(); ++i) EXPECT_EQ(readers[i].got.size(), i < 2 ? 0U : 22U) << i;
  EXPECT_EQ(rig.stats().dropped_queue_full, 44U);
}

TEST_P(Backlogs, a_connected_subscriber_is_evicted_only_when_it_is_stuck) {
  rig.broker().budgets().disk().set_free(8'000'000);
  BacklogReader& slow = join("t/#:1");
  slow.hangs = true;
  publish(160, 1, "t/x", 40'000);
  wait(20s);
  slow.answer(1);
  wait(20s);
  EXPECT_FALSE(slow.client->closed());
  EXPECT_EQ(rig.stats().dropped_queue_full, 0U);
  wait(15s);
  EXPECT_TRUE(slow.client->closed());
  EXPECT_EQ(rig.stats().dropped_queue_full, 159U);
  EXPECT_EQ(rig.broker().budgets().disk().used(), 0U);
}

TEST_P(Backlogs, a_full_disk_evicts_no_backlog_below_the_floor) {
  rig.broker().budgets().disk().set_free(80'000'000);
  rig.broker().budgets().disk().set_floor(20'000'000);
  BacklogReader& away = join("t/#:1");
  leave(away);
  publish(100, 1, "t/x", 40'000);
  rig.broker().budgets().disk().set_free(0);
  wait(2s);
  open(away);
  wait(1s);
  EXPECT_EQ(away.got, numbers(100));
}

class CleanBacklogs : public Backlogs {
 protected:
  /// Returns a clean session that takes nothing, and for which publishers are no longer held.
  BacklogReader& join_and_hang(int qos) {
    BacklogReader& reader = join("t/#:" + std::to_string(qos), false);
    reader.hangs = true;
    publish(500, qos);
    test::MqttClient& held = rig.connect("id=held");
    for (int i = 1; i <= 40; ++i)
      held.send("publish topic=t/x qos=1 id=" + std::to_string(i) + " payload=" + std::to_string(sent++));
    wait(3s);
    return reader;
  }
  size_t stored_records() {
    auto records = test::broker_records(rig.store);
    return records['q'] + records['m'] + records['c'] + records['x'];
  }
};
INSTANTIATE_TEST_SUITE_P(Broker, CleanBacklogs, testing::Values(1, 3));

TEST_P(CleanBacklogs, the_queue_continues_on_disk) {
  BacklogReader& slow = join_and_hang(2);
  publish(1500, 2);
  EXPECT_GT(stored_records(), 1000U);
  resume(slow);
  wait(1s);
  EXPECT_EQ(slow.got, numbers(sent));
  leave(slow);
  wait(1s);
  EXPECT_EQ(stored_records(), 0U);
  EXPECT_EQ(rig.broker().budgets().disk().used(), 0U);
}

TEST_P(CleanBacklogs, a_restart_erases_the_stored_part) {
  join_and_hang(1);
  publish(1000);
  EXPECT_GT(stored_records(), 0U);
  crash();
  wait(1s);
  EXPECT_EQ(stored_records(), 0U);
  EXPECT_EQ(rig.stats().sessions, 0U);
  EXPECT_EQ(rig.broker().budgets().disk().used(), 0U);
}

TEST_P(CleanBacklogs, a_full_disk_disconnects_the_subscriber_instead_of_leaving_a_gap) {
  BacklogReader& slow = join_and_hang(1);
  rig.broker().budgets().disk().set_free(0);
  publish(1000);
  EXPECT_TRUE(slow.client->closed());
  EXPECT_EQ(slow.got, numbers(static_cast<int>(slow.got.size())));
  EXPECT_GT(rig.stats().dropped_queue_full, 1000U);
}

TEST_P(Backlogs, events_wait_in_their_source_before_the_budget_is_used_up) {
  rig.broker().budgets().disk().set_free(8'000'000);
  BacklogReader& slow = join("t/#:1");
  slow.hangs = true;
  while (sent < 700) {
    port::Message m;
    m.topic = "t/" + std::string(10'000, 'x');
    m.qos = 1;
    m.payload = Slice(std::to_string(sent++));
    rig.broker().publish(m, [](const Result<>&) {});
    rig.run();
  }
  EXPECT_EQ(rig.broker().budgets().disk().excess(), 0U);
  resume(slow);
  expect_each_once();
}

TEST_P(Backlogs, a_hanging_member_keeps_only_its_window) {
  for (const bool durable : {true, false}) {
    const std::string topic = durable ? "durable" : "memory";
    BacklogReader &hung = join("$share/g/" + topic + ":1", durable), &other = join("$share/g/" + topic + ":1", durable);
    hung.hangs = true;
    publish(2400, 1, topic);
    wait(1s);
    EXPECT_EQ(other.got.size(), 2400U - 32);
    resume(hung);
    publish(10, 1, topic);
    EXPECT_EQ(hung.got.size(), 32U + 5) << "it has its turns again";
  }
  expect_each_once();
}

TEST_P(Backlogs, affinity_keeps_a_slow_member_and_gives_up_a_hanging_one) {
  using enum topics::SharedStrategy;
  for (const auto strategy : {sticky, hash_topic, hash_clientid}) {
    rig.options().shared_strategy = strategy;
    crash();
    BacklogReader *slow = &join(), *other = &join();
    slow->hangs = other->hangs = true;
    publish(400);
    if (slow->got.empty()) std::swap(slow, other);
    resume(*other);
    for (int i = 0; i < 8; ++i) {
      slow->answer(1);
      wait(1s);
    }
    EXPECT_EQ(other->got.size(), 0U);
    wait(6s);
    EXPECT_EQ(other->got.size(), 400U - 32 - 8);
    EXPECT_TRUE(std::ranges::is_sorted(other->got));
    resume(*slow);
  }
  expect_each_once();
}

TEST_P(Backlogs, a_new_member_in_memory_takes_long_backlogs_at_its_own_speed) {
  for (int i = 0; i < 3; ++i) leave(join());
  publish(3600);
  crash();
  BacklogReader& fresh = join("$share/g/t/#:1", false);
  fresh.hangs = true;
  rig.connect("id=r1 clean=1");
  wait(10s);
  EXPECT_LT(rig.stats().shared_reassigned, 1000U);
  resume(fresh);
  wait(3s);
  expect_each_once();
  EXPECT_EQ(rig.broker().budgets().disk().used(), 0U);
}

TEST_P(Backlogs, a_page_does_not_overflow_a_configured_queue) {
  leave(join());
  publish(500);
  rig.options().session.mqueue_messages_max = 5;
  crash();
  join();
  wait(5s);
  expect_each_once();
}

TEST_P(Backlogs, a_session_keeps_its_own_messages_those_of_other_groups_and_sent_qos_2) {
  BacklogReader& old = join("$share/g/t/#:2 filter=own:2 filter=$share/h/other:2");
  old.hangs = true;
  for (int i = 0; i < 4; ++i)
    for (const char* topic : {"t/x", "own", "other"}) publish(100, 2, topic);
  old.client->send("unsubscribe id=2 filter=$share/g/t/#");
  rig.run();
  leave(old);
  const BacklogReader& fresh = join("$share/g/t/#:2");
  wait(4s);
  EXPECT_EQ(fresh.got.size(), 400U - 32);
  open(old);
  resume(old);
  EXPECT_TRUE(std::ranges::is_sorted(old.got));
  expect_each_once();
}

TEST_P(Backlogs, unacknowledged_qos_1_of_an_offline_member_goes_to_another) {
  BacklogReader& old = join();
  old.hangs = true;
  publish(10);
  leave(old);
  old.got.clear();
  join();
  wait(3s);
  expect_each_once();
}

TEST_P(Backlogs, qos_2_is_stored_before_a_member_gets_it_with_qos_1) {
  BacklogReader& member = join();
  member.client->on_packet = [&](const std::string& line) {
    EXPECT_EQ(test::broker_records(rig.store)['q'], 1U) << line;
    member.on(line);
  };
  publish(1, 2);
  wait(3s);
  expect_each_once();
}

// Members hang, leave and return on other workers while pages are under way, and the power fails between any two tasks.
TEST_P(Backlogs, qos_2_reaches_one_member_once_over_reconnects_and_power_cuts) {
  Random random(GetParam());
  for (int i = 0; i < 3; ++i) join("$share/g/t/#:2");
  uint64_t reassigned = 0;
  for (int round = 0; round < 60; ++round) {
    for (BacklogReader& reader : readers) reader.hangs = true;
    publish(static_cast<int>(random.below(300)), 2);
    for (int step = 0; step < 10; ++step) {
      BacklogReader& reader = readers[random.below(readers.size())];
      if (!reader.client || random.chance(0.2)) {
        open(reader);
      } else if (random.chance(0.2)) {
        reader.client->on_packet = nullptr;
        std::exchange(reader.client, nullptr)->drop();
        continue;
      }
      reader.hangs = random.chance(0.4);
      if (!reader.hangs) reader.answer(SIZE_MAX);
      const auto loops = rig.all_loops();
      if (random.chance(0.5)) rig.run();
      rig.sleep(500ms);
      for (auto* loop : loops) loop->advance(500ms);
      for (uint64_t tasks = random.below(30); tasks > 0; --tasks) loops[random.below(loops.size())]->run_one();
    }
    if (random.chance(0.5)) continue;
    reassigned += rig.stats().shared_reassigned;
    crash(&random);
  }
  rig.run();
  for (BacklogReader& reader : readers) {
    open(reader);
    resume(reader);
  }
  wait(3s);
  expect_each_once();
  EXPECT_GT(reassigned, 500U);
}

}  // namespace
}  // namespace ph::broker
