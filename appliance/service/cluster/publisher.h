// Publisher: the entrance of messages into the hub. It searches the routing table for a message of this node's
// workers, and passes a message of a peer to the workers without another search for durable sessions.
#pragma once

#include "service/cluster/forwarder.h"
#include "service/cluster/retained_sync.h"

namespace ph::cluster {

class Publisher {
 public:
  Publisher(Context& context, Forwarder& forwarder, RetainedSync& retained)
      : context_(context), forwarder_(forwarder), retained_(retained) {}

  void on(uint32_t worker, const broker::ClusterPublish& m);
  void on(const broker::Redistribute& m);
  void on(const session::MessagePtr& message, peer::Publish& record);

  /// Lets the workers refuse messages for durable sessions on peers with a full spool. Call at the end of each turn.
  void check_spools();
  bool spool_full(uint32_t node) const { return (full_ >> node & 1) != 0; }

 private:
  peer::EventName name_of(const session::Message& message);
  void send_to_workers(broker::HubMessage m, const peer::EventName& event);

  Context& context_;
  Forwarder& forwarder_;
  RetainedSync& retained_;
  uint64_t full_ = 0;  // mask of peers
  Instant refresh_{};  // of the filters that are refused
};

}  // namespace ph::cluster
