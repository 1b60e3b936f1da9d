// SpareAcks: the far acknowledgements for spare copies that are sent, and not stored yet. Nobody waits for them, and a
// crash only repeats them, so they share the sync of a later commit. Owned by the Intake.
#pragma once

#include <chrono>
#include <functional>
#include <memory>
#include <set>
#include <utility>

#include "core/link/receiver_streams.h"
#include "port/keyed_store.h"
#include "port/loop.h"

namespace ph::relay {

class SpareAcks {
 public:
  static constexpr Duration kWait = std::chrono::seconds(1);  // as long as a cursor waits, whose sync they then share

  /// `commit` requests a commit that calls take().
  SpareAcks(port::Loop& loop, std::function<void()> commit) : commit_(std::move(commit)), timer_(loop.make_timer()) {}

  /// Keeps the removals of the acknowledged entries, and the streams whose state has changed, for the next commit.
  void add(port::WriteBatch removals, std::set<link::StreamKey> streams) {
    removals_.append(std::move(removals));
    streams_.merge(streams);
    if (finished_) return commit_();
    if (!timer_->pending()) timer_->start(kWait, [this] { commit_(); });
  }
  /// Adds the removals to a commit, and returns the streams that it must write.
  std::set<link::StreamKey> take(port::WriteBatch& entries) {
    timer_->cancel();
    entries.append(std::exchange(removals_, {}));
    return std::exchange(streams_, {});
  }
  /// Requests a commit for those that wait, and delays no later ones.
  void finish() {
    finished_ = true;
    if (!removals_.empty()) commit_();
  }

 private:
  const std::function<void()> commit_;
  const std::unique_ptr<port::Timer> timer_;
  port::WriteBatch removals_;
  std::set<link::StreamKey> streams_;
  bool finished_ = false;
};

}  // namespace ph::relay
