// CommandInbox: the gateway's end of the channel for the [[upstream.subscribe]] tables of one link. It keeps a channel
// open at one of the receivers, and passes the commands that match its own filters to a CommandQueue
// (core/link/docs/commands.md). Event plane's loop.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "core/link/channel_delay.h"
#include "core/link/command_stream.h"
#include "core/settings/mqtt_upstream.h"
#include "port/retained_state.h"
#include "service/events/output.h"
#include "service/link/beaten_commands.h"
#include "service/link/command_queue.h"
#include "service/link/command_switch.h"

namespace ph::relay {

class CommandInbox final : public Output {
 public:
  struct Options {
    std::string upstream;
    std::string site;
    std::vector<settings::UpstreamSubscription> subscriptions;  // the first match applies
    bool passes_on = false;                                     // as in link::ChannelOpen
    port::RetainedState* retained = nullptr;                    // null: retained commands are not compared
    /// Runs if the broker may lack retained commands: those that its runs have forgotten, or all.
    std::function<void(std::optional<link::RetainedRuns>)> return_commands = [](const auto&) {};
  };
  CommandInbox(Options options, CommandSwitch& commands, const CommandQueue::Parts& parts);
  /// Call it before start(). Errors: of CommandQueue::load().
  Result<> load() { return queue_.load(); }

  void start() override;
  void finish() override;
  bool drained() const override { return !queue_.busy(); }
  void stop() override { finish(); }
  bool settling() const override { return queue_.busy(); }

  std::vector<MetricValue> metrics() const;
  void add_conditions(Conditions& to) const;

 private:
  void open();
  link::RetainedDigests retained_digests() const;
  void open_after(Duration delay);
  void open_again();
  void on_message(link::ChannelMessage message);
  void on_state(link::ChannelState state);
  void on_data(ByteView bytes);
  void closed(std::string reason);
  void set_state(link::ChannelState state);
  bool localize(link::Command& command) const;
  void on_finished();
  void acknowledge();
  void note_broker(const link::ChannelState& state);
  void send_outcomes();

  Options options_;
  CommandSwitch& switch_;
  port::Loop& loop_;
  CommandQueue queue_;
  std::unique_ptr<CommandUplink::Channel> channel_;
  link::CommandReader reader_;
  link::ChannelDelay delay_;
  link::ChannelTaken taken_;  // not sent yet
  link::ChannelState state_;
  Instant since_;  // the last change of `state_.served`, or the start of a refusal
  uint32_t choice_;
  unsigned failures_ = 0;
  bool parked_ = false;                 // the open channel is not served
  Instant served_until_ = loop_.now();  // the last channel that was served has ended by then
  std::string split_;                   // names two brokers that are no cluster; empty: none were met
  Instant split_at_{};
  std::shared_ptr<void> watch_;
  std::shared_ptr<void> outcomes_watch_;
  std::unique_ptr<BeatenCommands> beaten_;  // null unless it runs, and retained commands are compared
  uint64_t openings_ = 0;                   // of channels; each sends the batch of outcomes anew
  const std::unique_ptr<port::Timer> open_timer_ = loop_.make_timer();
};

}  // namespace ph::relay
