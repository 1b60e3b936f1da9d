// DeploymentRun: one seed of the generated deployments, judged by its producers and consumers alone.
//
//   1. Producers make events while the operator acts.
//   2. Both stop. Each acknowledged event without an excuse must arrive, with no further event to push it.
//   3. Each producer makes some last events, which must arrive as well: the paths work again.
//
// If the deployment has sites, phases 2 and 3 end with the checks of deployment_sites.h. If it has devices with wills,
// its edge is then cut off until the other sites have published them (deployment_presence.h).
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "sim/deployment_consumers.h"
#include "sim/deployment_operator.h"
#include "sim/deployment_order.h"
#include "sim/deployment_presence.h"
#include "sim/deployment_producers.h"
#include "sim/deployment_sites.h"
#include "sim/deployment_stage.h"

namespace ph::sim {

class DeploymentRun {
 public:
  DeploymentRun(uint64_t seed, Deployment plan);

  /// Runs the three phases, and returns the complaints.
  const std::vector<std::string>& run();
  /// Lets a second pass without new events. A further check can call it after run(), to wait for its condition.
  void pass_second();
  /// After run(): see Operator::retire_machine().
  void retire_machine();
  /// After run(): lets each producer make events, and waits until they have arrived.
  void send_more();
  void complain(std::string what);

  Stage& stage() { return stage_; }
  const OrderCheck& order() const { return order_; }
  /// Returns null in a deployment without sites.
  const Sites* sites() const { return sites_.get(); }
  /// Returns null in a deployment without devices that have wills.
  const Presence* presence() const { return presence_.get(); }
  /// Returns the deployment, the actions of the operator, and the state of the nodes.
  std::string describe() const;

  /// Checks that run after each simulated second. They report with complain(), which ends the run.
  /// Accident::resume copies them to a second run.
  std::vector<std::function<void(DeploymentRun&)>> each_second;

 private:
  struct Source {
    size_t host = 0;
    InputKind kind = InputKind::spool;
    std::unique_ptr<EventProducer> producer;
  };
  /// Runs the first phase until the operator is done, or until that second of it.
  void run_faults(int until);
  void resume_victim();
  void produce();
  std::vector<std::string> outstanding() const;
  void await_delivery();
  void give_up_removed_machine();
  void check_ids();
  void check_order();
  void check_sites();
  void check_presence();
  /// Lets time pass until the function returns no complaint, and makes those that remain.
  void await_none(const std::function<std::vector<std::string>()>& open, int seconds_max);

  const uint64_t seed_;
  const Deployment first_plan_;
  int fault_seconds_ = 0;
  Stage stage_;
  const std::unique_ptr<Sites> sites_ = stage_.plan.has_sites() ? std::make_unique<Sites>(stage_) : nullptr;
  std::unique_ptr<Presence> presence_;
  OrderCheck order_{stage_};
  Operator operator_{stage_, sites_.get()};
  std::vector<std::unique_ptr<EventConsumer>> consumers_;  // by destination
  std::vector<Source> sources_;
  std::vector<std::string> complaints_;
};

}  // namespace ph::sim
