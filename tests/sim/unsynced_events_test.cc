// Messages that leave a node before their sync: a trickle with QoS 0, and a load with QoS 1 that shares its syncs.
// Edge, relay and receiver are killed and lose power; the files of the receiver decide.
#include <fmt/core.h>
#include <gtest/gtest.h>

#include <sstream>

#include "base/stored_records.h"
#include "node/assembly.h"
#include "service/tally/path_audit.h"
#include "sim/node.h"
#include "sim/seeds.h"

namespace ph::sim {
namespace {

struct Load {
  Duration pause_max;
  double qos_1;             // share of the messages
  double power_cuts = 0.7;  // share of the crashes
  double disk_faults = 0;   // of a round
};

class UnsyncedRun {
 public:
  UnsyncedRun(uint64_t seed, Load load) : seed_(seed), load_(load), world_(seed) {}

  void run() {
    Node* const nodes[] = {&edge_, &edge_, &edge_, &relay_, &receiver_};
    for (Node* node : {&receiver_, &relay_, &edge_}) node->start();
    Random& random = world_.random();
    for (int round = 0; round < 8; ++round) {
      Node& victim = *nodes[random.below(std::size(nodes))];
      const Crash kind = random.chance(load_.power_cuts) ? Crash::power_cut : Crash::kill;
      trickle((20 + random.below(20)) * (load_.qos_1 < 1 ? 1 : 4));
      if (random.chance(0.2)) edge_.reload();
      if (load_.disk_faults > 0 && random.chance(load_.disk_faults)) {
        victim.fail_disk(random.chance(0.5) ? DiskFault::broken : DiskFault::full);
        trickle(30);
        victim.fail_disk(DiskFault::none);
        world_.run_for(70s);  // until it shows its tail again
        continue;
      }
      random.chance(0.5) ? victim.arm(kind, random.below(8)) : victim.crash(kind);
      trickle(4);
      victim.crash(kind);
      victim.start();
    }
    trickle(10);
    ASSERT_TRUE(world_.run_until([this] { return edge_.idle() && relay_.idle() && receiver_.idle(); }, 120s))
        << edge_.describe() << relay_.describe();
    world_.run_for(20s);  // for the tallies
    check();
  }

  /// Returns the events that have arrived although a crash has removed them from the edge.
  uint64_t only_at_receiver() const { return receiver_.intake().events - edge_.rows().at(0).counters.in; }

 private:
  struct Sent {
    uint8_t qos = 0;
    std::optional<Instant> stored_at;  // nullopt: it need not arrive
  };

  NodeOptions options(const std::string& name, const std::string& next) {
    std::string config = "[node]\ndata_dir = '/data'\n[receiver]\ndir = '/data/events'\n";
    if (name != "edge") config += "link = '0.0.0.0:3706'\ninsecure_plain = true\n";
    config += "[[receiver.category]]\nmatch = ['*']\nformat = 'raw'\n";
    if (!next.empty())
      config += fmt::format("[[upstream]]\nname = 'next'\naddresses = ['{}:3706']\ninsecure_plain = true\n{}", next,
                            seed_ % 5 == 0 ? "dedup = 'strict'\n" : "");
    config += fmt::format("[[route]]\nname = 'all'\nto = ['{}']\n", next.empty() ? "files" : "next");
    NodeOptions out{.name = name, .config = config, .segment_bytes = 8192, .disk_stall_chance = 0};
    if (name != "edge") return out;
    out.config += seed_ % 3 == 0 ? "topics = ['m']\nack = 'far'\n" : "topics = ['m']\n";
    out.on_crash = [this](Crash kind) {
      ++edge_crashes_;
      constexpr Duration kDiskTime = 100ms;
      const Instant safe = world_.now() - commit::Committer::kUnsyncedMax - kDiskTime;
      for (Sent& sent : sent_)
        if (kind == Crash::power_cut && sent.qos == 0 && sent.stored_at > safe) sent.stored_at.reset();
    };
    return out;
  }

