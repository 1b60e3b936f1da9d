// Wills: the will messages of this worker's sessions: their budget, their records in the journal, and their
// publication (docs/durability.md).
#pragma once

#include <memory>
#include <set>
#include <string>

#include "service/broker/client_access.h"
#include "service/broker/publish_handler.h"
#include "service/broker/retained_messages.h"

namespace ph::broker {

class Wills {
 public:
  Wills(WorkerContext& context, ClientAccess& access, RetainedMessages& retained, PublishHandler& publishing)
      : context_(context), access_(access), retained_(retained), publishing_(publishing) {}

  /// Returns whether there is no room for the will of this user. A will may be as large as a packet, and is stored as
  /// long as its client is connected, and for its delay after that.
  bool full(const session::Message& will, const std::string& user) const;
  /// Call when the will of a session has changed: counts it and updates its record.
  void changed(Client& client);
  /// Enters the will in RoutedWills if a route takes it, and it is not there yet.
  void note_routes(Client& client);
  /// Counts the will of a session that came from another worker.
  void count(Client& client);
  void restore(Client& client, session::SessionWill will, bool was_attached);
  /// Publishes the will if there is one.
  void publish(Client& client);
  void discard(Client& client);

 private:
  void store_memory_will(Client& client);
  bool journal_has_room() const;
  void store_deferred();

  WorkerContext& context_;
  std::set<std::string> deferred_;  // keys of the memory sessions whose wills wait for room in the journal
  std::unique_ptr<port::Timer> timer_ = context_.loop.make_timer();
  ClientAccess& access_;
  RetainedMessages& retained_;
  PublishHandler& publishing_;
};

}  // namespace ph::broker
