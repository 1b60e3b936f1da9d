// Mirror: a datacenter and two shops that mirror topics as in docs/mirroring.md, compared with one ideal broker.
//
//   shops/shop-N/...   are shared by the datacenter and that shop
//   all/...            are shared by all three
//
// Each site has a publisher and three subscribers: a durable one, a slow one, and one that joins late. At rest:
//
//   - All sites that share a topic retain the same value, which one broker could have (deployment_retained.h). It is
//     also the last message that each subscriber has got on its present connection.
//   - The first copies of a publisher's messages are in order for each QoS.
//   - No message with QoS 0 has come twice. A retained value is a state, and may.
//   - Nor has one with QoS 2 to a durable subscriber, unless its publisher has resent it, or a restore has followed it.
//   - A durable subscriber has each acknowledged message.
#pragma once

#include <deque>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "sim/deployment_retained.h"
#include "sim/mqtt_client.h"
#include "sim/node.h"

namespace ph::sim {

class Mirror {
 public:
  explicit Mirror(uint64_t seed);
  /// Returns the complaints, and adds the numbers of the checks to `totals`.
  std::vector<std::string> run(std::map<std::string, uint64_t>& totals);
  const std::string& history() const { return history_; }

 private:
  static constexpr size_t kSites = 3;  // the datacenter comes first

  struct Site {
    std::string name;
    std::optional<Node> node;
    std::optional<MqttClient> publisher;
    std::deque<MqttClient> subscribers;  // the first one is durable
    std::optional<MqttClient> reader;    // of the retained values
    Duration clock{};
    Instant down_until{};
    Instant routed_at{};  // its route takes the messages from then on
    bool has_route = true;
  };
  struct Sent {
    size_t site = 0;
    size_t index = 0;  // in the history of its publisher
  };
  struct Restore {
    size_t site = 0;
    Instant snapshot{};
    Instant at{};
  };

  std::string config_of(size_t site) const;
  std::string next_of(size_t shop) const { return shop == 1 && relayed_ ? "relay" : "dc"; }
  void subscribe(size_t site, ClientOptions options);
  void note(const std::string& action);
  void pass(Duration time);

  void publish_burst(size_t site);
  void disturb();
  void flap(size_t shop);
  void take_down(size_t site, Duration how_long);
  void set_clock(size_t site);
  void restore_later(size_t site);

  static bool shares(size_t site, const std::string& topic);
  const Publication& publication(size_t message) const;
  std::string describe(size_t message) const;
  std::string last_receipts(const MqttClient& client, const std::string& topic) const;
  bool is_routed(size_t message) const;
  bool is_lost(size_t message) const;
  std::vector<RetainedWrite> writes_of(const std::string& topic) const;
  std::vector<std::string> wrong_values(std::map<std::string, uint64_t>& totals) const;
  std::vector<std::string> missing(std::map<std::string, uint64_t>& totals) const;
  std::optional<std::string> wrong_order(size_t site, const MqttClient& subscriber,
                                         std::map<std::string, uint64_t>& totals) const;

  World world_;
  Random& random_ = world_.random();
  Fabric fabric_{world_};
  const bool wrong_clocks_ = random_.chance(0.3);
  const bool power_cuts_ = random_.chance(0.5);
  std::optional<Node> relay_;
  bool relayed_ = false;
  std::deque<Site> sites_;
  std::vector<Sent> sent_;  // by the number that is the text of the message
  std::optional<Restore> restore_;
  Instant time_lost_{};  // the end of the last downtime that a node cannot measure
  std::string history_;
};

}  // namespace ph::sim