  void trickle(uint64_t messages) {
    for (; messages > 0; --messages, world_.run_for(world_.between(0ms, load_.pause_max))) {
      if (!edge_.up()) continue;
      const size_t number = sent_.size();
      sent_.emplace_back().qos = world_.random().chance(load_.qos_1) ? 1 : 0;
      port::MessageRun run;
      run.add({.qos = sent_.back().qos, .sync_wait = Duration::max()},
              {.topic = "m", .payload = std::to_string(number)});
      edge_.assembly().events().tap()->take_run(std::move(run),
                                                {[this, number](size_t, size_t, const Result<>& stored) {
                                                  if (stored) sent_[number].stored_at = world_.now();
                                                }});
    }
  }

  void check() {
    std::multiset<size_t> arrived;
    for (const std::string& path : receiver_.files().paths()) {
      if (!path.starts_with("/data/events/") || path.ends_with("_current")) continue;
      std::istringstream lines(receiver_.files().content(path));
      for (size_t number = 0; lines >> number;) arrived.insert(number);
    }
    for (size_t number = 0; number < sent_.size(); ++number) {
      EXPECT_LE(arrived.count(number), 1U) << number;
      EXPECT_TRUE(!sent_[number].stored_at || arrived.contains(number)) << number << " is lost";
    }
    EXPECT_TRUE(sent_.back().stored_at);
    for (const Node* node : {&edge_, &relay_})
      for (const Node::Row& row : node->rows()) EXPECT_EQ(row.counters.in, row.counters.delivered) << node->describe();
    EXPECT_EQ(relay_.intake().gaps, 0U);
    // A crash may renew the stream. The edge must not take it for a rollback, which would also change its ids.
    EXPECT_FALSE(edge_.store().get(stored::prefix("renewed_ids")).value());
    size_t streams = 0;
    const std::string prefix = "r/" + std::string(edge_.id().bytes());
    EXPECT_TRUE(relay_.store().scan(prefix, [&](ByteView, ByteView) { return ++streams > 0; }));
    EXPECT_LE(streams, 1 + edge_crashes_);
    const auto& rows = receiver_.assembly().events().audit()->auditor().rows();
    EXPECT_EQ(rows.size(), 1U);
    for (const auto& [flow, row] : rows) EXPECT_EQ(row.missing, 0U);
  }

  const uint64_t seed_;
  const Load load_;
  std::vector<Sent> sent_;
  size_t edge_crashes_ = 0;
  World world_;
  Fabric fabric_{world_};
  Node edge_{world_, fabric_, options("edge", "relay")};
  Node relay_{world_, fabric_, options("relay", "dc")};
  Node receiver_{world_, fabric_, options("dc", "")};
};

void run_seeds(Load load) {
  const SeedRange seeds = seed_range(number_from("PH_SIM_SEEDS", 15));
  uint64_t ahead = 0;
  for_each_seed(kSimCommand, seeds, [&](uint64_t seed) {
    UnsyncedRun run(seed, load);
    run.run();
    ahead += run.only_at_receiver();
  });
  EXPECT_TRUE(seeds.end - seeds.first < 5 || ahead > 0) << "no event has left before its sync";
}

TEST(UnsyncedEvents, a_power_cut_costs_at_most_a_second_of_them_and_no_other_event) {
  run_seeds({200ms, 0.08});
}

TEST(UnsyncedEvents, shared_syncs_lose_no_acknowledged_message_and_store_none_twice) {
  run_seeds({20ms, 1});
}

TEST(UnsyncedEvents, a_kill_at_any_point_of_a_tail_loses_no_acknowledged_message) {
  run_seeds({.pause_max = 20ms, .qos_1 = 0.7, .power_cuts = 0});
}

TEST(UnsyncedEvents, a_failed_write_of_a_tail_loses_no_acknowledged_message) {
  run_seeds({.pause_max = 20ms, .qos_1 = 1, .power_cuts = 0.3, .disk_faults = 0.6});
}

}  // namespace
}  // namespace ph::sim
