#include "service/broker/command_reporter.h"

#include <algorithm>
#include <utility>

#include "base/log.h"
#include "base/utf8.h"
#include "core/session/gateway_session.h"
#include "service/broker/worker.h"

namespace ph::broker {
namespace {

link::CommandFate fate_of(DropReason why) {
  switch (why) {
    case DropReason::message_expired:
    case DropReason::command_expired:
    case DropReason::command_expired_by_setting:
    case DropReason::command_session_expired:
    case DropReason::command_unread_by_default:
      return link::CommandFate::expired;
    case DropReason::message_too_large:
    case DropReason::receive_denied:
    case DropReason::command_not_granted:
    case DropReason::command_too_large:
      return link::CommandFate::refused;
    default:
      return link::CommandFate::dropped;
  }
}

/// Returns true if an application takes this outcome as a promise that the command has not run.
bool denies_run(link::CommandFate fate) {
  return fate != link::CommandFate::acknowledged && fate != link::CommandFate::sent;
}

/// A gateway can have a grant for outcomes. If they had outcomes themselves, each would cause a further one.
bool has_outcomes(ByteView topic) {
  return !topic.starts_with("$SYS/");
}

}  // namespace

CommandReporter::CommandReporter(Worker& worker, ToLink to_link) : worker_(worker), to_link_(std::move(to_link)) {
  worker_.context().sessions.commands = this;
}

CommandReporter::~CommandReporter() {
  worker_.context().sessions.commands = nullptr;
}

// --- in a datacenter

/// Does not use Router::has_subscriber(), which would overwrite the receivers of the message that is being routed.
bool CommandReporter::has_audience(const std::string& topic) {
  const WorkerContext& context = worker_.context();
  if (context.tap && context.tap->matches(topic)) return true;
  if (context.hub && (!context.hub->state.has_routes(context.loop.now()) || context.hub->state.filters.find(topic).any))
    return true;
  bool here = false;
  const auto others = worker_.routes().match(topic, true, [&here](const auto& node) { here = here || !node.empty(); });
  return here || others.subscribed != 0;
}

/// A fleet that does not use outcomes pays no traffic for them. Correlation data shows that the publisher expects an
/// answer, even if it is reconnecting at this moment.
bool CommandReporter::asks_gateway(ByteView gateway, const session::Message& command) {
  const ByteView correlation = link::correlation_of(command.properties);
  return has_outcomes(command.topic) && std::max(command.topic.size(), correlation.size()) <= link::kOutcomeFieldMax &&
         (!correlation.empty() || has_audience(link::outcome_topic(gateway, command.topic)));
}

void CommandReporter::publish(ByteView gateway, const link::CommandOutcome& outcome) {
  std::string topic = link::outcome_topic(gateway, outcome.topic);
  if (!has_outcomes(outcome.topic) || !has_audience(topic)) return;
  auto message = std::make_shared<session::Message>();
  message->topic = std::move(topic);
  message->payload = Slice(link::outcome_payload(gateway, outcome));
  message->properties = link::outcome_properties(outcome);
  message->qos = 1;
  worker_.context().loop.post([&worker = worker_, message = std::move(message)] {
    worker.publishing().publish(message, [&worker, message](const Result<bool>& published) {
      if (published) return;
      worker.context().counters.dropped_tap_failed.add();
      log_warn("command_outcome_lost", {{"topic", message->topic}, {"error", published.error().to_string()}});
    });
  });
}

void CommandReporter::publish(ByteView gateway, const session::Message& command, link::CommandFate fate,
                              ByteView reason) {
  publish(gateway, {.fate = fate,
                    .topic = command.topic,
                    .correlation = std::string(link::correlation_of(command.properties)),
                    .reason = std::string(reason)});
}

// --- sessions

/// The members of a cluster pass commands to each other, so there the name of another node is no sign of a copy.
bool is_of_former_name(const session::Message& message, const WorkerContext& context) {
  const auto mark = message.command ? peer::unpack<link::CommandMark>(*message.command) : std::nullopt;
  return !context.hub && mark && mark->gateway != fnv1a(context.options.node_name);
}

void mark_as_restored(session::Message& message) {
  auto mark = message.command ? peer::unpack<link::CommandMark>(*message.command) : std::nullopt;
  if (!mark) return;
  mark->restored = true;
  message.command = std::make_shared<const std::string>(peer::pack(*mark));
}

bool CommandReporter::drops_foreign(const session::Message& command, uint8_t held_qos) {
  WorkerContext& context = worker_.context();
  if (!is_of_former_name(command, context)) return false;
  if (held_qos == 0 && command.qos > 0) context.sessions.book.enter();  // it was kept for a subscriber that returns
  context.sessions.book.drop(context.counters, DropReason::command_of_former_name,
                             {context.options.node_name, 1, held_qos > 0 || command.qos > 0});
  log_warn("command_of_former_name_dropped", {{"topic", command.topic}});
  return true;
}

void CommandReporter::report(const session::Message& command, link::CommandFate fate, ByteView client_id,
                             ByteView reason) {
  const auto mark = command.command ? peer::unpack<link::CommandMark>(*command.command) : std::nullopt;
  if (!mark || mark->topic.empty() || mark->gateway != fnv1a(worker_.context().options.node_name)) return;
  to_link_(*mark,
           {.id = mark->id,
            .fate = mark->restored && denies_run(fate) ? link::CommandFate::unknown : fate,
            .topic = mark->topic,
            .correlation = std::string(link::correlation_of(command.properties)),
            .client = std::string(beginning(client_id, link::kOutcomeTextMax)),
            .reason = std::string(reason)},
           command.retain);
}

void CommandReporter::sent(const session::Session& session, const session::Message& command) {
  if (!session::is_gateway_session(session.owner())) report(command, link::CommandFate::sent, session.client_id(), {});
}

/// A GatewayClient also acknowledges the commands that it drops, so its answers mean nothing.
void CommandReporter::answered(const session::Session& session, const session::Message& command,
                               mqtt::ReasonCode reason) {
  if (session::is_gateway_session(session.owner())) return;
  if (is_error(reason))
    report(command, link::CommandFate::refused, session.client_id(), mqtt::name(reason));
  else
    report(command, link::CommandFate::acknowledged, session.client_id(), {});
}

/// If the command was sent and its acknowledgement is missing, it may have run. An application would take any outcome
/// but `unknown` as a promise that it has not, and might send it again.
void CommandReporter::dropped(const session::Session& session, const session::Message& command, DropReason why,
                              bool was_sent) {
  const link::CommandFate fate = was_sent ? link::CommandFate::unknown : fate_of(why);
  const ByteView reason = kind_of(why).name;
  if (!session::is_gateway_session(session.owner())) return report(command, fate, session.client_id(), reason);
  const ByteView gateway = session::gateway_name(session.client_id());
  log_warn(fate_of(why) == link::CommandFate::expired ? "command_expired" : "command_dropped",
           {{"gateway", gateway}, {"topic", command.topic}, {"reason", reason}, {"was_sent", was_sent}});
  publish(gateway, command, fate, reason);
}

void CommandReporter::unclaimed(const session::Message& command, bool expired) {
  report(command, expired ? link::CommandFate::expired : link::CommandFate::no_subscriber, {}, {});
}

}  // namespace ph::broker
