// Peers: calls between the nodes of a cluster. A call is one request and one answer, both in memory only. Requests to
// one node arrive in order and at most once. After an error, the request may or may not have been served.
//
// Threads: the event plane's loop. Callbacks never run inside call().
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/ids.h"
#include "base/result.h"
#include "base/time.h"

namespace ph::port {

namespace peer_errors {
inline constexpr ErrorCode unreachable{"peer.unreachable"};  // not connected, or disconnected before the answer
inline constexpr ErrorCode timeout{"peer.timeout"};
inline constexpr ErrorCode no_service{"peer.no_service"};  // the node does not serve it, or not yet
inline constexpr ErrorCode limit{"peer.limit"};            // too many bytes or calls
}  // namespace peer_errors

class Peers {
 public:
  static constexpr size_t kUnansweredBytesMax = size_t{32} << 20;  // for each node and service; one call may exceed it

  struct Node {
    std::string name;
    bool core = true;
    bool up = false;
    bool down = false;    // a suspect is neither up nor down
    bool exited = false;  // it was connected, and its host refuses connections now
    Instant since{};      // of the present state
    Duration round_trip{};
    bool has_tables = true;   // false: a static peer that has not joined yet
    Duration clock_offset{};  // its wall clock minus that of this node
    NodeId id{};              // zero: not connected since the start
    std::string version{};    // of its program; empty: not connected since the start
  };
  using Answer = std::move_only_function<void(Result<std::string>)>;
  /// Call at most once, now or later.
  using Respond = std::move_only_function<void(std::string)>;
  using Service = std::function<void(const std::string& from, ByteView request, Respond respond)>;

  virtual ~Peers() = default;
  virtual const std::string& name() const = 0;
  /// Returns the silence after which a node is suspect. Other times that detect a failure are multiples of it.
  virtual Duration peer_timeout() const = 0;
  /// Returns the other nodes. The list is valid until the running task ends.
  virtual const std::vector<Node>& nodes() const = 0;
  /// `node` may be name(). `done` runs exactly once, unless the loop ends.
  virtual void call(const std::string& node, std::string service, std::string request, Duration timeout,
                    Answer done) = 0;
  /// Sets the handler of a service; null removes it.
  virtual void serve(std::string service, Service handler) = 0;

  /// Returns null if no other node has this name.
  const Node* find(ByteView node) const {
    for (const Node& each : nodes())
      if (each.name == node) return &each;
    return nullptr;
  }
};

}  // namespace ph::port
