// The regular tables in the simulator: directed scenarios, and seeds with random faults.
#include "sim/cluster_tables.h"

#include <gtest/gtest.h>

#include <set>

#include "sim/seeds.h"
#include "store/access/access_store.h"

namespace ph::sim {
namespace {

using table::Attach;
using table::Transaction;

std::string code_of(const Result<>& result) {
  return result ? "ok" : std::string(result.error().code.name());
}

/// Returns how many commits have changed each key.
std::map<std::string, size_t> commits_by_key(const EtcdModel& etcd) {
  std::map<std::string, size_t> out;
  for (const port::TableRevision& revision : etcd.log())
    for (const port::TableChange& change : revision.changes) ++out[change.key];
  return out;
}

/// Three cores and three replicants.
class TableScenario : public testing::Test, RunningSeed, protected TableCluster {
 protected:
  TableScenario() : RunningSeed(kClusterCommand, 1), TableCluster(1, 3, 3) {}
  void form() {
    for (size_t i = 0; i < members.size(); ++i) attach(i);
    ASSERT_TRUE(converges());
    world.run_for(2s);
  }
  /// Returns the result of a change, which must arrive within 2 s.
  std::string outcome(const std::function<void(table::Done)>& change) {
    const auto code = std::make_shared<std::string>();
    change([code](const Result<>& result) { *code = code_of(result); });
    world.run_until([&] { return !code->empty(); }, 2s, 1ms);
    return *code;
  }
  std::string write(size_t node, const Transaction& transaction) {
    return outcome([&](table::Done done) { store(node).write(transaction, std::move(done)); });
  }
  std::string put(size_t node, const std::string& key) { return write(node, Transaction().put(key, "v")); }
  access::AccessStore access_of(size_t node) {
    return {members[node].run->loop, store(node), {}, [](const security::PolicyPtr&) {}};
  }

