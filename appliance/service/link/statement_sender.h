// StatementSender: sends statements on the connections of one upstream (docs/peer_identity.md): that of this node for
// each receiver that is a relay, and those of the nodes behind it. Owned by the upstream, on the event plane's loop.
//
// A statement is written to each connection before any event of its origin, so the receiver never has to wait for one.
// The HELLO of the receiver lists those that it has, so a new connection of a large relay costs 8 bytes for each.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "codec/link/frames.h"
#include "port/event_source.h"
#include "service/link/statements.h"

namespace ph::relay {

class StatementSender {
 public:
  /// A gateway that goes away leaves its relay a statement with at least Statements::kLife minus this time.
  static constexpr std::chrono::seconds kRenewAfter = std::chrono::days(7);

  struct Options {
    /// A route takes the events of other nodes to this upstream. Otherwise it gets only the statements of the origins
    /// whose messages a route has picked up: a shop that mirrors some topics must not become the relay of all others.
    bool relays = false;
    std::function<bool()> clock_trusted = [] { return true; };
  };
  /// `statements` outlives this object. Statements wait while a connection has much more unsent than `window_bytes`.
  StatementSender(Statements& statements, Options options, size_t window_bytes);
  ~StatementSender();

  /// Call it before any other frame follows the receiver's HELLO. `passed_on` gets the origin of each later statement.
  void connected(size_t slot, const link::Hello& receiver, port::Connection& connection,
                 std::function<void(const NodeId& origin)> passed_on);
  void disconnected(size_t slot) { channels_.erase(slot); }
  /// Call it before the batch is sent.
  void offered(const port::Batch& batch);

 private:
  struct Channel {
    port::Connection* connection = nullptr;
    std::string receiver;
    bool wants_own = false;
    WallTime clock{};               // of the receiver,
    Instant clock_at{};             // at this time
    std::vector<uint64_t> known{};  // sorted hashes
    uint64_t own = 0;               // the hash of this node's statement, as the receiver has it
    uint64_t serial = 0;            // of the last statement that was looked at
    std::function<void(const NodeId&)> passed_on{};
  };
  struct Own {
    std::vector<std::string> certificates;
    uint64_t made = 0;
    std::string body;  // empty: it could not be made
  };
  const Own& own_for(const Channel& channel);
  void send_own(Channel& channel);
  void catch_up(Channel& channel);
  static void pass_on(const Channel& channel, const Statements::Held& held);
  void tick();

  Statements& statements_;
  const Options options_;
  const size_t unsent_max_;
  std::map<size_t, Channel> channels_;
  std::map<std::string, Own> own_;  // by receiver; those that are not connected go when there are many
  std::set<NodeId> picked_up_;      // unless `relays`: the origins with statements whose events were offered
  std::unique_ptr<port::Timer> timer_;
};

}  // namespace ph::relay
