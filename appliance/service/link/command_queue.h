// CommandQueue: enters the commands of one upstream into the broker of a gateway, each once and in order. A command
// is stored together with its id, then published, then deleted. It uses the store and no spool, so a backlog that has
// filled the disk to its reserve does not stop it. No route takes these messages. Event plane's loop.
//
// Store, in the encoding of codec/peer/fields.h:
//   u/commands/<upstream>                  Record. A newer version is an error
//   u/commands/<upstream>/<u64 position>   StoredCommand (command_queue.cc)
#pragma once

#include <deque>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "base/drop_book.h"
#include "base/elapsed_clock.h"
#include "base/metrics.h"
#include "core/link/command_outcomes.h"
#include "port/message_sink.h"
#include "port/retained_state.h"
#include "store/commit/committer.h"

namespace ph::relay {

struct CommandQueueStats {
  uint64_t commands = 0;
  uint64_t commands_repeated = 0;
  uint64_t commands_dropped = 0;

  using Self = CommandQueueStats;
  static constexpr Metric<Self> kMetrics[] = {
      PH_METRIC(commands, {"upstream_commands_total", "Commands that have entered this node's broker."}),
      PH_METRIC(commands_repeated, {"upstream_commands_repeated_total", "Commands that came again, and were ignored."}),
      PH_METRIC(commands_dropped, {"upstream_commands_dropped_total",
                                   "Commands that expired on their way, matched no filter, or had no valid topic."}),
  };
};
static_assert(all_declared<CommandQueueStats>());

class CommandQueue {
 public:
  struct Parts {
    port::Loop& loop;
    port::KeyedStore& store;
    commit::Committer& committer;
    port::MessageSink& broker;
    DropLedger* drops = nullptr;
    const ElapsedClock* clock = nullptr;  // null: the wall clock measures a downtime
    std::string node_name{};
    const port::RetainedState* retained = nullptr;  // null: no comparison offers commands
  };
  /// `finished` runs for each command in order, when it is published or dropped.
  CommandQueue(const std::string& upstream, const Parts& parts, std::function<void()> finished);
  /// Drops the stored commands if the node has got them under another name. Errors: of the store, relay.commands_newer.
  Result<> load();
  /// Starts or stops publishing. Stored commands continue after the next load().
  void run(bool running);

  /// Drops a command in its turn if it has expired, or if it is not `valid` at this node.
  void add(link::Command command, bool valid);
  /// Returns ChannelState::filters of the last channel that was served.
  const std::vector<uint64_t>& filters() const { return record_.filters; }
  void set_filters(std::vector<uint64_t> filters);
  /// Return ChannelState::broker and ChannelState::broker_name of that channel.
  const std::vector<uint64_t>& broker() const { return record_.broker; }
  const std::string& broker_name() const { return record_.broker_name; }
  void set_broker(const link::ChannelState& state);
  link::OutcomeQueue& outcomes() const { return *outcomes_; }
  /// Runs `done` when no crash can bring back a command that has entered the broker so far. Replaces an earlier `done`
  /// that still waits for the broker.
  void when_deleted(port::Task done);

  /// Returns the memory of the commands that are not finished; 0 only without any.
  size_t bytes() const { return bytes_; }
  /// Returns true while the broker or the disk has work of this object.
  bool busy() const { return publishing_ || writes_ > 0 || !unwritten_.empty(); }
  const CommandQueueStats& stats() const { return stats_; }

 private:
  struct Record {
    uint8_t version = 0;
    uint64_t stream = 0;  // with a position, it names a command for the durable sessions of the broker
    uint64_t last_position = 0;
    std::vector<uint64_t> filters;
    std::vector<uint64_t> ids;  // of the latest commands
    uint64_t gateway = 0;       // fnv1a() of the node's name
    std::vector<uint64_t> broker{};
    std::string broker_name{};
    PH_FIELDS(version, stream, last_position, filters, ids, peer::kMayEnd, gateway, broker, broker_name)
  };
  struct Entry {
    link::Command command;
    Instant since;
    uint64_t position = 0;  // 0: it is not stored
    bool repeated = false;
    bool valid = true;
    bool restored = false;  // it is deleted only after it is published, so it may have run before the start
  };

  std::string key_of(uint64_t position) const;
  void write_after_this_turn();
  void write(port::Task done = {});
  void pump();
  void publish();
  port::Message message_of(const Entry& entry) const;
  void drop(const Entry& entry);
  std::string mark_of(const Entry& entry) const;
  void finish(size_t count = 1);

  const std::string upstream_;
  const std::string key_;
  const Parts parts_;
  const std::function<void()> finished_;
  const std::shared_ptr<link::OutcomeQueue> outcomes_;
  Record record_;
  std::deque<Entry> entries_;
  port::WriteBatch unwritten_;  // the commands of this turn
  port::Task deleted_;          // of when_deleted(), while the broker has a command
  uint64_t durable_ = 0;        // position
  size_t bytes_ = 0;
  size_t writes_ = 0;
  bool running_ = false;
  bool publishing_ = false;
  CommandQueueStats stats_;
  DropBook book_{MessageHolder::commands, parts_.drops};
  const std::unique_ptr<port::Timer> retry_ = parts_.loop.make_timer();
  const std::shared_ptr<void> alive_ = std::make_shared<bool>();
};

}  // namespace ph::relay
