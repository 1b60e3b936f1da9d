// CommandObserver: learns how commands leave the sessions of a worker (core/link/docs/commands.md). A command
// is a message with Message::command, or any message in the session of a gateway. The broker implements it.
//
// The sessions call it in the middle of their work, so it must not call them, and must not route a message.
#pragma once

#include <cstdint>

#include "base/drop_reasons.h"
#include "codec/mqtt/reason.h"
#include "core/session/message.h"

namespace ph::session {

class Session;

class CommandObserver {
 public:
  virtual ~CommandObserver() = default;
  /// Returns true if the node has got the command under another name, and then records its drop. `held_qos`: of its
  /// entry; 0 if it has none.
  virtual bool drops_foreign(const Message& command, uint8_t held_qos) = 0;
  /// The client has got the command with QoS 0.
  virtual void sent(const Session& session, const Message& command) = 0;
  /// The client has answered with PUBACK or PUBREC.
  virtual void answered(const Session& session, const Message& command, mqtt::ReasonCode reason) = 0;
  /// `was_sent`: the client may have the command.
  virtual void dropped(const Session& session, const Message& command, DropReason why, bool was_sent) = 0;
  /// No session has got the command, and none will, unless it is retained. `expired`: while it waited for one.
  virtual void unclaimed(const Message& command, bool expired) = 0;
};

}  // namespace ph::session
