// StoreCompaction: compacts the node's store on a thread of its own, one compaction at a time.
#pragma once

#include <atomic>
#include <string>
#include <utility>

#include "io/job_pool.h"
#include "io/level_store.h"
#include "port/loop.h"

namespace ph {

class StoreCompaction {
 public:
  /// `done` callbacks run on `loop`.
  StoreCompaction(io::LevelStore& store, port::Loop& loop) : store_(store), loop_(loop) {}
  /// Waits for one step of a compaction.
  ~StoreCompaction() {
    stopping_ = true;
    jobs_.finish();
  }

  void run(ByteView prefix, port::Task done) {
    jobs_.run(
        "store", [this, prefix = std::string(prefix)] { store_.compact(prefix, stopping_); }, loop_, std::move(done));
  }

 private:
  io::LevelStore& store_;
  port::Loop& loop_;
  std::atomic<bool> stopping_{false};
  io::IoJobPool jobs_{1, 2};
};

}  // namespace ph