  tables::ExclusiveTable& claims(size_t node) { return *members[node].run->exclusive; }
  void hold(size_t node, const std::string& session) {
    claims(node).hold("f", session, "user", [this, node, session] {
      revoked_ += session;
      claims(node).release("f", false);
    });
  }
  bool subscribe(size_t node, const std::string& session) {
    std::optional<bool> granted;
    claims(node).request("f", session, "user", [&](bool yes) { granted = yes; });
    world.run_for(2s);
    granted.value() ? hold(node, session) : claims(node).release("f", false);
    return *granted;
  }
  std::string revoked_;
};

// --- writes

TEST_F(TableScenario, single_node_checks_conditions_and_keeps_rows) {
  EXPECT_EQ(write(0, Transaction().expect("a\xff", 0).put("a\xff", "1").put("b", "2")), "ok");
  EXPECT_EQ(write(0, Transaction().expect("a\xff", 0).remove("b")), "table.conflict");
  cut_power(0);
  start(0);
  EXPECT_TRUE(store(0).current() && !store(0).shared());
  EXPECT_EQ(std::ranges::distance(store(0).scan("a\xff")), 1);
  const Transaction change = replace_row(store(0), "b", "3");
  EXPECT_EQ(write(0, change), "ok");
  EXPECT_EQ(write(0, change), "table.conflict");
}

TEST_F(TableScenario, late_commit_is_applied_once) {
  form();
  etcd.faults.late_commit = 1;
  world.after(500ms, nullptr, [this] { etcd.faults = {}; });
  EXPECT_EQ(put(0, "k"), "ok");
  EXPECT_EQ(write(1, Transaction().remove("k")), "ok");
  world.run_for(10s);
  EXPECT_EQ(store(0).counters().retries, 1U);
  EXPECT_FALSE(store(0).find("k"));
}

TEST_F(TableScenario, lost_response_is_no_conflict) {
  form();
  etcd.faults.response_lost = etcd.faults.watch_silent = 1;
  world.after(500ms, nullptr, [this] { etcd.faults = {}; });
  EXPECT_EQ(write(0, Transaction().expect("k", 0).put("k", "v")), "table.no_quorum");
  ASSERT_TRUE(converges());
  EXPECT_TRUE(store(0).find("k"));
  etcd.faults.response_lost = 1;
  EXPECT_EQ(write(0, Transaction().expect("l", 0).put("l", "v")), "ok") << "the watch delivers the request id";
}

TEST_F(TableScenario, minority_reads_but_does_not_write) {
  form();
  ASSERT_EQ(put(0, "k"), "ok");
  members[0].cut = true;
  EXPECT_EQ(put(0, "l"), "table.no_quorum");
  world.run_for(table::kCurrentFor);
  EXPECT_FALSE(store(0).current());
  cut_power(0);
  start(0);
  EXPECT_TRUE(store(0).find("k") && store(0).shared() && !store(0).current());
  EXPECT_EQ(put(0, "l"), "table.no_quorum");
  members[0].cut = false;
  attach(0);
  EXPECT_EQ(put(0, "l"), "ok");
  EXPECT_EQ(store(0).counters().snapshots, 0U);
}

TEST_F(TableScenario, writes_and_request_rows_are_limited) {
  form();
  EXPECT_EQ(write(0, Transaction().put("k", std::string(table::kTransactionBytesMax, 'v'))), "table.too_large");
  for (size_t i = 0; i < table::kWritesMax; ++i) store(0).sync([](const Result<>& done) { EXPECT_TRUE(done); });
  EXPECT_EQ(put(0, "k"), "table.busy");
  for (size_t i = 1; i < members.size(); ++i) cut_power(i);
  world.run_for(31min);
  EXPECT_TRUE(store(0).scan("!request/").empty());
}

TEST_F(TableScenario, stale_copy_refuses_no_change) {
  form();
  access::AccessStore first = access_of(0), second = access_of(1);
  etcd.faults.watch_delay_max = 200ms;
  const security::User user{{security::PasswordHash::Scheme::pbkdf2_sha512, 10, "salt", std::string(64, 'd')}};
  for (int i = 0; i < 20; ++i) {
    ASSERT_EQ(outcome([&](table::Done done) { first.add_user("u", user, std::move(done)); }), "ok");
    ASSERT_EQ(outcome([&](table::Done done) { second.remove_user("u", std::move(done)); }), "ok");
  }
  EXPECT_EQ(outcome([&](table::Done done) { first.remove_user("u", std::move(done)); }), "access.not_found");
}

TEST_F(TableScenario, concurrent_rules_are_kept_and_a_repeated_one_is_added_once) {
  form();
  access::AccessStore first = access_of(0), second = access_of(3);
  const auto add = [](access::AccessStore& to, const char* topic) {
    to.add_rules({{.topics = {*security::parse_topic_rule(topic)}}}, [](const Result<uint64_t>&) {});
  };
  add(first, "a");
  add(second, "b");
  world.run_for(1s);
  etcd.faults.late_commit = 1;
  add(first, "c");
  world.run_for(2s);
  etcd.faults = {};
  add(second, "c");
  world.run_for(10s);
  add(first, "c");
  world.run_for(1s);
  EXPECT_EQ(first.rules().size(), 3U);
  EXPECT_TRUE(first.rules() == second.rules());
}

// --- copies

TEST_F(TableScenario, silent_watch_is_replaced) {
  form();
  etcd.faults.watch_silent = 1;
  EXPECT_EQ(put(0, "k"), "table.not_visible");
  etcd.faults = {};
  EXPECT_TRUE(converges(3s));
}

TEST_F(TableScenario, copy_behind_a_silent_watch_is_not_current) {
  form();
  etcd.faults.watch_silent = 1;
  etcd.commit(Transaction().put("k", "v"));
  world.run_for(table::kCurrentFor);
  for (size_t i = 0; i < members.size(); ++i) EXPECT_FALSE(store(i).current()) << i;
}

TEST_F(TableScenario, snapshot_removes_rows_whose_deletion_was_compacted) {
  ASSERT_EQ(put(0, "x/old"), "ok");
  form();
  cut_power(0);
  ASSERT_EQ(write(1, Transaction().remove("x/old")), "ok");
  ASSERT_EQ(put(1, "x/new"), "ok");
  etcd.compact();
  start(0);
  attach(0);
  EXPECT_TRUE(converges());
  EXPECT_FALSE(store(0).find("x/old"));
}

TEST_F(TableScenario, recovery_replaces_copies_that_are_ahead_and_fences_old_writes) {
  form();
  cut_power(0);
  for (int i = 0; i < 5; ++i) ASSERT_EQ(put(1, "lost"), "ok");
  etcd.faults.late_commit = 1;
  store(1).write(Transaction().put("late", "v"), [](const Result<>& done) { EXPECT_FALSE(done); });
  world.run_for(100ms);
  etcd.faults = {};
  etcd.wipe();
  start(0);
  attach(0, Attach::recover);
  world.run_for(10s);
  EXPECT_TRUE(converges());
  EXPECT_FALSE(store(4).find("lost") || store(4).find("late"));
}

TEST_F(TableScenario, empty_etcd_erases_no_copy) {
  Transaction many;
  for (int i = 0; i < 300; ++i) many.put("x/" + std::to_string(i), "v");
  ASSERT_EQ(write(3, many), "ok");
  form();
  etcd.wipe();
  world.run_for(10s);
  EXPECT_FALSE(store(0).current());
  for (int attempt = 0; attempt < 2; ++attempt) {
    attach(0, Attach::recover);
    ASSERT_TRUE(converges());
    EXPECT_EQ(std::ranges::distance(store(5).scan("x/")), 300);
  }
}

TEST_F(TableScenario, records_that_an_older_version_changed_are_replaced) {
  form();
  ASSERT_EQ(put(0, "x/u/kept"), "ok");
  world.run_for(1s);
  cut_power(0);
  EXPECT_EQ(members[0].disk.get("x/u/kept").value(), "v");
  port::WriteBatch older;
  older.remove("x/u/kept");
  older.put("x/u/added", "v");
  ASSERT_TRUE(members[0].disk.write(older, true));
  start(0);
  attach(0);
  EXPECT_TRUE(converges());
  EXPECT_TRUE(store(0).find("x/u/kept") && !store(0).find("x/u/added"));
}

TEST_F(TableScenario, node_that_leaves_inside_a_watch_keeps_only_records) {
  form();
  const auto watch = store(0).watch("removed", [this](const table::Keys&) {
    if (store(0).shared()) store(0).leave([](const Result<>& left) { EXPECT_TRUE(left); });
  });
  ASSERT_EQ(write(1, Transaction().put("x/u/a", "v").put("removed", "v")), "ok");
  world.run_for(2s);
  EXPECT_EQ(members[0].disk.size(), 1U);
  EXPECT_EQ(put(0, "x/u/b"), "ok");
  EXPECT_FALSE(etcd.rows().contains("x/u/b"));
}

// --- replicants

TEST_F(TableScenario, core_checks_the_limits_for_a_replicant) {
  form();
  Transaction largest;
  for (size_t i = 0; i < table::kChangesMax; ++i) largest.put(std::to_string(i), "v");
  EXPECT_EQ(write(3, largest), "ok");
  store(3).engine()->commit(largest.put("more", "v"), 1s, [](const auto& result) { EXPECT_FALSE(result); });
  world.run_for(2s);
  EXPECT_FALSE(etcd.rows().contains("more"));
}

TEST_F(TableScenario, replicants_spread_over_the_cores) {
  form();
  world.run_for(2min);
  EXPECT_EQ((std::set{store(3).engine()->source(), store(4).engine()->source(), store(5).engine()->source()}.size()),
            3U);
}

TEST_F(TableScenario, replicant_changes_its_core_within_three_seconds) {
  form();
  for (int round = 0; round < 30; ++round) {
    const size_t core = std::stoul(store(3).engine()->source().substr(5));
    if (round % 3 == 0) members[core].run->process->frozen_until = world.now() + 5s;
    if (round % 3 == 1) store(core).attach(etcd.engine(members[core].run->loop, [] { return false; }), Attach::adopt);
    if (round % 3 == 2) members[core].cut = true;
    const std::string key = std::to_string(round);
    etcd.commit(Transaction().put(key, "v"));
    ASSERT_TRUE(world.run_until([&] { return store(3).find(key) != nullptr; }, 2900ms)) << round;
    ASSERT_EQ(put(3, "forwarded"), "ok");
    members[core].cut = false;
    attach(core);
    world.run_for(world.between(7s, 8s));
  }
}

// --- exclusive subscriptions

TEST_F(TableScenario, exclusive_filter_follows_its_session_until_it_ends) {
  form();
  ASSERT_TRUE(subscribe(0, "a"));
  claims(0).release("f", true);
  world.run_for(20s);
  EXPECT_FALSE(subscribe(0, "b") || subscribe(1, "b")) << "while the session moves";
  hold(3, "a");
  cut_power(0);
  world.run_for(2min);
  EXPECT_FALSE(subscribe(1, "b"));
  claims(3).release("f", false);
  world.run_for(1s);
  EXPECT_TRUE(subscribe(1, "b"));
  EXPECT_EQ(revoked_, "");
}

TEST_F(TableScenario, exclusive_filter_of_an_absent_node_expires_and_is_revoked) {
  form();
  ASSERT_TRUE(subscribe(0, "a"));
  members[0].cut = members[2].cut = true;
  world.run_for(50s);
  EXPECT_FALSE(subscribe(1, "b"));
  world.run_for(20s);
  EXPECT_FALSE(subscribe(2, "c")) << "without a quorum";
  EXPECT_TRUE(subscribe(1, "b"));
  members[0].cut = false;
  world.run_for(10s);
  EXPECT_EQ(revoked_, "a");
  cut_power(1);
  start(1);
  attach(1);
  world.run_for(75s);
  EXPECT_TRUE(store(0).scan("exclusive/").empty()) << "the session has ended with its process";
}

TEST_F(TableScenario, one_user_cannot_fill_the_exclusive_table) {
  form();
  for (size_t i = 2; i < members.size(); ++i) cut_power(i);
  size_t granted = 0;
  for (size_t i = 1000; i < 2100; ++i) {
    claims(i % 2).request(std::to_string(i) + std::string(1018, 'f'), "s", "u", [&](bool yes) { granted += yes; });
    world.run_for(30ms);
  }
  world.run_for(2s);
  EXPECT_EQ(granted, tables::ExclusiveTable::kUserBytesMax / 1024);
  EXPECT_TRUE(subscribe(0, "of another user"));
}

// --- seeds

/// Writes through all nodes during random faults. Each write has a key of its own, which shows its commits.
class TableSeed : TableCluster {
 public:
  explicit TableSeed(uint64_t seed) : TableCluster(seed, 1 + seed % 3, seed / 3 % 3) {}
  uint64_t trace() const { return world.trace(); }

