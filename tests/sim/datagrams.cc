// UDP of network.h. A datagram waits in its socket until the process reads it, and is lost with the socket.
#include "sim/network.h"

namespace ph::sim {

class Datagrams final : public port::DatagramSocket {
 public:
  Datagrams(Fabric& fabric, Loop& loop, port::Endpoint at, port::DatagramFn receive)
      : fabric_(fabric), at_(std::move(at)), receive_(std::move(receive)), readable_(loop.make_timer()) {
    fabric_.datagram_sockets[at_] = this;
  }
  ~Datagrams() override { fabric_.datagram_sockets.erase(at_); }

  void push(std::string bytes) {
    queued_.push_back(std::move(bytes));
    readable_->start({}, [this] { drain(); });
  }
  port::Endpoint local() const override { return at_; }
  void drain() override {
    for (const std::string& bytes : std::exchange(queued_, {})) receive_(bytes, "192.0.2.1:514");
  }
  uint64_t dropped() override { return 0; }  // the queue has no limit

 private:
  Fabric& fabric_;
  const port::Endpoint at_;
  port::DatagramFn receive_;
  std::unique_ptr<port::Timer> readable_;
  std::vector<std::string> queued_;
};

void Fabric::send_datagram(const port::Endpoint& to, std::string bytes) {
  if (const auto socket = datagram_sockets.find(to); socket != datagram_sockets.end())
    socket->second->push(std::move(bytes));
}

Result<std::unique_ptr<port::DatagramSocket>> Network::receive_datagrams(const port::Endpoint& at,
                                                                         port::DatagramFn receive) {
  const port::Endpoint bound{host_, at.port};
  if (fabric_.datagram_sockets.contains(bound)) return fail(port::net_errors::in_use, bound.to_string());
  return std::make_unique<Datagrams>(fabric_, loop_, bound, std::move(receive));
}

}  // namespace ph::sim
