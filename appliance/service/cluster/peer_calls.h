// PeerCalls: implements port::Peers on the event plane's loop. The hub carries the packets.
#pragma once

#include <map>

#include "codec/peer/node_packets.h"
#include "port/loop.h"
#include "port/peers.h"
#include "service/cluster/options.h"

namespace ph::cluster {

class PeerCalls final : public port::Peers {
 public:
  using Send = std::function<void(const std::string& node, peer::NodePacket packet)>;

  PeerCalls(std::string name, Duration peer_timeout, port::Loop& loop, Send send)
      : name_(std::move(name)),
        peer_timeout_(peer_timeout),
        loop_(loop),
        send_(std::move(send)),
        last_id_(loop.random().next() >> 8) {}

  // port::Peers
  const std::string& name() const override { return name_; }
  Duration peer_timeout() const override { return peer_timeout_; }
  const std::vector<Node>& nodes() const override { return nodes_; }
  void call(const std::string& node, std::string service, std::string request, Duration timeout, Answer done) override;
  void serve(std::string service, Service handler) override { services_[std::move(service)] = std::move(handler); }

  void set_members(const std::vector<PeerOptions>& members);
  void on_state(Node state);
  /// Ends the open calls to a node.
  void on_disconnected(const std::string& node);
  void on(const std::string& from, const peer::Call& request);
  void on(const std::string& from, peer::CallAnswer answer);

 private:
  using Target = std::pair<std::string, std::string>;  // node and service
  struct OpenCall {
    Target target;
    size_t weight = 0;
    Answer done;
    std::unique_ptr<port::Timer> timer;
  };

  void finish(uint64_t id, Result<std::string> result);

  const std::string name_;
  const Duration peer_timeout_;
  port::Loop& loop_;
  const Send send_;
  uint64_t last_id_;  // begins at random, because a peer may still answer the previous process
  std::vector<Node> nodes_;
  std::map<std::string, Service> services_;
  std::map<uint64_t, OpenCall> open_;
  std::map<Target, size_t> unanswered_;  // bytes
};

}  // namespace ph::cluster