  void run() {
    etcd.faults = EtcdModel::Faults::of(world.random());
    for (size_t i = 0; i < members.size(); ++i) join(i);
    for (int step = 0; step < 200 && !testing::Test::HasFailure(); ++step) {
      const size_t node = world.random().below(members.size());
      if (world.random().chance(0.12)) disturb(node);
      if (world.random().chance(0.6) && !frozen(node)) write(node, "write/" + std::to_string(step));
      world.run_for(world.random().chance(0.4) ? 1ms : 400ms);
      check_current();
    }
    etcd.faults = {};
    for (Member& member : members) member.cut = member.disk.fail_writes = false;
    world.run_for(15s);
    EXPECT_TRUE(converges());
    check_commits();
  }

 private:
  bool frozen(size_t node) const { return members[node].run->process->frozen_until > world.now(); }
  void join(size_t node) {
    if (store(node).shared()) check_copy(node);
    attach(node);
    members[node].run->watch =
        store(node).watch({}, [this, node, last = store(node).counters().revision](const table::Keys&) mutable {
          const uint64_t revision = store(node).counters().revision;
          EXPECT_GE(revision, std::exchange(last, revision)) << "a copy went back";
          if (world.random().chance(0.05)) check_copy(node);
        });
  }
  void disturb(size_t node) {
    Member& member = members[node];
    const Duration length = world.between(100ms, 7s);
    const uint64_t kind = world.random().below(4);
    if (kind == 0) {
      cut_power(node);
      start(node);
      join(node);
    } else if (kind == 1) {
      if (!frozen(node)) member.run->process->frozen_until = world.now() + length;
    } else {
      bool& fault = kind == 2 ? member.cut : member.disk.fail_writes;
      fault = true;
      world.after(length, nullptr, [&fault] { fault = false; });
    }
  }
  void write(size_t node, const std::string& key) {
    const auto increment = [this, node, key]() -> Transaction {
      const table::Row* const row = store(node).find("counter");
      return replace_row(store(node), "counter", std::to_string(row ? std::stoul(row->value) + 1 : 1)).put(key, {});
    };
    const auto done = [this, node, key](const Result<>& result) {
      results_[key] = code_of(result);
      EXPECT_TRUE(!result || store(node).find(key)) << "a node reads its own write";
    };
    world.after(2s, nullptr, [this, key, began = world.now(), process = members[node].run->process] {
      EXPECT_TRUE(results_.contains(key) || !process->alive || process->frozen_until > began) << key << " is late";
    });
    const std::string other = "x/" + std::to_string(world.random().below(8));
    const uint64_t kind = world.random().below(4);
    if (kind == 0) store(node).update(increment, done);
    if (kind == 1) store(node).write(increment(), done);
    if (kind == 2) store(node).write(Transaction().put(key, {}).put(other, key), done);
    if (kind == 3) store(node).write(Transaction().put(key, {}).remove(other), done);
  }

