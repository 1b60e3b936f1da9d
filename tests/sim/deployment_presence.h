// Presence: devices at the edge that come and go, and the checks that the other sites learn of it. Each device has a
// will below the shared topics, and a route takes the events of clients from $SYS to each site. The will and the user
// name are the token of one connection, so each message shows which connection it is about.
//
//   - A connection that ends without DISCONNECT has its will at each site, and one that ends with it has none.
//   - Each connection has its `connected`, directly followed by its `disconnected`, in the order of the connections.
//     That holds at the edge, and at the other sites unless messages can be stranded (deployment_stranded.h).
//   - If the edge is cut off, each site publishes the wills of the present connections, and no other one. When the
//     links return, these devices have to connect again.
//
// Nothing is expected of the last moments of an edge's process, or of the time before a site has lost its disk.
// Several machines behind one upstream each get a part of the wills, so they are not asked.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "sim/deployment_stage.h"
#include "sim/mqtt_client.h"

namespace ph::sim {

class Presence {
 public:
  /// Connects the clients.
  explicit Presence(Stage& stage);

  /// Lets some devices end their connections within the next second.
  void produce();
  void each_second();

  /// Returns a line for each device that is away, and for each will and event that has not arrived.
  std::vector<std::string> outstanding() const;
  /// Returns a line for each will that should not exist, and each event that is out of order. Call it before cut_off().
  std::vector<std::string> wrong_messages() const;

  /// Cuts the edge off from all other nodes.
  void cut_off();
  /// Returns a line for each difference between the wills since cut_off() and those of the connections at that time.
  std::vector<std::string> wrong_wills() const;
  void reconnect();
  /// Returns a line for each device that has stayed connected, although a site has published its will.
  std::vector<std::string> unannounced() const;

  /// Adds the numbers of the checks, which show whether they still have a subject.
  void count(std::map<std::string, uint64_t>& totals) const;

 private:
  struct Device {
    size_t host = 0;
    std::unique_ptr<MqttClient> client;
    size_t visit_at_cut = 0;
  };
  /// The subscribers of one machine.
  struct Watcher {
    size_t host = 0;
    std::unique_ptr<MqttClient> wills;
    std::unique_ptr<MqttClient> events;
  };
  struct Event {
    size_t visit = 0;
    bool connected = false;
    bool orderly = false;  // the broker has read DISCONNECT
    Instant at{};
    bool operator==(const Event& other) const { return visit == other.visit && connected == other.connected; }
  };
  /// A device, and a site that has to learn of it.
  struct Pair {
    const Device& device;
    const Watcher& watcher;
  };
  /// The messages about one connection that a watcher must get.
  struct Expected {
    bool connected = false;
    bool disconnected = false;
    bool will = false;
    bool steady = false;  // its broker has neither stopped nor lost its disk
  };

  std::unique_ptr<MqttClient> connect(size_t host, ClientOptions options);
  void end_connection(MqttClient& device);
  void set_ways(bool cut);

  std::vector<Pair> pairs() const;
  static bool is_local(const Pair& pair) { return pair.device.host == pair.watcher.host; }
  bool keeps_order(const Pair& pair) const;
  bool ran_steadily(size_t host, Instant from, Instant to) const;
  Expected expected_of(const Pair& pair, size_t visit) const;
  static std::vector<Event> events_of(const Pair& pair);
  static std::vector<size_t> wills_of(const Pair& pair, Instant since = {});
  std::optional<std::string> wrong_order(const Pair& pair) const;
  std::string describe(const Pair& pair, const std::string& what, size_t visit) const;

  Stage& stage_;
  std::vector<Device> devices_;
  std::vector<Watcher> watchers_;
  std::map<size_t, uint64_t> starts_;             // by host of the edge, at the last look
  std::map<size_t, std::vector<Instant>> stops_;  // the same: the looks that followed a second with a downtime
  Instant routed_at_ = kNever;                    // the route of the shared topics takes wills from then on
  Instant cut_at_ = kNever;
};

}  // namespace ph::sim
