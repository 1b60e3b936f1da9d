// Operator: causes the outages of a deployment, reloads, restarts and kills its nodes meanwhile, and has the accident
// of the plan. It also sets wrong clocks, adds a route that the plan has left out, and renames one. Each outage ends by
// itself. No alarm is resolved before the end (deployment_audit.h).
#pragma once

#include <functional>
#include <optional>

#include "sim/deployment_sites.h"
#include "sim/deployment_stage.h"

namespace ph::sim {

class Operator {
 public:
  /// `sites` is null in a deployment without them.
  Operator(Stage& stage, Sites* sites)
      : stage_(stage), sites_(sites), world_(stage.world), random_(stage.world.random()) {}

  /// Gives some machines a wrong clock, before their first start.
  void offset_clocks();
  /// Schedules all actions.
  void begin();
  /// Has Accident::resume. A process cannot be copied, but a run can be repeated: `future` is the same run some seconds
  /// later. All other machines take their disks from there, which leaves the victim in the past with its memory.
  void resume(Stage& future);
  /// Takes a dead machine out of the upstreams, or switches a clone off, as docs/audit.md advises.
  void retire_machine();
  bool done() const { return pending_ == 0; }

 private:
  struct Snapshot {
    test::MemoryFiles files;
    port::WriteBatch store;
    Instant at{};
    int renames = 0;
  };

  void later(Duration delay, std::function<void()> action);
  void outage(Duration how_long);
  void cut_off(size_t host, Duration how_long);
  void misaddress(size_t host, Duration how_long);
  void routine();
  void restart_often(size_t host, size_t times);
  void rename_route(size_t host);
  void deny(Duration how_long);
  void add_shared_route();
  void step_clocks(Duration within);
  void set_clock(size_t host, Duration offset);
  void reload(size_t host, const std::string& change);
  void take_down(size_t host, Duration how_long, bool orderly);
  void snapshot_then_strike(Instant strike_at);
  void lose_disk();
  void change_disk(Node& node);
  void add_machine();
  void record_new_disk(size_t host);

  Stage& stage_;
  Sites* const sites_;
  World& world_;
  Random& random_;
  size_t pending_ = 0;
  std::optional<Snapshot> snapshot_;
};

}  // namespace ph::sim
