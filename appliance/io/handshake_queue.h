// HandshakeQueue: the sockets of one loop that can continue their TLS handshakes, and their way to the threads that do
// the arithmetic (docs/tls.md). Private to this room; owned by the loop.
//
// All loops of a process share one thread for each processor. A loop passes at most two steps for each thread at a
// time, and the other sockets wait here, where peers take turns. Handshakes that have begun go first: of more clients
// than can be served within the timeout, some get through then, and the work done for them is not lost.
#pragma once

#include <condition_variable>
#include <cstddef>
#include <memory>
#include <mutex>

#include "io/fair_queue.h"
#include "port/loop.h"

namespace ph::io {

class IoJobPool;
class Socket;
struct LoopState;

class HandshakeQueue {
 public:
  explicit HandshakeQueue(LoopState& loop) : loop_(loop) {}

  /// `peer`: PeerBudget::Place::owner().
  void push(const void* peer, std::shared_ptr<Socket> socket, bool begun) {
    (begun ? begun_ : fresh_).push(peer, std::move(socket));
  }
  /// Returns whether a socket waits, and the threads have room for it.
  bool ready() const { return (!begun_.empty() || !fresh_.empty()) && running_ < running_max_; }
  /// Returns whether enough sockets wait to keep all threads busy for some milliseconds.
  bool crowded() const { return begun_.size() + fresh_.size() > 4 * running_max_; }
  /// Requires ready().
  std::shared_ptr<Socket> pop();

  /// Runs `job` on one of the threads, and then `done` on the loop.
  void compute(port::Task job, port::Task done);
  /// Waits until no thread uses the loop, and releases the sockets. Call before the loop ends.
  void finish();

 private:
  LoopState& loop_;
  FairQueue<const void*, std::shared_ptr<Socket>> begun_;
  FairQueue<const void*, std::shared_ptr<Socket>> fresh_;
  unsigned steps_ = 0;
  std::shared_ptr<IoJobPool> pool_;  // null before the first job, so that a node without TLS has no threads for it
  size_t running_ = 0;               // jobs whose `done` has not run
  size_t running_max_ = 1;

  std::mutex mutex_;
  std::condition_variable posted_;
  size_t unposted_ = 0;  // jobs whose `done` is not in the loop's mailbox yet; under mutex_
};

}  // namespace ph::io
