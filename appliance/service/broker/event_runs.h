// Publishes the messages of the event plane on the worker kEventWorker. Consecutive ones share one completion, and one
// wait for the other workers and the disk. On that worker's loop.
#pragma once

#include <span>

#include "service/broker/link_messages.h"

namespace ph::broker {

class Worker;

/// Publishes the messages in order. `done` runs on any thread when every session has them.
void publish_events(Worker& worker, std::span<const PublishedEvent> events, LinkMessages& links, port::Task done);

}  // namespace ph::broker
