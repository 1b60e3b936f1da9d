// PublishResults: answers a PUBLISH of QoS 1 or 2 that could not be answered at once, because the message had to reach
// the disk or the event plane first. By then the publisher's session may be on another worker, or be moving.
#pragma once

#include "core/session/message.h"
#include "port/message_sink.h"
#include "service/broker/worker_context.h"

namespace ph::broker {

class PublishResults {
 public:
  explicit PublishResults(WorkerContext& context) : context_(context) {}
  /// `key`: of the publisher's session.
  void finish(const std::string& key, const PublishResult& result);
  /// Does the same if the session is on this worker, or moving to it.
  bool finish_here(const std::string& key, const PublishResult& result);
  void on(uint32_t, const PublishResultMoved& m) { finish_here(m.key, m.result); }

 private:
  WorkerContext& context_;
};

/// Returns the message as the event plane takes it.
port::Message event_of(const session::Message& message, Instant now);

}  // namespace ph::broker