  void check_copy(size_t node) {
    EXPECT_TRUE(rows(node) == etcd.rows_at(store(node).counters().revision)) << "a copy is not that of its revision";
  }
  void check_current() {
    revisions_[world.now()] = etcd.revision();
    const auto later = revisions_.upper_bound(world.now() - table::kCurrentFor);
    if (later == revisions_.begin()) return;
    for (size_t i = 0; i < members.size(); ++i)
      EXPECT_TRUE(!store(i).current() || store(i).counters().revision >= std::prev(later)->second) << "stale: " << i;
  }
  void check_commits() {
    auto commits = commits_by_key(etcd);
    for (const auto& [key, count] : commits) EXPECT_TRUE(count == 1 || !key.starts_with("write/")) << key << " twice";
    for (const auto& [key, code] : results_)
      EXPECT_TRUE(code == "table.no_quorum" || commits[key] == (code == "table.conflict" ? 0U : 1U))
          << key << " " << code;
    const table::Row* const counter = store(0).find("counter");
    EXPECT_EQ(counter ? std::stoul(counter->value) : 0, commits["counter"]) << "an increment was lost";
  }

  std::map<std::string, std::string> results_;
  std::map<Instant, uint64_t> revisions_;  // of etcd
};

TEST(TableSeeds, keep_all_promises) {
  for_each_seed(kClusterCommand, seed_range(number_from("PH_SIM_SEEDS", 50)), [](uint64_t seed) {
    TableSeed run(seed);
    run.run();
    print_trace(run.trace());
  });
}

}  // namespace
}  // namespace ph::sim
