// TableCluster: nodes that have only the regular tables, over the model of etcd. Table store, table server, engine of
// replicants and exclusive table are those of the program. Calls between nodes are events of the world.
#pragma once

#include <deque>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "service/tables/exclusive_table.h"
#include "service/tables/replicant_engine.h"
#include "service/tables/table_server.h"
#include "sim/etcd_model.h"
#include "store/table/table_store.h"
#include "support/memory_store.h"

namespace ph::sim {

class TableCluster {
 public:
  struct Member;

  /// The objects of one process.
  class Run final : public port::Peers {
   public:
    Run(TableCluster& cluster, Member& member)
        : cluster_(cluster),
          member_(member),
          loop(cluster.world, process, cluster.world.random().next()),
          store(loop, disk, member.disk) {
      PH_ASSERT(store.load(), "a store in memory is readable");
      if (member.core) server = std::make_unique<tables::TableServer>(loop, *this, store);
      exclusive = std::make_unique<tables::ExclusiveTable>(loop, *this, store);
    }
    ~Run() override {
      process->alive = false;
      server.reset();
    }

    const std::string& name() const override { return member_.name; }
    Duration peer_timeout() const override { return 2s; }
    /// A frozen node stays up, as it does for the first seconds in a real cluster.
    const std::vector<Node>& nodes() const override {
      nodes_.clear();
      for (const Member& other : cluster_.members)
        if (&other != &member_) nodes_.push_back({other.name, other.core, reaches(other)});
      return nodes_;
    }
    void serve(std::string, Service handler) override { service_ = std::move(handler); }
    void call(const std::string& node, std::string, std::string request, Duration timeout, Answer done) override {
      World& time = cluster_.world;
      const auto answer = [once = std::make_shared<Answer>(std::move(done))](Result<std::string> result) {
        if (*once) std::exchange(*once, nullptr)(std::move(result));
      };
      time.after(timeout, process, [answer] { answer(fail(port::peer_errors::timeout)); });
      const Member& to = cluster_.members.at(std::stoul(node));
      if (!reaches(to)) return;
      const auto respond = [&time, &to, answer, caller = process](const std::string& bytes) {
        if (!to.cut) time.after(1ms, caller, [answer, bytes] { answer(bytes); });
      };
      time.after(1ms, to.run->process,
                 [&to, from = name(), request, respond] { to.run->service_(from, request, respond); });
    }

   private:
    bool reaches(const Member& other) const { return other.run && !other.cut && !member_.cut; }
    TableCluster& cluster_;
    Member& member_;
    mutable std::vector<Node> nodes_;
    Service service_;

   public:
    ProcessPtr process = std::make_shared<Process>();
    Loop loop;
    Disk disk{loop};
    table::TableStore store;
    std::unique_ptr<tables::TableServer> server;
    std::unique_ptr<tables::ExclusiveTable> exclusive;
    std::shared_ptr<void> watch;  // of the test
  };

  struct Member {
    std::string name;  // its index
    bool core = true;
    bool cut = false;  // from etcd and from all other nodes
    test::MemoryStore disk;
    std::unique_ptr<Run> run;  // null: not running
  };

  /// Starts the nodes as single nodes. The cores come first.
  TableCluster(uint64_t seed, size_t cores, size_t replicants) : world(seed), members(cores + replicants) {
    for (size_t i = 0; i < members.size(); ++i) {
      members[i].name = std::to_string(i);
      members[i].core = i < cores;
      start(i);
    }
  }

  table::TableStore& store(size_t node) { return members.at(node).run->store; }
  void start(size_t node) { members[node].run = std::make_unique<Run>(*this, members[node]); }
  void cut_power(size_t node) {
    members[node].run.reset();
    members[node].disk.cut_power(world.random());
  }
  void attach(size_t node, table::Attach mode = table::Attach::upload) {
    Member& member = members[node];
    Run& run = *member.run;
    if (member.core) return run.store.attach(etcd.engine(run.loop, [&member] { return !member.cut; }), mode);
    run.store.attach(std::make_unique<tables::ReplicantEngine>(run.loop, run), mode);
  }
  /// Returns the rows of a copy.
  table::Rows rows(size_t node) {
    const table::RowRange all = store(node).scan({});
    return {all.begin(), all.end()};
  }
  /// Runs until all reachable nodes are current and have the rows of etcd. Returns false after `limit`.
  bool converges(Duration limit = 30s) {
    const auto equal = [this] {
      for (size_t i = 0; i < members.size(); ++i)
        if (members[i].run && !members[i].cut && !(store(i).engine() && rows(i) == etcd.rows())) return false;
      return true;
    };
    return world.run_until(equal, limit);
  }

  World world;
  EtcdModel etcd{world};
  std::deque<Member> members;
};

}  // namespace ph::sim
