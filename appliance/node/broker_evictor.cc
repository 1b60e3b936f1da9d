#include "node/broker_evictor.h"

#include <algorithm>

#include "node/broker_plane.h"
#include "service/cluster/hub.h"

namespace ph::node {
namespace {

class BrokerEvictor final : public port::Evictor {
 public:
  explicit BrokerEvictor(BrokerPlane& plane) : broker_(plane.broker()), hub_(*plane.hub()) {}

  Census census() const override {
    const cluster::Status status = hub_.status();
    return {status.ready, !std::ranges::all_of(broker_.listeners(), &broker::ListenerOptions::for_operators),
            status.table.connections, status.table.sessions - status.table.connections,
            std::ranges::all_of(status.peers, [](const auto& each) { return each.counters.spool_records == 0; })};
  }
  void redirect(const std::optional<std::string>& server_reference) override {
    broker_.session_query().redirect(server_reference);
  }
  void close_connections(uint64_t count) override { broker_.session_query().evict(count); }
  void move_sessions(uint64_t count, const std::vector<std::string>& nodes) override {
    hub_.move_sessions(count, nodes);
  }

 private:
  broker::Broker& broker_;
  cluster::Hub& hub_;
};

}  // namespace

std::unique_ptr<port::Evictor> make_evictor(BrokerPlane& plane) {
  return std::make_unique<BrokerEvictor>(plane);
}

}  // namespace ph::node
