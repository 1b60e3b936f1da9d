// Admission: the pace at which new connections of a listener are served (ListenOptions::accepts_a_second). A connection
// enters when its peer has sent its first bytes; peers take turns, so that many connections of one peer delay no other.
// A connection that its peer has closed meanwhile costs no turn. Owned by its listener; internal to this room.
#pragma once

#include <algorithm>
#include <memory>

#include "base/rate.h"
#include "io/fair_queue.h"
#include "io/loop_state.h"

namespace ph::io {

class Admission {
 public:
  Admission(LoopState& loop, const port::ListenOptions& options)
      : loop_(loop),
        per_second_(options.accepts_a_second),
        idle_per_second_(std::max(per_second_, options.idle_accepts_a_second)),
        pause_(loop.timers) {}
  /// Calls Socket::admitted() now or later.
  void enter(const void* peer, const std::shared_ptr<Socket>& socket);
  void stop();

 private:
  void admit_some();

  LoopState& loop_;
  const size_t per_second_;
  const size_t idle_per_second_;
  LoopTimer pause_;
  FairQueue<const void*, std::weak_ptr<Socket>> waiting_;
  RateBucket admitted_;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace ph::io
