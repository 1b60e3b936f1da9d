// Lists the sessions and subscriptions of one worker for operators (port/session_directory.h). Sessions are sorted, so
// a page costs as much as its rows and the sessions between them that do not fit. Counting the sessions of a choice
// means to examine all: about 5 ms for 50,000.
#pragma once

#include <vector>

#include "port/client_inspector.h"
#include "port/session_directory.h"
#include "service/broker/connections.h"
#include "service/broker/worker_context.h"

namespace ph::broker {

std::vector<const Client*> find_sessions(const WorkerContext& context, const port::SessionChoice& choice);
/// Both return the rows of the page, those in front of it that `page.skip` counts, and the number of all that fit.
port::SessionList list_sessions(const WorkerContext& context, const port::SessionChoice& choice,
                                const port::ListPage& page);
port::SubscriptionList list_subscriptions(const WorkerContext& context, const port::SubscriptionChoice& choice,
                                          const port::ListPage& page);
/// Examines all connections, so call it only while an operator watches.
std::vector<port::ClientTraffic> list_top_clients(const Connections& connections, Instant now);
/// Returns nullopt if no session of this worker has the client id.
std::optional<port::QueuedMessages> list_queued(const WorkerContext& context, const std::string& client_id,
                                                bool in_flight);

}  // namespace ph::broker
