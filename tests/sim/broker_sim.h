// BrokerSim: MQTT clients with persistent sessions at two nodes of different sites, and the checks of a run.
//
//   publishers -> b0 (broker) -> route "messages" -> link -> d0 (receiver) -> files
//                  |                                          `-> MQTT target -> subscribers to "far/#"
//                  `-> subscribers to "m/#"
//
// Faults: both nodes are killed or lose power at any system call, freeze, stop in order; their disks hang and fail; the
// ways between all hosts are cut and reset; clients lose their connections and stay away. When all faults are over:
//   - each acknowledged message is in d0's files and at each subscriber that had subscribed before it was sent;
//   - d0's files have a message at most as often as its publisher sent it: the link duplicates nothing;
//   - no client lost its session;
//   - the counters of both nodes agree with each other and with the files.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "sim/mqtt_client.h"
#include "sim/network.h"
#include "sim/node.h"
#include "sim/world.h"

namespace ph::sim {

struct BrokerShape {
  size_t workers = 2;
  size_t range_owners = 3;
  size_t subscribers = 3;      // at b0
  size_t far_subscribers = 2;  // at d0
  bool far = false;            // PUBACK waits until d0 has the message
  uint64_t disk_reserve = 0;
  Duration load = 15s;
  bool faults = true;
  bool reloads = false;
  bool disk_faults = false;
  bool lying_disks = false;  // confirm data that they did not write: for the test of the checks themselves
  std::string to_string() const;
};
BrokerShape random_broker_shape(Random& random);

class BrokerSim {
 public:
  BrokerSim(uint64_t seed, BrokerShape shape);
  ~BrokerSim();

  /// Runs load and faults, then waits until everything has arrived. Returns the failed checks.
  std::vector<std::string> run();
  World& world() { return world_; }
  uint64_t messages() const { return next_token_; }
  uint64_t crashes() const { return crashes_; }
  std::string describe() const;

 private:
  Node& add_node(const std::string& name, const std::string& config);
  void add_client(const std::string& name, const std::string& node, const std::string& filter);
  std::string broker_config() const;
  std::string receiver_config() const;
  Node& any_node() { return world_.random().chance(0.6) ? *nodes_["b0"] : *nodes_["d0"]; }
  void publish();
  void fault();
  void reload();
  void fault_of_node(Node& node);
  void fault_of_disk(Node& node);
  void fault_of_way();
  void lose_tail();
  void end_faults();
  bool at_rest() const;
  bool everything_arrived() const;
  std::map<std::string, uint64_t> lines_in_files() const;
  void check_subscribers();
  void check_files();
  void check_accounts();
  void complain(std::string what);

  const uint64_t seed_;
  const BrokerShape shape_;
  World world_;
  Fabric fabric_;
  std::map<std::string, std::unique_ptr<Node>> nodes_;
  std::vector<std::unique_ptr<MqttClient>> publishers_;
  std::vector<std::unique_ptr<MqttClient>> subscribers_;
  std::vector<std::pair<std::string, std::string>> ways_;
  std::vector<std::string> complaints_;
  bool faults_on_ = false;
  bool loading_ = false;
  uint64_t next_token_ = 0;
  uint64_t crashes_ = 0;
  uint64_t forgettable_ = 0;  // of lose_tail()
};

}  // namespace ph::sim
