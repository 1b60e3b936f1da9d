// OverdueCommands: drops the commands of one worker when their lifetime ends, also while their gateway or device is
// away, so that the outcome and the alarm come in time (core/link/docs/commands.md). The worker's loop.
//
// The queues are on disk, and have no index by time. A pass reads one queue, and notes its next expiry. The queue is
// read again when that is due, or when it has changed. The reading is paced, so a long queue is reported late.
#pragma once

#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "core/session/keeper.h"
#include "port/commands.h"
#include "port/loop.h"

namespace ph::broker {

struct Client;
class Worker;

class OverdueCommands {
 public:
  explicit OverdueCommands(Worker& worker);
  /// Nothing is read before the first call.
  void configure(port::CommandRoles roles);

 private:
  /// Changes if an entry is added to a queue, or returns to it.
  using Revision = std::pair<uint64_t, size_t>;
  struct Pass {
    std::string key;  // of the session
    uint64_t uid = 0;
    Revision revision{};
    uint64_t from = 0;  // sequence
    size_t work = 0;
    Instant due = Instant::max();
    bool found = false;  // any command
  };
  struct Known {
    Revision revision{};
    Instant due{};
    Instant not_before = Instant::max();  // stays so during a pass
  };

  void tick();
  void begin_round(Instant now);
  bool step(Pass& pass, Client& client);
  bool judge(Pass& pass, const Client& client, const session::KeptEntry& entry, bool sent);
  std::optional<Duration> expiry_of(ByteView gateway) const;

  Worker& worker_;
  port::CommandRoles roles_;
  std::deque<Pass> round_;  // they take turns, so a long queue delays no other
  Instant next_round_{};
  std::map<uint64_t, Known> known_;  // by uid; only sessions with a queue
  const std::unique_ptr<port::Timer> timer_;
};

}  // namespace ph::broker
