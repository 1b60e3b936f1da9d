// Reports the messages that came up a link and were kept from a gateway (core/link/docs/commands.md). Workers and the
// hub of a cluster call it, each with its own counter.
#pragma once

#include "base/log.h"
#include "base/metrics.h"
#include "core/session/gateway_session.h"
#include "core/session/message.h"
#include "port/message_sink.h"

namespace ph::broker {

/// Counts and logs that the session of a gateway does not get a message with an `ungranted_sender`.
///
/// A response usually matches the filter of the gateway that has sent it. That is no attempt to command anyone, and
/// counting it would keep the alarm on in each fleet, so it is left out.
inline void report_refused_command(Counter& denied, const session::Message& message, ByteView client_id) {
  const ByteView gateway = session::gateway_name(client_id);
  if (gateway == *message.ungranted_sender || *message.ungranted_sender == port::kNoSender) return;
  denied.add();
  log_warn("command_denied", {{"sender", *message.ungranted_sender}, {"gateway", gateway}, {"topic", message.topic}});
}

}  // namespace ph::broker
