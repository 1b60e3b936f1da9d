// Jobs: runs arithmetic and file operations of the fleet on a thread beside the event plane's loop.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "base/result.h"
#include "port/crypto.h"

namespace ph::fleet {

struct Jobs {
  port::JobPool& pool;  // with one thread, so jobs need no locks
  port::Loop& loop;

  /// Calls done(job()) later on the loop. `job` returns a Result, which is fleet.busy if too many jobs wait.
  void run(const std::string& source, auto job, auto done) const {
    const auto result = std::make_shared<decltype(job())>(fail("fleet.busy", "the node is busy"));
    const auto finish = [result, done = std::move(done)] { done(std::move(*result)); };
    if (!pool.run(source, [result, job = std::move(job)] { *result = job(); }, loop, finish)) loop.post(finish);
  }
};

inline std::string digest_of(const port::Crypto& crypto, ByteView bytes) {
  return to_hex(crypto.digest(port::Hash::sha256, bytes));
}

}  // namespace ph::fleet
