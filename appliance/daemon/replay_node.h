// ReplayNode: delivers lines to one upstream for a command that has no running node. It is a node of its own, with a
// temporary data directory and a thread, so each protocol behaves as it does in a daemon.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <thread>

#include "base/result.h"
#include "core/intake/block_gate.h"
#include "core/settings/settings.h"
#include "io/signals.h"

namespace ph {

class Daemon;

class ReplayNode {
 public:
  /// Uses the site and the certificates of `from`. The lines pass `gate`, unless it is null. Errors: file.*, tls.*.
  static Result<std::unique_ptr<ReplayNode>> open(const settings::Settings& from, const settings::Upstream& upstream,
                                                  const settings::Target& target,
                                                  std::unique_ptr<intake::BlockGate> gate);
  /// Stops the node, and removes its directory with all lines that are not delivered.
  ~ReplayNode();

  /// Queues whole lines as new events. Errors here and below: replay.failed.
  Result<> add(const std::string& category, const Slice& lines);
  /// Waits until all lines are delivered. Fails if one is rejected, or none leaves for twice the `request_timeout`.
  Result<> drain();
  /// Returns the number of lines that the gate has dropped.
  uint64_t filtered() const { return filtered_; }

 private:
  using Done = std::function<void(const Result<>&)>;
  ReplayNode();
  /// Runs a task on the loop of the node, and waits for its result.
  Result<> on_loop(const std::function<void(Done)>& task);

  std::string directory_;
  std::string target_;
  Duration patience_{};
  std::unique_ptr<Daemon> daemon_;
  std::unique_ptr<io::Signals> signals_;
  std::thread thread_;
  uint64_t offset_ = 0;
  uint64_t events_ = 0;
  std::unique_ptr<intake::BlockGate> gate_;
  uint64_t filtered_ = 0;
};

}  // namespace ph
