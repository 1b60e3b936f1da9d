// EtcdTunnel: carries the traffic between the etcd members of the cores.
//
// etcd itself has only Unix sockets in a private directory. For each other core, the tunnel listens at that member's
// socket name and connects to the core with mutual TLS. It accepts only certificates of cores in the roster, which etcd
// could not do: it would admit each gateway with a certificate of the same authority.
#pragma once

#include <map>

#include "service/members/context.h"

namespace ph::members {

class EtcdTunnel {
 public:
  explicit EtcdTunnel(Context& context);
  ~EtcdTunnel();

  /// Opens the listeners for the present roster, and closes the connections of other nodes. Call it regularly while the
  /// node has an etcd member. Errors: net.*
  Result<> update();
  void close();

 private:
  class Pipe;
  struct Exit {
    std::unique_ptr<port::Listener> listener;
    Instant dial_at{};
    bool uses_seen_host = false;  // instead of that in the roster; changes after each failure
  };

  const Member* core(uint64_t ticket) const;
  Result<std::unique_ptr<port::Listener>> listen(const port::Endpoint& at, port::ListenOptions options, uint64_t to);

  Context& context_;
  std::unique_ptr<port::Listener> entrance_;
  std::map<uint64_t, Exit> exits_;  // by ticket
  std::vector<std::unique_ptr<Pipe>> pipes_;
};

}  // namespace ph::members
