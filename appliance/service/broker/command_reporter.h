// CommandReporter: reports what becomes of commands on one worker (core/link/docs/commands.md). In a datacenter
// it publishes the outcomes below $SYS/commands/. At a gateway it hands them to the link that has brought the command.
// A node can be both. The worker's loop.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "core/link/command_outcomes.h"
#include "core/session/command_observer.h"

namespace ph::broker {

class Worker;
struct WorkerContext;

/// Returns true for a command that the node has got under another name, before its disk was cloned.
bool is_of_former_name(const session::Message& message, const WorkerContext& context);
/// Sets CommandMark::restored, if the message is a command.
void mark_as_restored(session::Message& message);

class CommandReporter final : public session::CommandObserver {
 public:
  /// Takes an outcome for the link, on the worker's loop.
  using ToLink = std::function<void(const link::CommandMark& mark, link::CommandOutcome outcome, bool retained)>;

  /// Observes the worker's sessions from now on.
  CommandReporter(Worker& worker, ToLink to_link);
  CommandReporter(const CommandReporter&) = delete;
  CommandReporter& operator=(const CommandReporter&) = delete;
  ~CommandReporter() override;

  // --- in a datacenter
  /// Returns true if the gateway is to report the outcomes of this command.
  bool asks_gateway(ByteView gateway, const session::Message& command);
  /// These publish an outcome in a later task of the loop, in the order of the calls.
  void publish(ByteView gateway, const link::CommandOutcome& outcome);
  void publish(ByteView gateway, const session::Message& command, link::CommandFate fate, ByteView reason = {});

  // session::CommandObserver
  bool drops_foreign(const session::Message& command, uint8_t held_qos) override;
  void sent(const session::Session& session, const session::Message& command) override;
  void answered(const session::Session& session, const session::Message& command, mqtt::ReasonCode reason) override;
  void dropped(const session::Session& session, const session::Message& command, DropReason why,
               bool was_sent) override;
  void unclaimed(const session::Message& command, bool expired) override;

 private:
  bool has_audience(const std::string& topic);
  void report(const session::Message& command, link::CommandFate fate, ByteView client_id, ByteView reason);

  Worker& worker_;
  const ToLink to_link_;
};

}  // namespace ph::broker
