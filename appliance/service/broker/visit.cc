#include "service/broker/visit.h"

#include "service/broker/connections.h"
#include "service/broker/worker_context.h"

namespace ph::broker {

void report(const WorkerContext& context, const Client& client, Cause cause, Notes notes) {
  if (client.connection) return client.connection->visit.report(cause, notes);
  context.log(cause, {client.session->client_id(), client.session->address()}, notes);
}

void Visit::report(Cause cause, Notes notes) const {
  const Client* const client = connection_.client;
  context_.log(cause, {client ? client->session->client_id() : client_id, connection_.peer().address}, notes);
}

ByteView Visit::server_reference(mqtt::ReasonCode code) const {
  const std::optional<std::string>& redirect = context_.redirect;
  return code == mqtt::ReasonCode::use_another_server && redirect ? ByteView(*redirect) : ByteView();
}

void Visit::refuse(Cause cause, Notes notes, std::optional<mqtt::ReasonCode> code) {
  if (connection_.channel().closed()) return;
  report(cause, notes);
  const mqtt::ReasonCode said = code.value_or(kind_of(cause).code);
  connection_.channel().refuse(said, server_reference(said));
}

void Visit::dismiss(Cause cause, Notes notes, std::optional<mqtt::ReasonCode> code) {
  if (connection_.channel().closed()) return;
  report(cause, notes);
  ended_for = cause;
  const mqtt::ReasonCode said = code.value_or(kind_of(cause).code);
  connection_.channel().kick(said, server_reference(said));
}

}  // namespace ph::broker
