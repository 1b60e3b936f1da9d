// Visit: the facts of a connection that only its log lines and events need (client_log.h, client_events.h). Each
// decision of the broker against the client passes it, so none lacks its log line. Used on a worker's loop.
#pragma once

#include <optional>
#include <string>

#include "service/broker/client_log.h"

namespace ph::broker {

class ClientConnection;
struct Client;
struct WorkerContext;

class Visit {
 public:
  Visit(ClientConnection& connection, const WorkerContext& context) : connection_(connection), context_(context) {}

  /// Logs the refusal of a request. If the client has version 3, the channel may then close without a further line.
  void report(Cause cause, Notes notes = {}) const;
  /// Logs the cause, and answers CONNECT with `code`, or else with the code of the cause.
  void refuse(Cause cause, Notes notes = {}, std::optional<mqtt::ReasonCode> code = {});
  /// The same for the end of a connection in any state.
  void dismiss(Cause cause, Notes notes = {}, std::optional<mqtt::ReasonCode> code = {});

  std::string client_id;                 // of its CONNECT, until it has a session
  std::string username;                  // of its CONNECT, unless that name is verified
  std::optional<WallTime> connected_at;  // while the event of its end is due
  std::optional<Cause> ended_for;
  bool discarded = false;  // it was taken over with a clean start

 private:
  ByteView server_reference(mqtt::ReasonCode code) const;

  ClientConnection& connection_;
  const WorkerContext& context_;
};

/// Logs a decision against a session, whose client may be offline.
void report(const WorkerContext& context, const Client& client, Cause cause, Notes notes = {});

}  // namespace ph::broker
